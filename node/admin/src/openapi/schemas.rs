//! Schemas that cannot be derived: for strings and numbers with a narrower meaning, and for custom serialization.
//! A field selects one with `schemars(with = "...")`.

use crate::api::{Lifetime, Pairs, Text, Time};
use schemars::{JsonSchema, SchemaGenerator, schema::Schema};
use serde_json::{Map, Value, json};
use sojourn_gateway::notation::SETTINGS;

/// Gives a type a literal schema. It is inlined unless it has a name.
macro_rules! schema {
    (struct $type:ident $($rest:tt)*) => {
        #[derive(Default)]
        pub struct $type;
        schema!($type $($rest)*);
    };
    ($type:ident $(as $name:literal)? = $json:tt) => {
        impl JsonSchema for $type {
            fn is_referenceable() -> bool {
                !Self::schema_name().is_empty()
            }

            fn schema_name() -> String {
                concat!($($name)?).to_owned()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                serde_json::from_value(json!($json)).expect("a valid schema")
            }
        }
    };
}

macro_rules! string_enums {
    ($($type:ident = $values:tt;)*) => { $(schema!(struct $type = {"type": "string", "enum": $values});)* };
}

/// Describes structs of other crates. A mirror stops compiling when its original gains, loses or renames a field.
macro_rules! mirrors {
    ($($(#[$meta:meta])* struct $name:ident $(for $original:path)? { $($fields:tt)* })*) => {$(
        #[derive(schemars::JsonSchema)]
        #[allow(dead_code, reason = "only its schema is used")]
        $(#[$meta])*
        pub struct $name { $($fields)* }
        mirrors!(@check [$($original)?] $($fields)*);
    )*};
    (@check [] $($fields:tt)*) => {};
    (@check [$original:path] $($(#[$meta:meta])* $field:ident: $type:ty,)*) => {
        const _: fn($original) = |$original { $($field: _),* }| ();
    };
}
pub(super) use mirrors;

/// Marks a mirror's field as one that responses may omit.
pub fn omitted<T>(_: &T) -> bool {
    true
}

string_enums! {
    FailedRequestsCause = ["leader", "region", "disk", "old_store", "other"];
    HistoryQuerySpan = ["hour", "day", "month"];
    SlowOperationProtocol = ["redis", "grpc", "http"];
    WaitReason = ["disk", "leader", "turn", "log", "quorum", "node", "region", "copies", "old_store", "room"];
    MemberState = ["ready", "starting", "down"];
    AdviceReason = ["busy", "idle", "steady", "settling", "least"];
    StatusOtherSecret = ["next", "before"];
    FindingSeverity = ["warning", "critical"];
    RegionsFailover = ["automatic", "operator"];
    RegionPhase = ["serving", "fenced", "gathering", "catching_up", "open", "returning", "forgotten"];
    RegionCondition = ["unreachable", "no_lease", "unknown"];
    RegionCause = ["lost", "operator", "operator_force", "failback"];
    RegionWayBack = ["merge", "copy", "copying", "never"];
    DrainRemainderWhy = ["residency", "no_region", "not_acting"];
    ConflictKept = ["mine", "theirs", "both"];
    ConflictSideLife = ["live", "destroyed", "expired"];
    RouteWhy = ["country", "nearest", "default", "placeless", "chosen", "none"];
    TracedReplicaState = ["live", "destroyed", "expired", "unknown", "silent"];
    UserGrants = ["read", "write"];
    SetUserGrants = ["read", "write", "none"];
    AuditLineOutcome = ["begun", "done", "refused", "failed"];
    MigrationMode = ["old_only", "dual_write_partial", "dual_write", "new_first", "new_only"];
}

schema!(struct UnixMs = {"type": "integer", "format": "unix-ms"});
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
schema!(struct FieldSize as "FieldSize" = {
    "description": "Field name and size in bytes.",
    "type": "array",
    "prefixItems": [{"type": "string"}, {"type": "integer"}],
    "minItems": 2,
    "maxItems": 2,
});
schema!(struct Store as "Store" = {
    "description": "Settings of the other store: the flags of `sojourn migrate start`, with `_` for `-`. They contain no secrets.",
    "type": "object",
    "required": ["url"],
    "properties": {
        "url": {"type": "string", "description": "Its address, without a password."},
        "prefix": {"type": "string", "description": "Key prefix before the session id; `sess:` for Redis by default."},
    },
    "additionalProperties": {"type": "string"},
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
    "description": "Namespace settings. All values are strings: durations such as `30m` or `14d`, sizes such as `100KiB`. Defaults: docs/namespaces.md.",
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
