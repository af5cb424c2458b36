//! Removes from a JSON value what a namespace never stores.
//!
//! The text is cut, not read and written again: every other byte stays as it is, also where no parser would give it back.

use crate::backend::json;
use serde_json::Value;
use sojourn_core::{Fields, Kind, policy::Policy};

/// The fields of a hash or the value of a string, without what the namespace never stores.
pub fn fields(policy: &Policy, mut fields: Fields) -> Fields {
    if policy.redact.iter().any(|name| fields.get(name.as_bytes()).is_some()) {
        fields = fields.without(policy.redact.iter().map(String::as_bytes));
    }
    if let Some(kept) = fields.get(b"").and_then(|text| value(policy, text)) {
        fields.insert(Box::default(), kept);
    }
    fields
}

/// The same for a session of any kind.
pub fn session(policy: &Policy, kind: Kind, contents: Fields) -> Fields {
    if matches!(kind, Kind::String | Kind::Hash) { fields(policy, contents) } else { contents }
}

/// A value without what the namespace never stores; `None` if it has nothing of that.
pub fn value(policy: &Policy, text: &[u8]) -> Option<Box<[u8]>> {
    if !policy.fields.reads_json() {
        return None;
    }
    let cut = |kept: Option<Vec<u8>>, path: &String| without(kept.as_deref().unwrap_or(text), path).or(kept);
    policy.redact.iter().fold(None, cut).filter(|_| json::read(text).is_some()).map(Vec::into_boxed_slice)
}

/// A value without all members that a path names; `None` if there are none.
fn without(text: &[u8], path: &str) -> Option<Vec<u8>> {
    let begin = text.len() - text.trim_ascii_start().len();
    let is_object = match text.get(begin)? {
        b'{' => true,
        b'[' => false,
        _ => return None,
    };
    let (head, tail) = text.split_at(begin + 1);
    let (inner, tail) = tail.split_at(tail.trim_ascii_end().len().checked_sub(1)?);
    let (step, rest) = path.split_once('.').map_or((path, None), |(step, rest)| (step, Some(rest)));
    let (mut kept, mut is_changed) = (Vec::new(), false);
    for (index, part) in split(inner, b',').enumerate() {
        let name = split(part, b':').next().filter(|name| is_object && name.len() < part.len());
        let is_named = match name {
            Some(name) => serde_json::from_slice::<Value>(name).is_ok_and(|name| name == step),
            None => rest.is_some() && step.parse() == Ok(index),
        };
        let (name, member) = part.split_at(name.map_or(0, |name| name.len() + 1));
        match rest {
            None if is_named => is_changed = true,
            Some(rest) if is_named && let Some(member) = without(member, rest) => {
                is_changed = true;
                kept.push([name, &member].concat());
            }
            _ => kept.push(part.to_vec()),
        }
    }
    is_changed.then(|| [head, &kept.join(&b','), tail].concat())
}

/// Splits a text at each `separator` that is in no string, object or list.
fn split(text: &[u8], separator: u8) -> impl Iterator<Item = &[u8]> {
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    text.split(move |byte| {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => return depth == 0 && *byte == separator,
        }
        false
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::policy::FieldsFormat;

    fn policy() -> Policy {
        let redact = ["password", "card.number", "list.1.cvc", "not.there"].map(str::to_owned).into();
        Policy { fields: FieldsFormat::Json, redact, ..Policy::default() }
    }

    fn redacted(text: &str) -> Option<String> {
        value(&policy(), text.as_bytes()).map(|kept| String::from_utf8(kept.into()).expect("text"))
    }

    #[test]
    fn what_is_named_goes_however_it_is_written() {
        for (text, kept) in [
            (r#"{"password":"p"}"#, "{}"),
            (r#" { "a" : 1 , "password" : {"x":[1,2]} } "#, r#" { "a" : 1 } "#),
            (r#"{"password":1,"a":"password","pass\u0077ord":2}"#, r#"{"a":"password"}"#),
            (r#"{"card":{"number":1,"kind":"x"},"password":"\",\\"}"#, r#"{"card":{"kind":"x"}}"#),
            (r#"{"list":[{"cvc":1},{"cvc":2}]}"#, r#"{"list":[{"cvc":1},{}]}"#),
        ] {
            assert_eq!(redacted(text).as_deref(), Some(kept), "{text}");
        }
    }

    #[test]
    fn all_else_stays_byte_for_byte() {
        let deep = format!("{}{}", r#"[{"a":"#.repeat(300) + "1", "}]".repeat(300));
        for odd in [r#""\ud83d""#, "123456789012345678901234567890", "1.0e2", "NaN", r#"{"z":1,"a":"}],"}"#, &deep] {
            let text = format!(r#"{{"z":{odd},"password":"p","card":{{"odd":{odd},"number":4}}}}"#);
            assert_eq!(redacted(&text), Some(format!(r#"{{"z":{odd},"card":{{"odd":{odd}}}}}"#)));
        }
    }

    #[test]
    fn other_values_are_left_alone() {
        for text in ["", "{", "[", "{}", r#"{"cart":{"password":1}}"#, r#"["password"]"#, r#"{"password":p}"#] {
            assert_eq!(redacted(text), None, "{text}");
        }
        let opaque = Policy { fields: FieldsFormat::Opaque, ..policy() };
        assert_eq!(value(&opaque, br#"{"password":"p"}"#), None);
    }
}
