//! `docs/openapi.json` describes the HTTP API that `tests/released/interface.txt` records. No server is started: the test
//! in `interface.rs` keeps that record in step with the code.

use serde_json::Value;
use std::collections::BTreeSet;

const SPEC: &str = include_str!("../../../docs/openapi.json");
const INTERFACE: &str = include_str!("../released/interface.txt");

#[test]
fn the_spec_has_exactly_the_routes_that_nodes_serve() {
    let spec = spec();
    let mut documented = BTreeSet::new();
    for (path, operations) in spec["paths"].as_object().expect("paths") {
        for method in operations.as_object().expect("operations").keys() {
            documented.insert(format!("{} {path}", method.to_uppercase()));
        }
    }
    let mut served = BTreeSet::new();
    for words in recorded() {
        served.insert(words[..2].join(" "));
    }
    let (missing, extra) = (&served - &documented, &documented - &served);
    assert!(missing.is_empty(), "the generated docs/openapi.json lacks these routes: {missing:#?}");
    assert!(extra.is_empty(), "docs/openapi.json has routes that interface.txt lacks: {extra:#?}");
}

#[test]
fn the_spec_has_every_recorded_field() {
    let spec = spec();
    let mut missing = Vec::new();
    for words in recorded() {
        let [method, path, direction, field] = words[..] else { continue };
        let operation = &spec["paths"][path][method.to_lowercase()];
        let body = if direction == "takes" { &operation["requestBody"] } else { &operation["responses"]["200"] };
        let names: Vec<&str> = field.split('.').collect();
        if !has_field(&spec, &body["content"]["application/json"]["schema"], &names) {
            missing.push(words.join(" "));
        }
    }
    assert!(missing.is_empty(), "the generated docs/openapi.json lacks these fields: {missing:#?}");
}

fn spec() -> Value {
    serde_json::from_str(SPEC).expect("the spec is JSON")
}

/// The words of each `http` line: a method and a path, optionally followed by `takes` or `gives` and a field.
fn recorded() -> Vec<Vec<&'static str>> {
    INTERFACE.lines().filter_map(|line| line.strip_prefix("http ")).map(|line| line.split(' ').collect()).collect()
}

/// Whether `schema` describes the nested field `names`. As in the record, arrays add no name and `*` is any key of a map.
fn has_field(spec: &Value, schema: &Value, names: &[&str]) -> bool {
    if !schema.is_object() {
        return false;
    }
    let Some((&name, rest)) = names.split_first() else { return true };
    if let Some(reference) = schema["$ref"].as_str() {
        let target = spec.pointer(reference.trim_start_matches('#')).expect("the reference resolves");
        return has_field(spec, target, names);
    }
    if let Some(alternatives) = schema["oneOf"].as_array() {
        return alternatives.iter().any(|alternative| has_field(spec, alternative, names));
    }
    let field = if name == "*" { &schema["additionalProperties"] } else { &schema["properties"][name] };
    has_field(spec, field, rest) || has_field(spec, &schema["items"], names)
}
