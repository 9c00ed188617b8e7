//! The JSON form of the messages, as etcd's gateway for HTTP/1.1 has it.
//!
//! Numbers of 64 bits are strings, bytes are base64, and fields with their default value are left out. In
//! requests, such a number can also be a number, an enum a name or a number, and each field can have its name
//! in snake case or in camel case.

mod schema;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use serde_json::{Map, Number, Value};

pub use schema::{Call, call};

/// A message: the number, name and kind of each field.
pub type Fields = &'static [Field];

/// A field of a message.
#[derive(Debug)]
pub struct Field {
    number: u32,
    name: &'static str,
    kind: Kind,
    repeated: bool,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Bool,
    Int64,
    Uint64,
    Bytes,
    Text,
    /// The names of the values, from 0 on.
    Enum(&'static [&'static str]),
    Message(&'static Fields),
}

/// The deepest nesting of messages, which limits transactions in transactions.
const DEPTH: u32 = 32;

/// Converts an encoded message to JSON.
///
/// # Errors
/// Returns an error if `bytes` isn't a valid message.
pub fn to_json(fields: Fields, mut bytes: &[u8]) -> Result<Value, String> {
    let mut json = Map::new();
    while !bytes.is_empty() {
        let (number, wire) = decode_key(&mut bytes).map_err(|error| error.to_string())?;
        let content = match wire {
            WireType::Varint => Content::Number(number_of(&mut bytes)?),
            WireType::LengthDelimited => Content::Bytes(slice_of(&mut bytes)?),
            _ => return Err(format!("field {number} has an unknown type")),
        };
        let Some(field) = fields.iter().find(|field| field.number == number) else { continue };
        match content {
            // A list of numbers is a single field.
            Content::Bytes(mut packed) if field.repeated && matches!(field.kind, Kind::Enum(_)) => {
                while !packed.is_empty() {
                    let value = value_of(field.kind, &Content::Number(number_of(&mut packed)?))?;
                    add(&mut json, field, value);
                }
            }
            content => add(&mut json, field, value_of(field.kind, &content)?),
        }
    }
    Ok(Value::Object(json))
}

enum Content<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

fn number_of(bytes: &mut &[u8]) -> Result<u64, String> {
    decode_varint(bytes).map_err(|error| error.to_string())
}

fn slice_of<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], String> {
    let length = usize::try_from(number_of(bytes)?).unwrap_or(usize::MAX);
    let (slice, rest) = bytes.split_at_checked(length).ok_or("the message is truncated")?;
    *bytes = rest;
    Ok(slice)
}

fn add(json: &mut Map<String, Value>, field: &Field, value: Value) {
    if !field.repeated {
        json.insert(field.name.to_owned(), value);
    } else if let Value::Array(list) = json.entry(field.name).or_insert_with(|| Value::Array(Vec::new())) {
        list.push(value);
    }
}

fn value_of(kind: Kind, content: &Content<'_>) -> Result<Value, String> {
    Ok(match (kind, content) {
        (Kind::Bool, Content::Number(number)) => Value::Bool(*number != 0),
        (Kind::Int64, Content::Number(number)) => Value::String(number.cast_signed().to_string()),
        (Kind::Uint64, Content::Number(number)) => Value::String(number.to_string()),
        (Kind::Enum(names), Content::Number(number)) => {
            let name = usize::try_from(*number).ok().and_then(|number| names.get(number));
            name.map_or_else(|| Value::Number(Number::from(*number)), |name| Value::from(*name))
        }
        (Kind::Bytes, Content::Bytes(bytes)) => Value::String(STANDARD.encode(bytes)),
        (Kind::Text, Content::Bytes(bytes)) => Value::String(String::from_utf8_lossy(bytes).into_owned()),
        (Kind::Message(fields), Content::Bytes(bytes)) => to_json(fields, bytes)?,
        _ => return Err("a field has the wrong type".to_owned()),
    })
}

/// Converts JSON to an encoded message.
///
/// # Errors
/// Returns an error that names the field if it is unknown or has an invalid value.
pub fn from_json(fields: Fields, json: &Value) -> Result<Vec<u8>, String> {
    message(fields, json, DEPTH)
}

fn message(fields: Fields, json: &Value, depth: u32) -> Result<Vec<u8>, String> {
    let (Value::Object(object), Some(depth)) = (json, depth.checked_sub(1)) else {
        return Err(if depth == 0 { "it is nested too deeply" } else { "expected an object" }.to_owned());
    };
    let mut bytes = Vec::new();
    for (name, value) in object.iter().filter(|(_, value)| !value.is_null()) {
        let known = fields.iter().find(|field| field.name == name || camel_case(field.name) == *name);
        let field = known.ok_or_else(|| format!("the field `{name}` is unknown"))?;
        let values = match value {
            Value::Array(list) if field.repeated => list.as_slice(),
            value => std::slice::from_ref(value),
        };
        for value in values {
            encode(field, value, depth, &mut bytes).map_err(|why| format!("{name}: {why}"))?;
        }
    }
    Ok(bytes)
}

