//! The JSON form of the messages, as etcd's gateway for HTTP/1.1 has it.
//!
//! Numbers of 64 bits are strings, bytes are base64, and fields with their default value are left out.
//!
//! Requests are read as leniently as etcd reads them. A number can be quoted or not, and have a fraction of
//! zero or an exponent. An enum is a name or a number. Base64 needs no padding, and can use the alphabet for
//! URLs. A field can have its name in snake case or in camel case. Unknown fields and unknown names in enums
//! are ignored, because a newer client may send them.

#[rustfmt::skip]
mod generated;
mod write;

use base64::Engine;
use base64::alphabet;
use base64::engine::DecodePaddingMode;
use base64::engine::general_purpose::{GeneralPurpose, GeneralPurposeConfig, STANDARD};
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use serde_json::{Map, Number, Value};

pub use write::write_json;

/// A call of the gateway.
#[derive(Debug)]
pub struct Call {
    /// The path over HTTP/1.1.
    pub path: &'static str,
    /// The path of the same method of gRPC.
    pub method: &'static str,
    /// The fields of the request.
    pub request: Fields,
    /// The fields of the response.
    pub response: Fields,
}

/// Returns the call with this path over HTTP/1.1.
pub fn call(path: &str) -> Option<&'static Call> {
    generated::CALLS.iter().find(|call| call.path == path)
}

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

impl Field {
    const fn single(number: u32, name: &'static str, kind: Kind) -> Field {
        Field { number, name, kind, repeated: false }
    }

    const fn list(number: u32, name: &'static str, kind: Kind) -> Field {
        Field { number, name, kind, repeated: true }
    }

    /// Returns whether the field is a list of numbers, which can be encoded as a single value.
    fn is_packed(&self) -> bool {
        self.repeated && matches!(self.kind, Kind::Enum(_))
    }
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Bool,
    Int64,
    Uint32,
    Uint64,
    Bytes,
    Text,
    /// The names of the values, from 0 on.
    Enum(&'static [&'static str]),
    Message(&'static Fields),
}

/// The deepest nesting of messages in a request. Each level of transactions takes two.
const DEPTH: u32 = 64;

