//! Turns the Rust types of operations into OpenAPI parameters, bodies, responses and schemas.

use crate::{Html, PlainText, WebSocket, api};
use schemars::{JsonSchema, SchemaGenerator, generate::SchemaSettings};
use serde_json::{Value, json};

/// Collects the schemas of all operations.
pub struct Types {
    requests: SchemaGenerator,
    responses: SchemaGenerator,
    /// The operation that is being described.
    item: Value,
}

impl Types {
    pub fn new() -> Self {
        let mut settings = SchemaSettings::draft2020_12();
        settings.definitions_path = "/components/schemas".into();
        Self { requests: settings.clone().into(), responses: settings.into(), item: Value::Null }
    }

    pub fn query<T: JsonSchema>(&mut self) -> &mut Self {
        let mut object = json!(T::json_schema(&mut self.requests));
        simplify(&mut object);
        let parameters = object["properties"].as_object().expect("a struct").iter().map(|(name, schema)| {
            let mut schema = schema.as_object().expect("a schema").clone();
            // A parameter can be absent, but not null.
            if let Some(first) = schema["type"].get(0).cloned() {
                schema["type"] = first;
            }
            let (description, required) = (schema.remove("description"), has(&object["required"], name));
            json!({"name": name, "in": "query", "required": required, "description": description, "schema": schema})
        });
        self.item["parameters"] = parameters.collect();
        self
    }

    pub fn body<T: JsonSchema>(&mut self) -> &mut Self {
        let schema = self.requests.subschema_for::<T>();
        self.item["requestBody"] = json!({"required": true, "content": {"application/json": {"schema": schema}}});
        self
    }

    /// Completes an operation and returns it.
    pub fn response<T: Response<How>, How>(&mut self) -> Value {
        self.item["responses"] = T::describe(&mut self.responses);
        self.item.take()
    }

    pub fn into_schemas(mut self) -> Value {
        self.responses.subschema_for::<api::Problem>();
        let mut schemas = json!(self.responses.definitions());
        schemas.as_object_mut().expect("a map").values_mut().for_each(require_serialized_fields);
        for (name, schema) in self.requests.definitions() {
            schemas[name] = json!(schema);
            default_flags(&mut schemas[name]);
        }
        schemas.as_object_mut().expect("a map").values_mut().for_each(simplify);
        schemas
    }
}

/// A successful response. `How` is inferred; it keeps the implementations from overlapping.
pub trait Response<How> {
    fn describe(generator: &mut SchemaGenerator) -> Value;
}

pub struct Derived;

impl<T: JsonSchema> Response<Derived> for T {
    fn describe(generator: &mut SchemaGenerator) -> Value {
        json!({"200": content("OK", "application/json", json!(generator.subschema_for::<T>()))})
    }
}

macro_rules! responses {
    ($($type:ty => $describe:expr,)*) => {$(
        impl Response<()> for $type {
            fn describe(generator: &mut SchemaGenerator) -> Value {
                $describe(generator)
            }
        }
    )*};
}

responses! {
    PlainText => |_| json!({"200": content("OK", "text/plain", json!({"type": "string"}))}),
    Html => |_| json!({"200": content("OK", "text/html", json!({"type": "string"}))}),
    WebSocket => |_| json!({"101": {"description": "Switching to WebSocket."}}),

}

pub fn content(description: &str, media_type: &str, schema: Value) -> Value {
    json!({"description": description, "content": {media_type: {"schema": schema}}})
}

/// Schemars describes what can be deserialized, but a response also always has its nullable and defaulted fields. An `Option<T>`
/// that is omitted instead of null says so with `schemars(with = "T")`.
fn require_serialized_fields(schema: &mut Value) {
    let declared = schema["required"].clone();
    let Some(Value::Object(properties)) = schema.get_mut("properties") else { return };
    let mut required = Vec::new();
    for (name, field) in properties {
        let has_default = field.as_object_mut().and_then(|field| field.remove("default")).is_some();
        if has_default || has(&declared, name) || has(&field["type"], "null") || field["anyOf"][1]["type"] == "null" {
            required.push(name.clone());
        }
    }
    if !required.is_empty() {
        schema["required"] = required.into();
    }
}

/// Schemars leaves out the default of a request's flag if clients omit the flag when it is false.
fn default_flags(schema: &mut Value) {
    let required = schema["required"].clone();
    let Some(Value::Object(properties)) = schema.get_mut("properties") else { return };
    for (name, field) in properties {
        if field["type"] == "boolean" && field["default"].is_null() && !has(&required, name) {
            field["default"] = false.into();
        }
    }
}

/// Rewrites a schema in the plain forms that client generators understand, without Rust's number types or empty defaults.
fn simplify(schema: &mut Value) {
    let is_nullable = has(&schema["type"], "null");
    let Value::Object(keywords) = schema else { return };
    keywords.retain(|keyword, value| match keyword.as_str() {
        "format" => value == "unix-ms",
        "minimum" => value != 0.0,
        "maximum" => ![u8::MAX.into(), u16::MAX].iter().any(|largest| value == largest),
        "default" => value.is_boolean() || value.is_i64() || value.as_str().is_some_and(|text| !text.is_empty()),
        _ => true,
    });
    if let Some(Value::String(text)) = keywords.get_mut("description") {
        *text = Vec::from_iter(text.split("\n\n").map(|paragraph| paragraph.replace('\n', " "))).join("\n\n");
    }
    // The handler chooses the default of an `Option`, so its doc comment ends with it.
    let description = keywords.get("description").and_then(Value::as_str).unwrap_or_default().to_owned();
    if let Some((text, default)) = description.split_once(" Default: ")
        && let Ok(default) = serde_json::from_str(default.trim_end_matches('.'))
    {
        keywords.extend([("description".into(), text.into()), ("default".into(), default)]);
    }
    if let Some(Value::Array(variants)) = keywords.get("oneOf")
        && let Some(names) = variants.iter().map(names_of).collect::<Option<Vec<_>>>()
    {
        keywords.remove("oneOf");
        keywords.extend([("type".into(), "string".into()), ("enum".into(), names.concat().into())]);
    }
    if let Some(alternatives) = keywords.remove("anyOf") {
        keywords.insert("oneOf".into(), alternatives);
    }
    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("enum", Value::Array(names)) if is_nullable && !names.contains(&Value::Null) => names.push(Value::Null),
            ("required", Value::Array(names)) => names.sort_by_key(Value::to_string),
            ("properties", Value::Object(fields)) => fields.values_mut().for_each(simplify),
            ("items" | "additionalProperties", inner) => simplify(inner),
            _ => {}
        }
    }
}

/// The values that a variant of an enum without fields stands for.
fn names_of(variant: &Value) -> Option<Vec<Value>> {
    variant["enum"].as_array().cloned().or_else(|| Some(vec![variant.get("const")?.clone()]))
}

fn has(list: &Value, name: &str) -> bool {
    list.as_array().is_some_and(|list| list.iter().any(|item| item == name))
}