fn encode(field: &Field, value: &Value, depth: u32, to: &mut Vec<u8>) -> Result<(), String> {
    let mut delimited = |bytes: &[u8]| {
        encode_key(field.number, WireType::LengthDelimited, to);
        encode_varint(bytes.len() as u64, to);
        to.extend_from_slice(bytes);
    };
    let number = match (field.kind, value) {
        (Kind::Bool, Value::Bool(value)) => u64::from(*value),
        (Kind::Int64, Value::Number(number)) => {
            number.as_i64().ok_or("expected a whole number")?.cast_unsigned()
        }
        (Kind::Int64, Value::String(text)) => {
            text.parse::<i64>().map_err(|_| "expected a whole number")?.cast_unsigned()
        }
        (Kind::Uint64, Value::Number(number)) => {
            number.as_u64().ok_or("expected a whole number that isn't negative")?
        }
        (Kind::Uint64, Value::String(text)) => {
            text.parse().map_err(|_| "expected a whole number that isn't negative")?
        }
        (Kind::Enum(_), Value::Number(number)) => number.as_u64().ok_or("expected a name")?,
        (Kind::Enum(names), Value::String(text)) => {
            let place = names.iter().position(|name| name == text);
            place.ok_or_else(|| format!("expected one of {}", names.join(", ")))? as u64
        }
        (Kind::Bytes, Value::String(text)) => {
            let decoded = STANDARD.decode(text).or_else(|_| URL_SAFE.decode(text));
            delimited(&decoded.map_err(|_| "expected base64")?);
            return Ok(());
        }
        (Kind::Text, Value::String(text)) => {
            delimited(text.as_bytes());
            return Ok(());
        }
        (Kind::Message(fields), value) => {
            delimited(&message(fields, value, depth)?);
            return Ok(());
        }
        (kind, _) => return Err(format!("expected {}", expected(kind))),
    };
    encode_key(field.number, WireType::Varint, to);
    encode_varint(number, to);
    Ok(())
}

fn expected(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "true or false",
        Kind::Int64 | Kind::Uint64 => "a number",
        Kind::Bytes => "a string with base64",
        Kind::Text => "a string",
        Kind::Enum(_) => "a name",
        Kind::Message(_) => "an object",
    }
}

fn camel_case(name: &str) -> String {
    let mut after_underscore = false;
    let letters = name.chars().filter_map(|letter| {
        let upper = std::mem::replace(&mut after_underscore, letter == '_');
        (letter != '_').then(|| if upper { letter.to_ascii_uppercase() } else { letter })
    });
    letters.collect()
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use serde_json::json;

    use super::*;
    use crate::messages::{
        Compare, CompareTarget, PutRequest, RangeRequest, Request, RequestOp, TargetUnion, TxnRequest,
        WatchCreateRequest,
    };

    fn fields(path: &str) -> [Fields; 2] {
        let Call { request, response, .. } = call(path).unwrap();
        [request, response]
    }

    #[test]
    fn requests_have_the_form_that_clients_of_the_gateway_send() {
        let [txn, _] = fields("/v3/kv/txn");
        let put = PutRequest { key: "k".into(), value: "v".into(), lease: -5, ..PutRequest::default() };
        let compare = Compare {
            target: CompareTarget::Mod as i32,
            key: "k".into(),
            target_union: Some(TargetUnion::ModRevision(7)),
            ..Compare::default()
        };
        let expected = TxnRequest {
            compare: vec![compare],
            success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
            failure: vec![],
        };
        for request in [
            json!({ "compare": [{ "target": "MOD", "key": "aw==", "mod_revision": "7" }],
                "success": [{ "request_put": { "key": "aw==", "value": "dg==", "lease": "-5" } }] }),
            json!({ "compare": [{ "target": 2, "key": "aw==", "modRevision": 7 }], "failure": null,
                "success": [{ "requestPut": { "key": "aw==", "value": "dg==", "lease": -5 } }] }),
        ] {
            let bytes = from_json(txn, &request).unwrap();
            assert_eq!(TxnRequest::decode(bytes.as_slice()).unwrap(), expected);
        }
        let back = to_json(txn, &expected.encode_to_vec()).unwrap();
        assert_eq!(back["compare"][0]["mod_revision"], "7");
    }

    #[test]
    fn lists_of_names_survive_both_directions() {
        let [watch, _] = fields("/v3/watch");
        let json = json!({ "create_request": { "key": "YQ==", "filters": ["NODELETE", "NOPUT"] } });
        let bytes = from_json(watch, &json).unwrap();
        assert_eq!(to_json(watch, &bytes).unwrap(), json);
        let request = WatchCreateRequest { filters: vec![1, 0], ..WatchCreateRequest::default() };
        let Kind::Message(create) = watch[0].kind else { panic!("no message") };
        let json = json!({ "filters": ["NODELETE", "NOPUT"] });
        assert_eq!(to_json(create, &request.encode_to_vec()).unwrap(), json);
    }

    #[test]
    fn mistakes_are_named() {
        let [range, _] = fields("/v3/kv/range");
        for (json, mistake) in [
            (json!({ "keys": "" }), "the field `keys` is unknown"),
            (json!({ "key": "?" }), "key: expected base64"),
            (json!({ "limit": "x" }), "limit: expected a whole number"),
            (json!({ "limit": 1.5 }), "limit: expected a whole number"),
            (json!({ "sort_order": "UP" }), "sort_order: expected one of NONE, ASCEND, DESCEND"),
            (json!([]), "expected an object"),
        ] {
            assert_eq!(from_json(range, &json).unwrap_err(), mistake);
        }
        assert!(to_json(range, &[10, 200, 1]).is_err());
        let [txn, _] = fields("/v3/kv/txn");
        let nested = (0..40).fold(json!({}), |inner, _| json!({ "success": [{ "request_txn": inner }] }));
        assert!(from_json(txn, &nested).unwrap_err().ends_with("it is nested too deeply"));
        let request = RangeRequest { limit: i64::MIN, ..RangeRequest::default() };
        assert_eq!(to_json(range, &request.encode_to_vec()).unwrap()["limit"], i64::MIN.to_string());
    }
}
