//! Parses the `curl` commands in the documentation and in the program's output.

use std::net::SocketAddr;

use crate::harness::{Response, request, wait_for};

/// The request that a `curl` command sends.
#[derive(Debug)]
pub(crate) struct Curl {
    method: String,
    pub(crate) addr: SocketAddr,
    pub(crate) target: String,
    headers: Vec<(String, String)>,
    body: String,
}

impl Curl {
    /// Returns `None` if the line isn't a `curl` command.
    pub(crate) fn parse(line: &str) -> Option<Curl> {
        if !line.starts_with("curl ") {
            return None;
        }
        let mut words = words(line).into_iter().skip(1);
        let (mut method, mut url, mut headers, mut body) = (None, None, Vec::new(), String::new());
        while let Some(word) = words.next() {
            let mut value = || words.next().unwrap_or_else(|| panic!("{word} has no value: {line}"));
            match word.as_str() {
                "-i" => {}
                "-X" => method = Some(value()),
                "-d" | "--data-binary" => body = value(),
                "-H" => {
                    let header = value();
                    let (name, value) = header.split_once(": ").unwrap();
                    headers.push((name.to_string(), value.to_string()));
                }
                option if option.starts_with('-') => panic!("this test doesn't support {option}: {line}"),
                _ => assert!(url.replace(word).is_none(), "two addresses: {line}"),
            }
        }
        let url = url.unwrap_or_else(|| panic!("no address: {line}"));
        let (addr, path) = url.strip_prefix("http://").and_then(|rest| rest.split_once('/')).unwrap();
        Some(Curl {
            method: method.unwrap_or_else(|| "GET".to_string()),
            addr: addr.parse().unwrap(),
            target: format!("/{path}"),
            headers,
            body,
        })
    }

    /// Sends the request to this node and returns the response, which must report success.
    ///
    /// Repeats a stale read until it succeeds, because the node may not have applied the write before it yet.
    pub(crate) fn succeeds(&self, addr: SocketAddr) -> Response {
        let headers: Vec<(&str, &str)> =
            self.headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let send = || request(addr, &self.method, &self.target, &headers, self.body.as_bytes()).unwrap();
        let response = if self.target.contains("consistency=stale") {
            wait_for("the node has applied the write", || {
                Some(send()).filter(|response| response.status == 200)
            })
        } else {
            send()
        };
        assert!(matches!(response.status, 200 | 204), "{self:?}: {response:?}");
        response
    }
}

/// Splits a command into words like a shell. Supports only single quotes.
fn words(line: &str) -> Vec<String> {
    assert!(!line.contains(['"', '\\', '$', '`']), "this test supports only single quotes: {line}");
    let (mut words, mut word, mut quoted) = (Vec::new(), None, false);
    for character in line.chars() {
        match character {
            '\'' => {
                quoted = !quoted;
                word.get_or_insert_with(String::new);
            }
            ' ' if !quoted => words.extend(word.take()),
            '&' | '?' | '#' | ';' | '*' if !quoted => {
                panic!("a shell would interpret {character}: {line}")
            }
            character => word.get_or_insert_with(String::new).push(character),
        }
    }
    assert!(!quoted, "a quote isn't closed: {line}");
    words.extend(word);
    words
}
