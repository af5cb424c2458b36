//! What each operation has to do with the contents of sessions.
//!
//! Contents are the values of strings and of hashes, and the elements of lists. Ids, names of fields, members of sets with their
//! scores, users and labels are not hidden, because the region finds sessions by them or computes with them.

use sojourn_core::{Kind, Op, command::Contents, stored_form::is_stored};

/// Whether the values of such a session's fields are contents.
pub(super) fn has_contents(kind: Kind) -> bool {
    match kind {
        Kind::String | Kind::Hash | Kind::List => true,
        Kind::Set | Kind::SortedSet => false,
    }
}

/// Whether an operation computes with contents, or one of its steps does.
pub(super) fn is_computed(op: &mut Op) -> bool {
    match op.contents() {
        Contents::Computed => true,
        Contents::Steps(steps) => steps.iter_mut().any(|(_, op)| is_computed(op)),
        Contents::None | Contents::Values(_) | Contents::Fields(..) => false,
    }
}

/// Whether an operation can be logged as it is in a namespace that encodes nothing: it does not compute with contents, and has no value
/// that would be mistaken for an encoded one.
pub(super) fn is_plain(op: &mut Op) -> bool {
    match op.contents() {
        Contents::None => true,
        Contents::Values(values) => !values.iter().any(|value| is_stored(value)),
        Contents::Fields(_, fields) => !fields.iter().any(|(_, value)| is_stored(value)),
        Contents::Steps(steps) => steps.iter_mut().all(|(_, op)| is_plain(op)),
        Contents::Computed => false,
    }
}

/// Whether an operation, or one of its steps, adds a value that looks like a stored one to what is there. Only this stage can do that,
/// also where values are stored as clients send them.
pub(super) fn adds_stored(op: &Op) -> bool {
    match op {
        Op::Append { value } | Op::SetRange { value, .. } | Op::ListInsert { element: value, .. } => is_stored(value),
        Op::Exec { steps, .. } => steps.iter().any(|(_, op)| adds_stored(op)),
        _other => false,
    }
}
