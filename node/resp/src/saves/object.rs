//! JSON objects as text: their top-level fields are taken apart and put together, and each stays as somebody has written it.

use serde::{
    Deserializer,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;
use std::{borrow::Cow, collections::BTreeMap, fmt};

/// A field of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field<'a> {
    /// Its name.
    pub name: Cow<'a, str>,
    /// The name as it is written, with quotes.
    pub name_text: &'a str,
    /// The value as it is written.
    pub value_text: &'a str,
}

/// An object: its fields in their order, each name once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object<'a>(pub Vec<Field<'a>>);

impl<'a> Object<'a> {
    /// Takes a value apart; `None` if it is no JSON object.
    pub fn parse(value: &'a [u8]) -> Option<Self> {
        let mut input = serde_json::Deserializer::from_str(std::str::from_utf8(value).ok()?);
        let pairs = input.deserialize_map(Pairs).ok()?;
        input.end().ok()?;
        let field = |(name, value): (&'a RawValue, &'a RawValue)| {
            Some(Field { name: unquoted(name.get())?, name_text: name.get(), value_text: value.get() })
        };
        let mut fields = pairs.into_iter().map(field).collect::<Option<Vec<_>>>()?;
        // Of equal names the last one counts, as it does for those who read the object.
        let last: BTreeMap<Cow<'a, str>, usize> =
            fields.iter().enumerate().map(|(at, field)| (field.name.clone(), at)).collect();
        if last.len() < fields.len() {
            let mut at = 0..;
            fields.retain(|field| last.get(&field.name).copied() == at.next());
        }
        Some(Self(fields))
    }

    /// The object as text, without blanks between its fields.
    pub fn text(&self) -> String {
        let bytes = self.0.iter().map(|field| field.name_text.len() + field.value_text.len() + 2).sum::<usize>();
        let mut text = String::with_capacity(bytes + 2);
        text.push('{');
        for (at, Field { name_text, value_text, .. }) in self.0.iter().enumerate() {
            if at > 0 {
                text.push(',');
            }
            text.push_str(name_text);
            text.push(':');
            text.push_str(value_text);
        }
        text.push('}');
        text
    }
}

fn unquoted(text: &str) -> Option<Cow<'_, str>> {
    let inner = text.strip_prefix('"')?.strip_suffix('"')?;
    match inner.contains('\\') {
        true => serde_json::from_str(text).ok().map(Cow::Owned),
        false => Some(Cow::Borrowed(inner)),
    }
}

/// Collects names and values as they are written.
struct Pairs;

impl<'de> Visitor<'de> for Pairs {
    type Value = Vec<(&'de RawValue, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut pairs = Vec::new();
        while let Some(pair) = map.next_entry()? {
            pairs.push(pair);
        }
        Ok(pairs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use serde_json::Value;

    #[test]
    fn fields_stay_as_they_are_written() {
        let text = r#" { "n" : 1.0e2, "\u0061b":"\u00e9\/" ,"n": [ 1, {"x" :2} ] } "#;
        let object = Object::parse(text.as_bytes()).unwrap();
        assert_eq!(object.0.iter().map(|field| &*field.name).collect::<Vec<_>>(), ["ab", "n"]);
        assert_eq!(object.text(), r#"{"\u0061b":"\u00e9\/","n":[ 1, {"x" :2} ]}"#);
        assert_eq!(Object::parse(b"{ }").unwrap().text(), "{}");
    }

    #[test]
    fn other_values_are_no_objects() {
        for value in ["", "plain", "7", "[{}]", "{", "{}{}", r#"{"a":1,}"#, r#"{a:1}"#, r#"{"\ud800":1}"#] {
            assert_eq!(Object::parse(value.as_bytes()), None, "{value}");
        }
        assert_eq!(Object::parse(b"{\"a\":\"\xff\"}"), None);
        // Depth costs no stack.
        let deep = format!(r#"{{"a":{}{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
        assert_eq!(Object::parse(deep.as_bytes()).unwrap().text(), deep);
    }

    proptest! {
        #[test]
        fn what_others_read_as_an_object_is_one(
            fields in proptest::collection::vec(("[ab]?", "[0-2]|\"[a,:\\{\\}]{0,3}\"|\\[0, \\{\"a\":1\\}\\]"), 0..4),
            cut in 0..60_usize,
        ) {
            let fields: Vec<String> = fields.iter().map(|(name, value)| format!(" \"{name}\" : {value}")).collect();
            let mut text = format!("{{{}}}", fields.join(","));
            if cut < text.len() {
                text.remove(cut);
            }
            let value = serde_json::from_str::<Value>(&text).ok().filter(Value::is_object);
            let object = Object::parse(text.as_bytes());
            let again = object.as_ref().map(|object| serde_json::from_str::<Value>(&object.text()).unwrap());
            prop_assert_eq!(again, value);
        }

        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            Object::parse(&bytes);
        }
    }
}
