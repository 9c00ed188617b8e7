//! The lab as WebAssembly: handles the page's requests inside the browser, in place of `raft-kv lab`.
//!
//! `build` makes the page, and `README.md` explains how to use it. `answers.js` calls these functions: it
//! passes a request byte by byte to [`push`], and reads the response from the module's memory. The only
//! `unsafe` code is therefore the attribute that exports each function under its name.

#![allow(unsafe_code)]

use std::cell::RefCell;

use raft_lab::Lab;
use serde_json::{Value, json};

/// The lab, the question so far, and the latest answer.
#[derive(Default)]
struct Desk {
    lab: Lab,
    question: Vec<u8>,
    answer: String,
}

thread_local! {
    static DESK: RefCell<Desk> = RefCell::default();
}

/// Appends a byte to the question: its name and its arguments in UTF-8, each on a line.
#[unsafe(no_mangle)]
pub extern "C" fn push(byte: u8) {
    DESK.with_borrow_mut(|desk| desk.question.push(byte));
}

/// Answers the question. Returns the HTTP status that the server would send.
#[unsafe(no_mangle)]
pub extern "C" fn answer() -> u32 {
    DESK.with_borrow_mut(|desk| {
        let question = std::mem::take(&mut desk.question);
        let answer = ask(&mut desk.lab, &String::from_utf8_lossy(&question));
        let status = if answer.is_ok() { 200 } else { 400 };
        desk.answer = answer.unwrap_or_else(|error| json!({ "error": error })).to_string();
        status
    })
}

/// Returns the address of the latest answer, which is JSON.
#[unsafe(no_mangle)]
pub extern "C" fn start() -> *const u8 {
    DESK.with_borrow(|desk| desk.answer.as_ptr())
}

/// Returns the length of the latest answer in bytes.
#[unsafe(no_mangle)]
pub extern "C" fn length() -> usize {
    DESK.with_borrow(|desk| desk.answer.len())
}

fn ask(lab: &mut Lab, question: &str) -> Result<Value, String> {
    match *question.split('\n').collect::<Vec<_>>() {
        ["frames", run, from, to] => lab.frames(run, from, to),
        ["node", run, at, node] => lab.node(run, at, node),
        ["options"] => Ok(Lab::options()),
        ["tours"] => Ok(Lab::tours()),
        _ => Err(format!("the lab can't answer {question:?}")),
    }
}
