//! Conditions in the headers `If-Match` and `If-None-Match` (RFC 9110 §13).
//!
//! The tag of a value is its hash. The node looks up the current value, and if the condition holds for it,
//! it proposes to replace exactly this value. So the state machine decides, and needs no command for tags.

use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use raft_kv::command::Operation;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use crate::web::failure::Failure;
use crate::web::text;

/// Returns the tag of a value, with its quotes.
fn tag_of(value: &[u8]) -> String {
    format!("\"{:032x}\"", xxh3_128(value))
}

/// The current value of a response's key, from which its `ETag` is made.
#[derive(Clone, Debug)]
pub(in crate::server::http) struct Current(pub(in crate::server::http) Option<Bytes>);

/// Adds the header `ETag` to a response that knows the current value.
pub(in crate::server::http) fn tag(response: &mut Response) {
    if let Some(Current(Some(value))) = response.extensions_mut().remove()
        && let Ok(tag) = HeaderValue::from_str(&tag_of(&value))
    {
        response.headers_mut().insert(header::ETAG, tag);
    }
}

/// The value of one of the two headers.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Tags {
    /// `*`: any value.
    Any,
    /// Tags with their quotes, and whether each is weak.
    List(Vec<(bool, String)>),
}

impl Tags {
    fn parse(text: &str) -> Option<Tags> {
        if text.trim() == "*" {
            return Some(Tags::Any);
        }
        let (mut tags, mut rest) = (Vec::new(), text.trim_start());
        while !rest.is_empty() {
            let strong = rest.strip_prefix("W/").unwrap_or(rest);
            let (tag, after) = strong.strip_prefix('"')?.split_once('"')?;
            tags.push((strong.len() < rest.len(), format!("\"{tag}\"")));
            let next = after.trim_start().trim_start_matches([',', ' ', '\t']);
            if next.len() == after.trim_start().len() && !next.is_empty() {
                return None;
            }
            rest = next;
        }
        (!tags.is_empty()).then_some(Tags::List(tags))
    }

    fn text(&self) -> String {
        match self {
            Tags::Any => "*".to_owned(),
            Tags::List(tags) => {
                tags.iter().flat_map(|(weak, tag)| [if *weak { "W/" } else { "" }, tag]).collect()
            }
        }
    }

    /// Returns whether one of the tags is that of the current value. Weak tags match only in a weak
    /// comparison.
    fn contain(&self, current: Option<&str>, weakly: bool) -> bool {
        let Some(current) = current else { return false };
        match self {
            Tags::Any => true,
            Tags::List(tags) => tags.iter().any(|(weak, tag)| (weakly || !weak) && tag == current),
        }
    }
}

/// The conditions of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::server::http) struct Conditions {
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
}

/// The names of the headers, and of the parameters that a write accepts in their place.
pub(in crate::server::http) const NAMES: [&str; 2] = ["if-match", "if-none-match"];

impl Conditions {
    /// Parses the values of both headers.
    ///
    /// # Errors
    /// Returns an error if one is invalid.
    pub(in crate::server::http) fn parse(values: [Option<&[u8]>; 2]) -> Result<Conditions, Failure> {
        let parse = |name: &str, value: Option<&[u8]>| match value {
            None => Ok(None),
            Some(value) => Tags::parse(&String::from_utf8_lossy(value)).map(Some).ok_or_else(|| {
                Failure::bad_request(format!("{name} must be * or a list of tags in quotes, like \"1a2b\""))
            }),
        };
        let ([first, second], [if_match, if_none_match]) = (NAMES, values);
        Ok(Conditions { if_match: parse(first, if_match)?, if_none_match: parse(second, if_none_match)? })
    }

    /// Reads the conditions of a request. Those of a write move to its URL, which can have further ones.
    ///
    /// # Errors
    /// Returns an error if a header is invalid.
    pub(in crate::server::http) fn read(
        method: &Method,
        uri: Uri,
        headers: &HeaderMap,
    ) -> Result<(Conditions, Uri), Failure> {
        let [if_match, if_none_match] = NAMES.map(|name| {
            let lines: Vec<&[u8]> = headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
            (!lines.is_empty()).then(|| lines.join(&b", "[..]))
        });
        let conditions = Conditions::parse([if_match.as_deref(), if_none_match.as_deref()])?;
        if method.is_safe() || conditions == Conditions::default() {
            return Ok((conditions, uri));
        }
        let only_absent = Conditions { if_match: None, if_none_match: Some(Tags::Any) };
        let mut query: Vec<String> = uri.query().map(str::to_owned).into_iter().collect();
        if method == Method::PUT && conditions == only_absent && query.is_empty() {
            query.push("expect-absent".to_owned());
        } else {
            let values = NAMES.into_iter().zip([if_match, if_none_match]);
            query
                .extend(values.filter_map(|(name, value)| Some(format!("{name}={}", text::encode(&value?)))));
        }
        let target: Result<PathAndQuery, _> = format!("{}?{}", uri.path(), query.join("&")).parse();
        let target = target.map_err(|_| Failure::bad_request("the URL and the conditions are too long"))?;
        Ok((Conditions::default(), Uri::from(target)))
    }

