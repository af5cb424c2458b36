//! Schemas that cannot be derived: for strings and numbers with a narrower meaning, and for custom serialization.
//! A field selects one with `schemars(with = "...")`.

use crate::api::{Lifetime, Pairs, Text, Time};
use serde_json::{Map, Value, json};
use sojourn_gateway::{notation::SETTINGS, schema, string_enums};

string_enums! {
    HistoryQuerySpan = ["hour", "day", "month"];
    MemberState = ["ready", "starting", "down"];
    AdviceReason = ["busy", "idle", "steady", "settling", "least"];
    StatusOtherSecret = ["next", "before"];
    RegionsFailover = ["automatic", "operator"];
    RegionPhase = ["serving", "fenced", "gathering", "catching_up", "open", "returning", "forgotten"];
    RegionCondition = ["unreachable", "no_lease", "isolated", "unknown"];
    RegionCause = ["lost", "operator", "operator_force", "failback"];
    RegionWayBack = ["merge", "copy", "copying", "never"];
    DrainRemainderWhy = ["residency", "no_region", "not_acting"];
    ConflictKept = ["mine", "theirs", "both"];
    ConflictSideLife = ["live", "destroyed", "expired"];
    RouteWhy = ["country", "nearest", "default", "placeless", "chosen", "none"];
    TracedReplicaState = ["live", "destroyed", "expired", "unknown", "silent"];
    UserGrants = ["read", "write"];
    SetUserGrants = ["read", "write", "none"];
}

schema!(struct Role as "Role" = {
    "description": "Each role includes the ones before it. `application` has no access to this API.",
    "type": "string",
    "enum": ["application", "viewer", "operator", "admin"],
});
schema!(struct Kind as "Kind" = {
    "description": "The Redis data type.",
    "type": "string",
    "enum": ["string", "hash", "set", "sorted_set", "list"],
});
schema!(struct Label as "Label" = {
    "description": "Name and value.",
    "type": "array",
    "prefixItems": [{"type": "string"}, {"type": "string"}],
    "minItems": 2,
    "maxItems": 2,
});

schema!(Text as "Bytes" = {
    "description": "A string if the bytes are UTF-8, otherwise base64 in an object.",
    "oneOf": [
        {"type": "string"},
        {"type": "object", "required": ["base64"], "properties": {"base64": {"type": "string"}}, "additionalProperties": false},
    ],
});
schema!(Pairs as "Pairs" = {
    "description": "An object, or an array of name-value pairs if a name is not UTF-8.",
    "oneOf": [
        {"type": "object", "additionalProperties": {"$ref": "#/components/schemas/Bytes"}},
        {"type": "array", "items": {"type": "array", "prefixItems": [{"$ref": "#/components/schemas/Bytes"}, {"$ref": "#/components/schemas/Bytes"}], "minItems": 2, "maxItems": 2}},
    ],
});
schema!(Time as "PortableTime" = {
    "description": "Milliseconds since the Unix epoch. Numbers below 1e11 are seconds. Imports also accept ISO 8601 (UTC if there is no zone).",
    "type": ["number", "string"],
});
schema!(Lifetime as "Lifetime" = {
    "description": "Seconds, or a duration such as `30m`.",
    "type": ["number", "string"],
});
schema!(struct Settings as "Settings" = {
    "description": "Namespace settings. All values are strings: durations such as `30m` or `14d`, sizes such as `100KiB`. Defaults: docs/reference/namespaces.md.",
    "type": "object",
    "properties": settings(),
    "additionalProperties": false,
});

/// The namespace settings, from the table that also defines their command-line flags.
fn settings() -> Map<String, Value> {
    let properties = SETTINGS.iter().map(|setting| {
        let description = format!("{}. Accepts {}.", setting.help.trim_end_matches('.'), setting.form);
        let mut schema = json!({"type": "string", "description": description});
        // Placeholders such as DURATION are in upper case.
        if setting.value.chars().all(|letter| letter.is_ascii_lowercase() || letter == '|') {
            schema["enum"] = setting.value.split('|').collect();
        }
        (setting.name.to_owned(), schema)
    });
    properties.collect()
}
