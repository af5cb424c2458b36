//! What each operation has to do with the contents of sessions.
//!
//! Contents are the values of strings and of hashes, and the elements of lists. Ids, names of fields, members of sets with their
//! scores, users and labels are not hidden, because the region finds sessions by them or computes with them.

use sojourn_core::{Fields, Key, Kind, Op, View, command::MoveStep, stored_form::is_stored};

/// What the edge has to do with an operation.
pub(super) enum Contents<'a> {
    /// Nothing: it neither brings contents nor looks at any. It may answer some, as `GETDEL` does.
    None,
    /// It stores these: the value of a string, or elements of a list.
    Values(&'a mut [Box<[u8]>]),
    /// It stores these fields of a session of this kind.
    Fields(Kind, &'a mut Fields),
    /// It makes new contents of those that are there, compares them, or takes them to another id.
    Computed,
    /// It has steps.
    Steps(&'a mut [(Key, Op)]),
}

/// Whether the values of such a session's fields are contents.
pub(super) fn has_contents(kind: Kind) -> bool {
    match kind {
        Kind::String | Kind::Hash | Kind::List => true,
        Kind::Set | Kind::SortedSet => false,
    }
}

/// Whether an operation computes with contents, or one of its steps does.
pub(super) fn is_computed(op: &mut Op) -> bool {
    match contents_of(op) {
        Contents::Computed => true,
        Contents::Steps(steps) => steps.iter_mut().any(|(_, op)| is_computed(op)),
        Contents::None | Contents::Values(_) | Contents::Fields(..) => false,
    }
}

/// Whether an operation, or one of its steps, adds a value that looks like a stored one to what is there. Only the edge can do that,
/// also where values are stored as clients send them.
pub(super) fn adds_stored(op: &Op) -> bool {
    match op {
        Op::Append { value } | Op::SetRange { value, .. } | Op::ListInsert { element: value, .. } => is_stored(value),
        Op::Exec { steps, .. } => steps.iter().any(|(_, op)| adds_stored(op)),
        _other => false,
    }
}

/// An operation that stores contents needs a line here, which says where it has them.
pub(super) fn contents_of(op: &mut Op) -> Contents<'_> {
    match op {
        Op::Set { value, .. } | Op::ListSet { element: value, .. } => Contents::Values(std::slice::from_mut(value)),
        Op::ListPush { elements, .. } => Contents::Values(elements),
        Op::Create { kind, fields, .. } | Op::Restore { kind, fields, .. } => Contents::Fields(*kind, fields),
        Op::Put { fields, .. } | Op::Patch { set: fields, .. } | Op::HashSet { fields, .. } => {
            Contents::Fields(Kind::Hash, fields)
        }
        Op::CopyIn { view, .. } | Op::Move { step: MoveStep::Arrive { view, .. } } => {
            let View { kind, fields, .. } = &mut **view;
            Contents::Fields(*kind, fields)
        }
        Op::Exec { steps, .. } => Contents::Steps(steps),
        op if op.computes() => Contents::Computed,
        op => {
            assert!(!op.stores_contents(), "the edge does not know where the contents of {} are", op.kind());
            Contents::None
        }
    }
}
