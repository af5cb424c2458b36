//! Literal JSON schemas for fields of API types, which select one with `schemars(with = "...")`. Only the test that generates
//! `docs/openapi.json` enables the feature `schema`.

/// Gives a type a literal schema. It is inlined unless it has a name.
#[macro_export]
macro_rules! schema {
    (struct $type:ident $($rest:tt)*) => {
        #[derive(Default)]
        pub struct $type;
        $crate::schema!($type $($rest)*);
    };
    ($type:ident $(as $name:literal)? = $json:tt) => {
        impl schemars::JsonSchema for $type {
            fn inline_schema() -> bool {
                Self::schema_name().is_empty()
            }

            fn schema_name() -> std::borrow::Cow<'static, str> {
                concat!($($name)?).into()
            }

            fn schema_id() -> std::borrow::Cow<'static, str> {
                std::any::type_name::<Self>().into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!($json)
            }
        }
    };
}

/// Declares schemas for strings that have a fixed set of values.
#[macro_export]
macro_rules! string_enums {
    ($($type:ident = $values:tt;)*) => { $($crate::schema!(struct $type = {"type": "string", "enum": $values});)* };
}

string_enums! {
    FailedRequestsCause = ["leader", "region", "disk", "old_store", "other"];
    SlowOperationProtocol = ["redis", "grpc", "http"];
    WaitReason = ["disk", "leader", "turn", "log", "quorum", "node", "region", "copies", "old_store", "room"];
    FindingSeverity = ["warning", "critical"];
    AuditLineOutcome = ["begun", "done", "refused", "failed"];
    MigrationMode = ["old_only", "dual_write_partial", "dual_write", "new_first", "new_only"];
}

schema!(struct UnixMs = {"type": "integer", "format": "unix-ms"});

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
