//! Generates `docs/openapi.json` from [`crate::operations`], the API types and their doc comments. It is compiled for tests only,
//! so it adds nothing to the build of the server. `base.json` has the parts that belong to no operation.

mod schemas;
mod types;

pub use schemas::*;
pub use sojourn_gateway::schemas::*;

use crate::{Operation, operation::action, operations};
use serde_json::{Value, json};
use std::{env, fs};
use types::{Types, content};

/// The parts of a declaration that only the document needs.
pub struct Docs {
    pub name: &'static str,
    /// The name and description of its group.
    pub tag: (&'static str, &'static str),
    /// The doc comment. Its first sentence is the summary.
    pub text: &'static str,
    /// What `{name}` in the path stands for; empty if there is none.
    pub segment: &'static str,
    pub statuses: &'static [u16],
    /// Describes its query, body and response.
    pub types: fn(&mut Types) -> Value,
}

#[test]
fn the_published_document_is_current() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/openapi.json");
    let generated = format!("{:#}\n", document());
    if env::var_os("RECORD").is_some() {
        fs::write(file, &generated).expect("written");
    }
    let is_current = fs::read_to_string(file).expect("the document") == generated;
    assert!(is_current, "docs/openapi.json is out of date: run RECORD=1 cargo test --workspace --lib openapi");
}

fn document() -> Value {
    let mut document: Value = serde_json::from_str(include_str!("base.json")).expect("JSON");
    let (mut types, mut tags) = (Types::new(), Vec::new());
    for operation in operations::ALL {
        document["paths"][operation.path][operation.method.as_str().to_lowercase()] = describe(operation, &mut types);
        tags.push(json!({"name": operation.docs.tag.0, "description": operation.docs.tag.1.trim()}));
    }
    tags.dedup();
    document["tags"] = tags.into();
    document["components"]["schemas"] = types.into_schemas();
    document["paths"]["/v1/login"]["post"]["responses"]["200"]["headers"] =
        json!({"Set-Cookie": {"description": "The cookie `sojourn_login`.", "schema": {"type": "string"}}});
    document
}

fn describe(Operation { path, role, audit, docs, .. }: &Operation, types: &mut Types) -> Value {
    let (mut item, mut statuses) = ((docs.types)(types), docs.statuses.to_vec());
    let access = if let Some(role) = role {
        statuses.extend([401, 403]);
        item["x-role"] = role.name().into();
        format!("Required role: `{}`.", role.name())
    } else {
        item["security"] = json!([]);
        "No authentication.".to_owned()
    };
    let (summary, details) = docs.text.split_once(". ").unwrap_or((docs.text.trim_end_matches('.'), ""));
    item["summary"] = summary.trim().into();
    item["description"] = format!("{access} {details}").trim().into();
    item["operationId"] = format!("{}{}", &docs.name[..1], &pascal_case(docs.name)[1..]).into();
    item["tags"] = json!([docs.tag.0]);
    if let Some(action::Action { name, kind, is_paged }) = audit.0 {
        item["x-audit"] = match kind {
            action::Kind::Write => json!({"action": name, "paged": is_paged, "kind": "write"}),
            action::Kind::Read([]) => json!({"action": name, "paged": is_paged, "kind": "read"}),
            action::Kind::Read(fields) => json!({"action": name, "paged": is_paged, "kind": "read", "if": fields}),
        };
    }
    if !docs.segment.is_empty() {
        let query = item["parameters"].as_array().cloned().unwrap_or_default();
        item["parameters"] = [vec![reference("parameters", &pascal_case(docs.segment))], query].concat().into();
    }
    if item.get("requestBody").is_some() {
        statuses.extend([400, 422]);
    }
    for status in statuses {
        item["responses"][status.to_string()] = response(status);
    }
    if path.starts_with("/v1/") {
        item["responses"]["default"] = reference("responses", "OtherError");
    }
    item
}

fn response(status: u16) -> Value {
    match status {
        303 => json!({"description": "Redirect to the dashboard, if `Accept` starts with `text/html`."}),
        304 => json!({"description": "Not modified."}),
        400 => reference("responses", "BadRequest"),
        401 => reference("responses", "Unauthorized"),
        403 => reference("responses", "Forbidden"),
        404 => reference("responses", "NotFound"),
        409 => reference("responses", "Conflict"),
        422 => reference("responses", "Unprocessable"),
        426 => content("Not a WebSocket request.", "application/json", reference("schemas", "Error")),
        429 => reference("responses", "TooManyRequests"),
        500 => reference("responses", "InternalError"),
        503 => content("Not ready. The body lists what is missing.", "text/plain", json!({"type": "string"})),
        _ => panic!("describe the status {status} here"),
    }
}

fn reference(section: &str, name: &str) -> Value {
    json!({"$ref": format!("#/components/{section}/{name}")})
}

fn pascal_case(name: &str) -> String {
    name.split('_').map(|word| word[..1].to_uppercase() + &word[1..]).collect()
}
