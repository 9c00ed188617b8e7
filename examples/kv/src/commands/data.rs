//! Commands that read and write data: `raft-kv get`, `put`, `delete` and `list`.

use std::ffi::OsString;
use std::io::{self, IsTerminal, Read};
use std::os::unix::ffi::OsStrExt;
use std::time::Duration;

use axum::http::{HeaderMap, Method};
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde_json::{Map, Value, json};

use crate::Exit;
use crate::commands::requests::{answer, ask_json, run, text};
use crate::options::{DeleteOptions, GetOptions, Key, ListOptions, PutOptions, Server};
use crate::output::{escape, print, show};
use crate::web::text::{decode, encode};

/// Timeout for a request.
const PATIENCE: Duration = Duration::from_secs(10);

/// Runs `raft-kv get`.
///
/// # Errors
/// Returns an error if the key doesn't exist or can't be read.
pub(crate) fn get(options: &GetOptions) -> Result<(), Exit> {
    let key = bytes(&options.key)?;
    let path = format!("{}?consistency={}", path(&key), options.read.consistency.name());
    let (headers, value) = request(&options.server, Method::GET, &path, Bytes::new())?;
    if options.server.json {
        let mut found = Map::new();
        put_bytes(&mut found, "key", &key);
        put_bytes(&mut found, "value", &value);
        found.insert("modified".to_owned(), number(&headers, "x-raft-modified"));
        return show(true, &found.into(), "");
    }
    // For people. A program gets exactly the value.
    if io::stdout().is_terminal() {
        return print((escape(&String::from_utf8_lossy(&value)) + "\n").as_bytes());
    }
    print(&value)
}

/// Runs `raft-kv put`.
///
/// # Errors
/// Returns an error if the key isn't set, or if that is unknown.
pub(crate) fn put(options: &PutOptions) -> Result<(), Exit> {
    let value = match &options.value {
        Some(value) => value.as_bytes().to_vec(),
        None => {
            let mut value = Vec::new();
            let read = io::stdin().read_to_end(&mut value);
            read.map_err(|error| Exit::failed(format!("can't read the value: {error}")))?;
            value
        }
    };
    let condition = if options.expect_absent { "?expect-absent".to_owned() } else { expect(&options.expect) };
    let path = format!("{}{condition}", path(&bytes(&options.key)?));
    write(&options.server, Method::PUT, &path, value.into())
}

/// Runs `raft-kv delete`.
///
/// # Errors
/// Returns an error if the key doesn't exist or isn't removed, or if that is unknown.
pub(crate) fn delete(options: &DeleteOptions) -> Result<(), Exit> {
    let path = format!("{}{}", path(&bytes(&options.key)?), expect(&options.expect));
    write(&options.server, Method::DELETE, &path, Bytes::new())
}

fn write(server: &Server, method: Method, path: &str, body: Bytes) -> Result<(), Exit> {
    let (headers, _) = request(server, method, path, body)?;
    if server.json { show(true, &json!({ "index": number(&headers, "x-raft-index") }), "") } else { Ok(()) }
}

/// Runs `raft-kv list`.
///
/// # Errors
/// Returns an error if the keys can't be read.
pub(crate) fn list(options: &ListOptions) -> Result<(), Exit> {
    let wrong = || Exit::failed("the server sent a response that isn't a list of keys");
    let (mut after, mut all) = (String::new(), Vec::new());
    let is_terminal = io::stdout().is_terminal();
    loop {
        let prefix = encode(options.prefix.as_bytes());
        let consistency = options.read.consistency.name();
        let path = format!("/kv?prefix={prefix}{after}&consistency={consistency}");
        let mut page = run(ask_json(&options.server.url, Method::GET, &path, None, PATIENCE))?;
        let mut lines = Vec::new();
        for entry in page.get_mut("keys").and_then(Value::as_array_mut).ok_or_else(wrong)? {
            let key = text(entry, "key").and_then(|key| decode(key, false).ok()).ok_or_else(wrong)?;
            if options.server.json {
                let fields = entry.as_object_mut().ok_or_else(wrong)?;
                fields.remove("key");
                put_bytes(fields, "key", &key);
                all.push(entry.take());
            } else {
                lines.extend(if is_terminal { typed(key) } else { key });
                lines.push(b'\n');
            }
        }
        print(&lines)?;
        match text(&page, "next") {
            Some(next) => after = format!("&after={next}"),
            None if options.server.json => return show(true, &json!({ "keys": all }), ""),
            None => return Ok(()),
        }
    }
}

/// Adds bytes to a JSON object: as text, or as `NAME_base64` if they aren't UTF-8.
fn put_bytes(object: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    match str::from_utf8(bytes) {
        Ok(text) => object.insert(name.to_owned(), text.into()),
        Err(_) => object.insert(format!("{name}_base64"), BASE64_STANDARD.encode(bytes).into()),
    };
}

/// Returns the number in a header, or null.
fn number(headers: &HeaderMap, name: &str) -> Value {
    let value = headers.get(name).and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    value.into()
}

/// Returns a key as it can be typed in a shell if a terminal doesn't show it as it is.
fn typed(key: Vec<u8>) -> Vec<u8> {
    match str::from_utf8(&key) {
        Ok(text) if !text.contains(char::is_control) => key,
        _ => format!("$'{}'", key.escape_ascii()).into_bytes(),
    }
}

/// Returns the key that the user means.
fn bytes(key: &Key) -> Result<Vec<u8>, Exit> {
    let typed = key.key.as_bytes();
    if !key.key_base64 {
        return Ok(typed.to_vec());
    }
    BASE64_STANDARD.decode(typed).map_err(|error| Exit::usage(format!("the key isn't base64: {error}")))
}

fn path(key: &[u8]) -> String {
    format!("/kv/{}", encode(key))
}

fn expect(value: &Option<OsString>) -> String {
    value.as_ref().map(|value| format!("?expect={}", encode(value.as_bytes()))).unwrap_or_default()
}

/// Sends a request and returns the headers and the body of the response.
fn request(server: &Server, method: Method, path: &str, body: Bytes) -> Result<(HeaderMap, Bytes), Exit> {
    run(answer(&server.url, method, path, body, PATIENCE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_shows_keys_that_can_be_typed() {
        for (key, shown) in
            [(&b"a b/\xc3\xbc"[..], &b"a b/\xc3\xbc"[..]), (b"it's\xff\n", br"$'it\'s\xff\n'"), (b"", b"")]
        {
            assert_eq!(typed(key.to_vec()), shown);
        }
    }
}
