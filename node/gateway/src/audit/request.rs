//! What a request concerns, by its body.

use super::line::Target;
use serde::{
    Deserializer,
    de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::Value;
use sojourn_core::region::DEFAULT_NAMESPACE_NAME;
use std::{collections::BTreeMap, fmt};

/// Fields that are recorded as they are. Neither credentials nor contents may be among them.
const TOLD: &[&str] = &[
    "add",
    "bytes_per_s_max",
    "connections_max",
    "draining",
    "drop_token",
    "failback",
    "failover",
    "first",
    "force",
    "group",
    "last",
    "lease_ms",
    "leave_area",
    "name",
    "namespace",
    "node",
    "number",
    "over",
    "paused",
    "percent",
    "phase",
    "region",
    "replace",
    "requests_per_s_max",
    "role",
    "show_ids",
    "to",
    "tombstones_max",
    "ttl_ms",
    "undelete",
    "values",
];

/// A session's id, and its user. Only their hashes are recorded.
const SESSION: &str = "id";
const USER: &str = "user";

/// The fields of a request that are understood.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fields {
    told: BTreeMap<String, String>,
    /// Whether values came as a list, without the names of their fields. Handlers would take that for the object, and the log
    /// would not say what it is about.
    pub are_nameless: bool,
}

impl Fields {
    /// Reads a body as far as it goes: the rest of a large one may be missing, and a wrong one is refused later.
    pub fn of(body: &[u8]) -> Self {
        let mut fields = Self::default();
        let _rest = Known(&mut fields).deserialize(&mut serde_json::Deserializer::from_slice(body));
        fields
    }

    /// Whether a field is true.
    pub fn is_set(&self, name: &str) -> bool {
        self.told.get(name).is_some_and(|value| value == "true")
    }
}

/// What an action concerns. `path` is what its path names, with the kind of that; `hash` makes a pseudonym from a namespace and an id.
pub fn target(fields: Fields, path: Option<(&str, &str)>, hash: impl Fn(&str, &str) -> String) -> Target {
    let Fields { told: mut target, are_nameless: _ } = fields;
    target.extend(path.map(|(kind, name)| (kind.to_owned(), name.to_owned())));
    let namespace = target.get("namespace").map_or(DEFAULT_NAMESPACE_NAME, String::as_str).to_owned();
    for (field, kind) in [(SESSION, "session"), (USER, "user")] {
        if let Some(id) = target.remove(field) {
            target.insert(kind.to_owned(), hash(&namespace, &id));
        }
    }
    target
}

/// Names with their values in one text, if there are any.
fn pairs(given: &BTreeMap<String, String>, (is, then): (&str, &str)) -> Option<String> {
    let pairs: Vec<String> = given.iter().map(|(name, value)| format!("{name}{is}{value}")).collect();
    (!pairs.is_empty()).then(|| pairs.join(then))
}

/// Puts the known fields of an object into a map. What was read before an error stays there.
struct Known<'a>(&'a mut Fields);