/// Converts an encoded message to JSON.
///
/// # Errors
/// Returns an error if `bytes` isn't a valid message.
pub fn to_json(fields: Fields, mut bytes: &[u8]) -> Result<Value, String> {
    let mut json = Map::new();
    while !bytes.is_empty() {
        let (number, content) = next_field(&mut bytes)?;
        let Some(field) = fields.iter().find(|field| field.number == number) else { continue };
        match content {
            Content::Bytes(mut packed) if field.is_packed() => {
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

/// Reads the number and the content of a field.
fn next_field<'a>(bytes: &mut &'a [u8]) -> Result<(u32, Content<'a>), String> {
    match decode_key(bytes).map_err(|error| error.to_string())? {
        (number, WireType::Varint) => Ok((number, Content::Number(number_of(bytes)?))),
        (number, WireType::LengthDelimited) => Ok((number, Content::Bytes(slice_of(bytes)?))),
        (number, _) => Err(format!("field {number} has an unknown type")),
    }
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
        (Kind::Uint32, Content::Number(number)) => Value::from(*number),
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
/// Returns an error that names the field if its value is invalid.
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
        let Some(field) = known else { continue };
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
        (Kind::Int64, _) => whole::<i64>(value).ok_or("expected a whole number")?.cast_unsigned(),
        (Kind::Uint32, _) => whole::<u32>(value).ok_or("expected a whole number of 32 bits")?.into(),
        (Kind::Uint64, _) => whole(value).ok_or("expected a whole number that isn't negative")?,
        (Kind::Enum(names), _) => match (whole::<i32>(value), value.as_str()) {
            (Some(number), _) => i64::from(number).cast_unsigned(),
            (None, Some(text)) => match names.iter().position(|name| *name == text) {
                Some(number) => number as u64,
                None => return Ok(()),
            },
            (None, None) => return Err(format!("expected one of {}", names.join(", "))),
        },
        (Kind::Bytes, Value::String(text)) => {
            delimited(&from_base64(text).ok_or("expected base64")?);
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
        (Kind::Bool, _) => return Err("expected true or false".to_owned()),
        (Kind::Bytes, _) => return Err("expected a string with base64".to_owned()),
        (Kind::Text, _) => return Err("expected a string".to_owned()),
    };
    encode_key(field.number, WireType::Varint, to);
    encode_varint(number, to);
    Ok(())
}

/// Reads a whole number, quoted or not.
fn whole<T: TryFrom<i128>>(value: &Value) -> Option<T> {
    /// Larger numbers with a fraction or an exponent may have been rounded.
    const EXACT: f64 = 1e14;
    let exact = |number: f64| (number.fract() == 0.0 && number.abs() <= EXACT).then_some(number as i128);
    let number = match value {
        Value::Number(number) => number.as_i128().or_else(|| exact(number.as_f64()?)),
        Value::String(text) => text.parse().ok().or_else(|| exact(text.parse().ok()?)),
        _ => None,
    };
    number?.try_into().ok()
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true);
    STANDARD.decode(text).ok().or_else(|| {
        // The program `base64` breaks its lines.
        let text = text.replace(['\r', '\n'], "");
        let alphabet = if text.contains(['-', '_']) { &alphabet::URL_SAFE } else { &alphabet::STANDARD };
        GeneralPurpose::new(alphabet, LENIENT).decode(text).ok()
    })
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

    /// Returns JSON with some of these fields, whose values often have another type.
    fn random_json(fields: Fields, rng: &mut fastrand::Rng, depth: u32) -> Value {
        let mut object = Map::new();
        for field in fields {
            let value = match (field.kind, rng.u8(0..24)) {
                (Kind::Message(inner), 0..8) if depth > 0 => random_json(inner, rng, depth - 1),
                (_, 0..2) => json!(rng.i64(..) >> rng.u8(0..64)),
                (_, 2) => json!(f64::from_bits(rng.u64(..))),
                (_, 3) => json!(rng.bool()),
                (_, 4..7) => {
                    let character = |_| rng.choice(b"019aZe+-_/=.\n").map(|byte| char::from(*byte));
                    json!((0..field.name.len() % 9).filter_map(character).collect::<String>())
                }
                _ => continue,
            };
            object.insert(field.name.to_owned(), if rng.u8(0..3) == 0 { json!([value]) } else { value });
        }
        Value::Object(object)
    }

    #[test]
    fn random_json_is_refused_or_becomes_a_valid_message() {
        let (mut rng, mut accepted) = (fastrand::Rng::with_seed(1), 0);
        for path in ["/v3/kv/txn", "/v3/kv/range", "/v3/watch", "/v3/lease/grant", "/v3/election/proclaim"] {
            let [request, _] = fields(path);
            for _ in 0..2_000 {
                let json = random_json(request, &mut rng, 4);
                if let Ok(bytes) = from_json(request, &json) {
                    assert!(to_json(request, &bytes).is_ok(), "{json}");
                    accepted += usize::from(!bytes.is_empty());
                }
            }
        }
        assert!(accepted > 300, "{accepted}");
    }

    /// Checks that both functions return the same JSON, or both fail.
    fn assert_same_json(fields: Fields, message: &[u8]) {
        let mut out = b"start".to_vec();
        let result = write_json(fields, message, &mut out);
        let expected = to_json(fields, message).map(|json| json.to_string());
        assert_eq!(result.is_ok(), expected.is_ok(), "{message:?}");
        assert_eq!(String::from_utf8(out).unwrap(), format!("start{}", expected.unwrap_or_default()));
    }

    #[test]
    fn written_json_is_that_of_the_tree_even_for_damaged_messages() {
        let [request, response] = fields("/v3/watch");
        let kv = json!({ "key": "YQ==", "value": "YWJjZA==", "mod_revision": 3, "lease": -1 });
        let events = json!({ "header": { "member_id": u64::MAX }, "canceled": true, "cancel_reason": "\"\n",
            "events": [{ "kv": kv }, { "type": "DELETE", "kv": kv, "prev_kv": {} }, { "type": 7 }] });
        let events = from_json(response, &events).unwrap();
        // A watch with an empty, a packed and a single filter, and a key in between.
        let create = vec![10, 11, 42, 0, 42, 2, 1, 0, 10, 1, 97, 40, 1];
        for (fields, message) in [(request, create), (response, events.repeat(2)), (response, events)] {
            assert!(to_json(fields, &message).is_ok());
            assert_same_json(fields, &message);
            for index in 0..message.len() {
                assert_same_json(fields, &message[..index]);
                for bit in 0..8 {
                    let mut damaged = message.clone();
                    damaged[index] ^= 1 << bit;
                    assert_same_json(fields, &damaged);
                }
            }
        }
        assert_same_json(request, &[10, 2, 42, 0]);
    }

    #[test]
    fn written_json_takes_little_spare_memory() {
        let [_, range] = fields("/v3/kv/range");
        let message = from_json(range, &json!({ "kvs": [{ "value": "YWJj".repeat(100) }] })).unwrap();
        let mut out = Vec::new();
        write_json(range, &message.repeat(100), &mut out).unwrap();
        assert!(out.len() > 40_000 && out.capacity() < out.len() + 100);
    }

    #[test]
    fn transactions_can_be_nested_sixteen_deep() {
        let [request, response] = fields("/v3/kv/txn");
        for (fields, list, kind) in [(request, "success", "request"), (response, "responses", "response")] {
            let put = json!({ list: [{ format!("{kind}_put"): {} }] });
            let nested = (0..16).fold(put, |inner, _| json!({ list: [{ format!("{kind}_txn"): inner }] }));
            let message = from_json(fields, &serde_json::from_str(&nested.to_string()).unwrap()).unwrap();
            assert_eq!(to_json(fields, &message).unwrap(), nested);
            assert_same_json(fields, &message);
        }
    }

    #[test]
    fn requests_are_read_as_leniently_as_in_etcd() {
        let [range, _] = fields("/v3/kv/range");
        let read = |text| from_json(range, &serde_json::from_str(text).unwrap()).unwrap();
        for (lenient, plain) in [
            (r#"{"key": "YQ==", "later": {"a": [1]}}"#, r#"{"key": "YQ=="}"#),
            (r#"{"key": "YQ", "range_end": "YR=="}"#, r#"{"key": "YQ==", "range_end": "YQ=="}"#),
            (
                r#"{"key": "YWJj\r\nZA==\n", "range_end": "-_8"}"#,
                r#"{"key": "YWJjZA==", "range_end": "+/8="}"#,
            ),
            (r#"{"limit": 60.0, "revision": 1e2}"#, r#"{"limit": 60, "revision": 100}"#),
            (r#"{"limit": "-60.0", "revision": "1e2"}"#, r#"{"limit": -60, "revision": 100}"#),
            (
                r#"{"sort_order": "2", "sort_target": 4.0}"#,
                r#"{"sort_order": "DESCEND", "sort_target": "VALUE"}"#,
            ),
            (r#"{"sort_order": "UP"}"#, "{}"),
        ] {
            assert_eq!(read(lenient), read(plain), "{lenient}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        let [range, _] = fields("/v3/kv/range");
        for (json, mistake) in [
            (json!({ "key": "-/8=" }), "key: expected base64"),
            (json!({ "limit": 9_007_199_254_740_993.0 }), "limit: expected a whole number"),
            (json!({ "limit": "9223372036854775808" }), "limit: expected a whole number"),
            (json!({ "limit": "NaN" }), "limit: expected a whole number"),
            (json!({ "key": "?" }), "key: expected base64"),
            (json!({ "limit": "x" }), "limit: expected a whole number"),
            (json!({ "limit": 1.5 }), "limit: expected a whole number"),
            (json!({ "sort_order": true }), "sort_order: expected one of NONE, ASCEND, DESCEND"),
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
