//! Sessions that connect-mongo keeps as objects: BSON on one side, on the other the JSON that Node.js makes of it.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use mongodb::bson::{Bson, DateTime, Document, oid::ObjectId};
use serde::{Serialize, Serializer, ser::Error};

/// The JSON text of an object.
///
/// # Errors
/// It has something that cannot be JSON.
pub fn to_json(object: &Document) -> Result<String, serde_json::Error> {
    serde_json::to_string(&Json(object))
}

/// The object of a JSON text, with the types that `old`, which it replaces, has in the same places: JSON has only text for dates
/// and ids.
///
/// # Errors
/// The text is no JSON object.
pub fn from_json(json: &str, old: Option<&Document>) -> Result<Document, serde_json::Error> {
    let mut object = restored(serde_json::from_str(json)?, old);
    // The library always has a date there.
    if let Ok(cookie) = object.get_document_mut("cookie")
        && let Some(expires) = cookie.get_mut("expires")
    {
        *expires = typed(expires.clone(), Some(&Bson::DateTime(DateTime::MIN)));
    }
    Ok(object)
}

fn restored(object: Document, old: Option<&Document>) -> Document {
    let value_of = |(name, value): (String, Bson)| {
        let value = typed(value, old.and_then(|old| old.get(&name)));
        (name, value)
    };
    object.into_iter().map(value_of).collect()
}

/// A value with the type that the driver gives it, or with that of `old`.
fn typed(value: Bson, old: Option<&Bson>) -> Bson {
    match (value, old) {
        (Bson::Document(object), old) => Bson::Document(restored(object, old.and_then(Bson::as_document))),
        (Bson::Array(items), old) => {
            let old = old.and_then(Bson::as_array);
            let items = items.into_iter().enumerate();
            Bson::Array(items.map(|(at, item)| typed(item, old.and_then(|old| old.get(at)))).collect())
        }
        (Bson::String(text), Some(Bson::DateTime(_))) => {
            DateTime::parse_rfc3339_str(&text).map_or(Bson::String(text), Bson::DateTime)
        }
        (Bson::String(text), Some(Bson::ObjectId(_))) => {
            ObjectId::parse_str(&text).map_or(Bson::String(text), Bson::ObjectId)
        }
        (value, Some(old)) if same_json(&value, old) => old.clone(),
        (Bson::Int64(number), _) => i32::try_from(number).map_or(Bson::Double(number as f64), Bson::Int32),
        (value, _) => value,
    }
}

fn same_json(left: &Bson, right: &Bson) -> bool {
    let json = |value| serde_json::to_value(Json(value)).ok();
    json(left).is_some_and(|left| Some(left) == json(right))
}

/// Serialises as `JSON.stringify` does with what the driver for Node.js makes of BSON.
struct Json<'a, T>(&'a T);

impl Serialize for Json<'_, Document> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let defined = self.0.iter().filter(|(_, value)| !matches!(value, Bson::Undefined));
        serializer.collect_map(defined.map(|(name, value)| (name, Json(value))))
    }
}

impl Serialize for Json<'_, Bson> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Bson::Document(object) => Json(object).serialize(serializer),
            Bson::Array(items) => serializer.collect_seq(items.iter().map(Json)),
            Bson::String(text) | Bson::Symbol(text) => serializer.serialize_str(text),
            Bson::Boolean(flag) => serializer.serialize_bool(*flag),
            Bson::Int32(number) => serializer.serialize_i32(*number),
            Bson::Int64(number) => serializer.serialize_i64(*number),
            // JavaScript writes whole numbers without a point.
            Bson::Double(number) if number.fract() == 0.0 && number.abs() < i64::MAX as f64 => {
                serializer.serialize_i64(*number as i64)
            }
            Bson::Double(number) => serializer.serialize_f64(*number),
            Bson::DateTime(date) => serializer.serialize_str(&iso(*date).map_err(S::Error::custom)?),
            Bson::ObjectId(id) => serializer.serialize_str(&id.to_hex()),
            Bson::Binary(binary) => serializer.serialize_str(&BASE64.encode(&binary.bytes)),
            Bson::Null | Bson::Undefined => serializer.serialize_unit(),
            // Written with `$` in front, in which form they also come back.
            other => other.serialize(serializer),
        }
    }
}

/// A date as JavaScript writes it, always with milliseconds.
fn iso(date: DateTime) -> Result<String, mongodb::bson::error::Error> {
    let ms = date.timestamp_millis().rem_euclid(1000);
    let second = DateTime::from_millis(date.timestamp_millis().saturating_sub(ms)).try_to_rfc3339_string()?;
    Ok(format!("{}.{ms:03}Z", second.trim_end_matches('Z')))
}

#[cfg(test)]
mod tests {
    use super::*;
    use mongodb::bson::doc;

    #[test]
    fn types_that_json_lacks_come_back() {
        let date = DateTime::from_millis(1_797_778_758_500);
        let object = doc! {
            "cookie": {"originalMaxAge": 315_360_000_000.0, "expires": date},
            "user": ObjectId::from_bytes([7; 12]), "seen": [date], "half": 0.5, "third": 0.1 + 0.2, "long": 1_i64 << 40, "n": 2,
        };
        let json = to_json(&object).expect("JSON");
        assert_eq!(
            json,
            r#"{"cookie":{"originalMaxAge":315360000000,"expires":"2026-12-20T14:59:18.500Z"},"user":"070707070707070707070707","seen":["2026-12-20T14:59:18.500Z"],"half":0.5,"third":0.30000000000000004,"long":1099511627776,"n":2}"#
        );
        assert_eq!(from_json(&json, Some(&object)).expect("an object"), object);
        let alone = from_json(&json, None).expect("an object");
        assert_eq!(alone.get("cookie"), object.get("cookie"));
        assert_eq!(
            (alone.get("long"), alone.get("n")),
            (Some(&Bson::Double(1_099_511_627_776.0)), Some(&Bson::Int32(2)))
        );
        assert!(from_json("[1]", None).is_err());
    }
}
