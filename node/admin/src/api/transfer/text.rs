//! Ids and contents in files that people read and write: text where they are text, base64 where not.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, MapAccess, SeqAccess, Visitor},
    ser::SerializeMap,
};
use std::fmt;

/// The only key of an object that stands for bytes.
const BASE64: &str = "base64";

/// Whole numbers below this are exact as `f64`.
const EXACT_BELOW: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Any bytes: `"text"` in JSON if they are UTF-8, else `{"base64": "..."}`. A number is read as its digits.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Text(pub Box<[u8]>);

impl From<&[u8]> for Text {
    fn from(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }
}

impl Serialize for Text {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if let Ok(text) = std::str::from_utf8(&self.0) {
            return serializer.serialize_str(text);
        }
        let mut object = serializer.serialize_map(Some(1))?;
        object.serialize_entry(BASE64, &STANDARD.encode(&self.0))?;
        object.end()
    }
}

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TextVisitor)
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = Text;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string (JSON must be quoted too), or {\"base64\": \"...\"} for binary data")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Text, E> {
        Ok(Text(text.as_bytes().into()))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<Text, E> {
        Ok(Text(text.into_bytes().into()))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Text, E> {
        self.visit_string(number.to_string())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Text, E> {
        self.visit_string(number.to_string())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Text, E> {
        if number.abs() >= EXACT_BELOW {
            return Err(E::custom("this number would lose digits: quote it as a string"));
        }
        self.visit_string(number.to_string())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Text, A::Error> {
        // Neither the key nor the value is named in errors: both may be part of a session.
        let unexpected =
            || A::Error::custom("the only object allowed here is {\"base64\": \"...\"}: encode JSON as a string");
        if object.next_key::<String>()?.as_deref() != Some(BASE64) {
            return Err(unexpected());
        }
        let encoded: String = object.next_value()?;
        if object.next_key::<String>()?.is_some() {
            return Err(unexpected());
        }
        let bytes = STANDARD.decode(encoded).map_err(|_| A::Error::custom("invalid base64"))?;
        Ok(Text(bytes.into()))
    }
}

/// Reads a whole number, also as data frames and CSV converters write one: `18000.0` or `"18000"`.
pub(super) fn whole_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    let invalid = || D::Error::custom("expected a whole number that is not negative");
    let Some(Text(digits)) = Option::deserialize(deserializer).map_err(|_| invalid())? else { return Ok(None) };
    std::str::from_utf8(&digits).ok().and_then(|digits| digits.trim().parse().ok()).map(Some).ok_or_else(invalid)
}

/// Names with their values: an object in JSON, or a list of pairs if a name is not UTF-8.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pairs(pub Vec<(Text, Text)>);

impl Pairs {
    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> FromIterator<(&'a [u8], &'a [u8])> for Pairs {
    fn from_iter<I: IntoIterator<Item = (&'a [u8], &'a [u8])>>(pairs: I) -> Self {
        Self(pairs.into_iter().map(|(name, value)| (name.into(), value.into())).collect())
    }
}

impl Serialize for Pairs {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0.iter().all(|(name, _)| std::str::from_utf8(&name.0).is_ok()) {
            serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
        } else {
            serializer.collect_seq(&self.0)
        }
    }
}

impl<'de> Deserialize<'de> for Pairs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(PairsVisitor)
    }
}

struct PairsVisitor;

impl<'de> Visitor<'de> for PairsVisitor {
    type Value = Pairs;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of names and values, or a list of pairs")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Pairs, A::Error> {
        let mut pairs = Vec::new();
        while let Some(pair) = object.next_entry()? {
            pairs.push(pair);
        }
        Ok(Pairs(pairs))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Pairs, A::Error> {
        let mut pairs = Vec::new();
        while let Some(pair) = list.next_element()? {
            pairs.push(pair);
        }
        Ok(Pairs(pairs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn text_stays_readable_and_other_bytes_are_base64() {
        let pairs = |pairs: &[(&[u8], &[u8])]| pairs.iter().copied().collect::<Pairs>();
        let json = |pairs: &Pairs| serde_json::to_string(pairs).expect("JSON");
        assert_eq!(
            json(&pairs(&[(b"cart", "3 \u{fc}".as_bytes()), (b"x", b"\xff")])),
            "{\"cart\":\"3 \u{fc}\",\"x\":{\"base64\":\"/w==\"}}"
        );
        assert_eq!(json(&pairs(&[(b"\xff", b"")])), r#"[[{"base64":"/w=="},""]]"#);
    }

    #[test]
    fn what_is_neither_is_refused_without_repeating_it() {
        for json in [r#"{"secret":7}"#, r#"{"base64":"secret!"}"#, r#"{"base64":"","secret":""}"#, "{}"] {
            let error = serde_json::from_str::<Text>(json).expect_err("refused").to_string();
            assert!(!error.contains("secret"), "{error}");
        }
    }

    proptest! {
        #[test]
        fn all_bytes_come_back(pairs: Vec<(Vec<u8>, Vec<u8>)>) {
            let pairs: Pairs = pairs.iter().map(|(name, value)| (&**name, &**value)).collect();
            let json = serde_json::to_string(&pairs).expect("JSON");
            prop_assert_eq!(serde_json::from_str::<Pairs>(&json).expect("read back"), pairs);
        }
    }
}