impl<'de> DeserializeSeed<'de> for Known<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Known<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, _list: A) -> Result<(), A::Error> {
        self.0.are_nameless = true;
        Err(A::Error::custom("a list"))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some(name) = object.next_key::<String>()? {
            let told = &mut self.0.told;
            match name.as_str() {
                // The filter of a list.
                "which" => object.next_value_seed(Known(self.0))?,
                "settings" => told.extend(pairs(&object.next_value()?, ("=", " ")).map(|text| (name, text))),
                "grants" => told.extend(pairs(&object.next_value()?, (":", ",")).map(|text| (name, text))),
                "areas" => {
                    let areas: BTreeMap<String, Vec<String>> = object.next_value()?;
                    let areas = areas.into_iter().map(|(area, regions)| (area, regions.join(","))).collect();
                    told.insert(name, pairs(&areas, ("=", " ")).unwrap_or_else(|| "none".to_owned()));
                }
                // Its hash is not told.
                "token" => match object.next_value()? {
                    Value::Object(token) => {
                        told.extend(token.get("name").and_then(Value::as_str).map(|token| (name, token.to_owned())));
                    }
                    Value::Array(_) => {
                        self.0.are_nameless = true;
                        return Err(A::Error::custom("a list"));
                    }
                    Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
                },
                "drop_old_passwords" => {
                    if object.next_value()? {
                        told.insert("old_passwords".to_owned(), "dropped".to_owned());
                    }
                }
                "password_hash" => {
                    if object.next_value::<Option<IgnoredAny>>()?.is_some() {
                        told.insert("password".to_owned(), "changed".to_owned());
                    }
                }
                known if TOLD.contains(&known) || [SESSION, USER].contains(&known) => {
                    let value = match object.next_value()? {
                        Value::String(text) => Some(text),
                        Value::Bool(value) => Some(value.to_string()),
                        Value::Number(number) => Some(number.to_string()),
                        Value::Null | Value::Array(_) | Value::Object(_) => None,
                    };
                    told.extend(value.map(|value| (name, value)));
                }
                _ => {
                    let _ignored: IgnoredAny = object.next_value()?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(body: &str, path: Option<&str>) -> String {
        let path = path.map(|name| ("namespace", name));
        let target = target(Fields::of(body.as_bytes()), path, |namespace, id| format!("#{namespace}:{}", id.len()));
        target.iter().map(|(kind, name)| format!("{kind}={name};")).collect()
    }

    #[test]
    fn neither_ids_nor_secrets_are_told() {
        assert_eq!(told(r#"{"id":"sess:secret","ttl_ms":5}"#, None), "session=#default:11;ttl_ms=5;");
        assert_eq!(told(r#"{"user":"amy","namespace":"shop"}"#, None), "namespace=shop;user=#shop:3;");
        assert_eq!(told(r#"{"which":{"user":"amy"},"show_ids":true}"#, None), "show_ids=true;user=#default:3;");
        let store = r#"{"namespace":"shop","store":{"url":"redis://:secret@10.0.0.1"},"phase":1}"#;
        assert_eq!(told(store, None), "namespace=shop;phase=1;");
        let settings = r#"{"settings":{"db":"3","idle_timeout":"1m"},"password_hash":"pbkdf2-sha256$1$secret"}"#;
        assert_eq!(told(settings, Some("shop")), "namespace=shop;password=changed;settings=db=3 idle_timeout=1m;");
        let user = r#"{"grants":{"blog":"none","shop":"write"},"drop_old_passwords":false,"token":{"name":"ci","hash":"secret","ends_at":5}}"#;
        assert_eq!(told(user, None), "grants=blog:none,shop:write;token=ci;");
        assert_eq!(told(r#"{"grants":{},"drop_old_passwords":true,"token":null}"#, None), "old_passwords=dropped;");
    }

    #[test]
    fn areas_and_who_leaves_one_are_told() {
        let areas = r#"{"areas":{"europe":["eu","uk"],"americas":["na"]},"leave_area":true}"#;
        assert_eq!(told(areas, None), "areas=americas=na europe=eu,uk;leave_area=true;");
        assert_eq!(told(r#"{"areas":{}}"#, None), "areas=none;");
    }

    #[test]
    fn what_is_cut_off_or_wrong_is_read_as_far_as_it_goes() {
        assert_eq!(told(r#"{"namespace":"shop","sessions":[{"id":"sess:secret","val"#, None), "namespace=shop;");
        assert_eq!(told(r#"{"namespace":"shop","force":tru"#, None), "namespace=shop;");
        assert_eq!(told(r#""shop""#, None), "");
        assert_eq!(told("", Some("shop")), "namespace=shop;");
    }

    #[test]
    fn values_without_names_are_noticed() {
        let are_nameless = |body: &str| Fields::of(body.as_bytes()).are_nameless;
        let lists = [
            r#"["shop","sess:1",true]"#,
            r#"{"which":["shop"],"show_ids":true}"#,
            r#"{"token":["ci","",5],"role":"admin"}"#,
        ];
        assert!(lists.into_iter().all(are_nameless));
        for object in ["", "{", r#"{"which":{"label":["role","admin"]}}"#, r#"{"except":["a"],"sessions":[{"id":"#] {
            assert!(!are_nameless(object), "{object}");
        }
    }
}