    fn hold_for(&self, tag: Option<&str>) -> bool {
        self.if_match.as_ref().is_none_or(|tags| tags.contain(tag, false))
            && self.if_none_match.as_ref().is_none_or(|tags| !tags.contain(tag, true))
    }

    /// Replaces the response to a read if its conditions don't hold.
    pub(in crate::server::http) fn decide(&self, response: Response) -> Response {
        let tag = response.headers().get(header::ETAG).and_then(|tag| tag.to_str().ok());
        if response.status() != StatusCode::OK || tag.is_none() || self.hold_for(tag) {
            return response;
        }
        let matches = self.if_match.as_ref().is_none_or(|tags| tags.contain(tag, false));
        let status = if matches { StatusCode::NOT_MODIFIED } else { StatusCode::PRECONDITION_FAILED };
        let (mut parts, _) = response.into_parts();
        parts.headers.remove(header::CONTENT_TYPE);
        parts.headers.remove(header::CONTENT_LENGTH);
        (status, parts.headers).into_response()
    }
}

/// A change of a key.
#[derive(Clone, Debug)]
pub(in crate::server::http) enum Change {
    /// The state machine has an operation for it.
    Plain(Operation),
    /// It depends on the tag of the current value.
    Tagged(TaggedChange),
}

impl From<Operation> for Change {
    fn from(operation: Operation) -> Change {
        Change::Plain(operation)
    }
}

/// A change that depends on the tag of the current value.
#[derive(Clone, Debug)]
pub(in crate::server::http) struct TaggedChange {
    pub(in crate::server::http) key: Bytes,
    /// The new value, or `None` to delete the key.
    pub(in crate::server::http) new: Option<Bytes>,
    /// The state that the key must have as well, if there is a parameter for it.
    pub(in crate::server::http) expected: Option<Option<Bytes>>,
    pub(in crate::server::http) conditions: Conditions,
}

/// The reason why a change with tags did nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::server::http) enum Unchanged {
    /// The conditions don't hold.
    ConditionFailed,
    /// There is no value to delete.
    NoSuchKey,
    /// The value changed after the node looked it up, and the conditions hold for the new one, too.
    Overtaken,
}

impl Change {
    /// Returns a hash of the request, without the current value. Nodes of all versions must agree on it.
    pub(in crate::server::http) fn fingerprint(&self) -> u64 {
        let (key, new, expected, conditions) = match self {
            Change::Plain(Operation::Put { key, value }) => (key, Some(value), None, None),
            Change::Plain(Operation::Delete { key }) => (key, None, None, None),
            Change::Plain(Operation::CompareAndSet { key, expected, new }) => {
                (key, new.as_ref(), Some(expected), None)
            }
            Change::Tagged(it) => (&it.key, it.new.as_ref(), it.expected.as_ref(), Some(&it.conditions)),
        };
        let tags =
            conditions.map(|it| [&it.if_match, &it.if_none_match].map(|tags| tags.as_ref().map(Tags::text)));
        let tags = tags.iter().flatten().map(|text| text.as_deref().map(str::as_bytes));
        let fields = [Some(key), new, expected.and_then(Option::as_ref)].map(|field| field.map(|it| &it[..]));
        let mut hash = Xxh3::new();
        hash.update(&[expected.is_some().into()]);
        for field in fields.into_iter().chain(tags) {
            hash.update(&field.map_or(u64::MAX, |it| it.len() as u64).to_le_bytes());
            hash.update(field.unwrap_or_default());
        }
        hash.digest()
    }
}

impl TaggedChange {
    fn applies_to(&self, current: Option<&Bytes>) -> bool {
        self.expected.as_ref().is_none_or(|expected| expected.as_ref() == current)
            && self.conditions.hold_for(current.map(|value| tag_of(value)).as_deref())
    }

