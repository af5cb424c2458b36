//! Which errors leave a write in doubt. Any other error is a refusal, and the oracles require that it has changed nothing.

use sojourn_cluster::backend::Unavailable;

/// Whether a write may be applied although a Redis client got this error reply.
pub fn reply_leaves_doubt(error: &str) -> bool {
    error.contains("(outcome unknown)") || error.contains("durable in its own region")
}

/// Whether a reply that the `redis` crate has parsed is an error that leaves no doubt.
pub fn is_refusal(reply: &redis::Value) -> bool {
    matches!(reply, redis::Value::ServerError(error) if !reply_leaves_doubt(error.details().unwrap_or_default()))
}

/// Whether a write with a request id may be applied although it failed.
pub fn leaves_doubt(error: &Unavailable) -> bool {
    match error {
        Unavailable::WriteFailed { may_be_applied, .. } => *may_be_applied,
        Unavailable::DiskFull | Unavailable::Overloaded { .. } | Unavailable::InUse { .. } => false,
        Unavailable::Loading | Unavailable::Refused(_) => false,
        Unavailable::NoLeader { .. } | Unavailable::HomeAway { .. } | Unavailable::NotActing { .. } => true,
        Unavailable::NotCopied { .. } | Unavailable::Undecided(_) | Unavailable::OldStore { .. } => true,
    }
}
