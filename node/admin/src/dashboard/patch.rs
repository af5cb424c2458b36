//! Tells viewers only what has changed: JSON merge patches.
//!
//! Source: RFC 7396. In a patch `null` removes a member, so the documents themselves hold none.

use serde_json::{Map, Value};

/// The document without members that are `null`.
pub fn without_nulls(document: Value) -> Value {
    match document {
        Value::Object(members) => {
            let known = members.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(known.map(|(name, value)| (name, without_nulls(value))).collect())
        }
        Value::Array(values) => Value::Array(values.into_iter().map(without_nulls).collect()),
        value => value,
    }
}

/// What turns `old` into `new`; `None` if they are equal.
pub fn difference(old: &Value, new: &Value) -> Option<Value> {
    if old == new {
        return None;
    }
    let (Value::Object(before), Value::Object(after)) = (old, new) else { return Some(new.clone()) };
    let gone = before.keys().filter(|name| !after.contains_key(*name)).map(|name| (name.clone(), Value::Null));
    let changed = after.iter().filter_map(|(name, value)| {
        let value = match before.get(name) {
            Some(old) => difference(old, value)?,
            None => value.clone(),
        };
        Some((name.clone(), value))
    });
    Some(Value::Object(gone.chain(changed).collect::<Map<_, _>>()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_what_changed_is_told() {
        let old =
            json!({"at": 1, "nodes": {"a": {"state": "ready", "leads": 2}, "b": {"state": "ready"}}, "list": [1, 2]});
        let new = json!({"at": 1, "nodes": {"a": {"state": "down", "leads": 2}, "c": {}}, "list": [1]});
        let patch = json!({"nodes": {"a": {"state": "down"}, "b": null, "c": {}}, "list": [1]});
        assert_eq!(difference(&old, &new), Some(patch));
        assert_eq!(difference(&new, &new), None);
    }

    #[test]
    fn what_is_not_known_is_left_out() {
        let document = json!({"a": null, "b": [{"c": null, "d": 0}]});
        assert_eq!(without_nulls(document), json!({"b": [{"d": 0}]}));
    }
}