    /// Returns the operation for a key with this value. If the conditions don't hold, the operation fails:
    /// the state machine must remember that outcome, too, in case the client sends the request again.
    pub(in crate::server::http) fn operation(&self, current: Option<Bytes>) -> Operation {
        let deletes_nothing = self.new.is_none() && current.is_none();
        let expected = if self.applies_to(current.as_ref()) && !deletes_nothing {
            current
        } else {
            // No key has this value.
            Some(Bytes::copy_from_slice(&fastrand::u128(..).to_le_bytes()))
        };
        Operation::CompareAndSet { key: self.key.clone(), expected, new: self.new.clone() }
    }

    /// Explains why the operation failed for a key with this value.
    pub(in crate::server::http) fn unchanged(&self, current: Option<&Bytes>) -> Unchanged {
        match current {
            _ if !self.applies_to(current) => Unchanged::ConditionFailed,
            None if self.new.is_none() => Unchanged::NoSuchKey,
            _ => Unchanged::Overtaken,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tagged(
        new: Option<&'static str>,
        if_match: Option<&str>,
        if_none_match: Option<&str>,
    ) -> TaggedChange {
        let conditions =
            Conditions::parse([if_match.map(str::as_bytes), if_none_match.map(str::as_bytes)]).unwrap();
        TaggedChange { key: Bytes::from("k"), new: new.map(Bytes::from), expected: None, conditions }
    }

    #[test]
    fn tags_are_parsed_and_compared() {
        let (a, b) = (tag_of(b"a"), tag_of(b"b"));
        for (text, strong, weak) in [
            ("*", true, true),
            (a.as_str(), true, true),
            (&format!("W/{a}"), false, true),
            (&format!("{b}, \"x,y\" ,,{a}"), true, true),
            (&b, false, false),
        ] {
            let tags = Tags::parse(text).unwrap();
            assert_eq!(
                (tags.contain(Some(&a), false), tags.contain(Some(&a), true)),
                (strong, weak),
                "{text}"
            );
            assert!(!tags.contain(None, true), "{text}");
        }
        for text in ["", ",", "1a2b", "\"a", "\"a\"\"b\"", "*, \"a\"", "w/\"a\""] {
            assert_eq!(Tags::parse(text), None, "{text}");
        }
    }

    #[test]
    fn conditions_of_a_write_move_to_its_url() {
        let moved = |method: Method, uri: &'static str, name: &'static str, value: &'static str| {
            let headers =
                HeaderMap::from_iter([(header::HeaderName::from_static(name), value.parse().unwrap())]);
            Conditions::read(&method, Uri::from_static(uri), &headers).unwrap().1.to_string()
        };
        assert_eq!(moved(Method::PUT, "/kv/k", "if-none-match", "*"), "/kv/k?expect-absent");
        assert_eq!(
            moved(Method::PUT, "/kv/k?expect=a", "if-none-match", "*"),
            "/kv/k?expect=a&if-none-match=%2A"
        );
        assert_eq!(moved(Method::DELETE, "/kv/k", "if-match", "\"a\""), "/kv/k?if-match=%22a%22");
        assert_eq!(moved(Method::GET, "/kv/k", "if-match", "\"a\""), "/kv/k");
    }

    #[test]
    fn a_change_replaces_only_a_value_for_which_its_conditions_hold() {
        let (a, b) = (Some(Bytes::from("a")), Some(Bytes::from("b")));
        let expected =
            |change: &TaggedChange, current: &Option<Bytes>| match change.operation(current.clone()) {
                Operation::CompareAndSet { expected, .. } => expected,
                other => panic!("{other:?}"),
            };
        let change = tagged(Some("new"), Some(&tag_of(b"a")), None);
        assert_eq!(expected(&change, &a), a);
        for other in [&b, &None] {
            assert!(![&a, &b, &None].contains(&&expected(&change, other)));
            assert_eq!(change.unchanged(other.as_ref()), Unchanged::ConditionFailed);
        }
        assert_eq!(change.unchanged(a.as_ref()), Unchanged::Overtaken);
        let both = TaggedChange { expected: Some(b.clone()), ..change };
        assert_eq!(both.unchanged(a.as_ref()), Unchanged::ConditionFailed);

        let delete = tagged(None, None, Some(&tag_of(b"a")));
        assert_eq!(expected(&delete, &b), b);
        assert_ne!(expected(&delete, &None), None);
        assert_eq!(delete.unchanged(None), Unchanged::NoSuchKey);
    }
}
