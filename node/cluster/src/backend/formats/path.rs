//! Follows a path through a value of any format.

use super::Found;
use sojourn_core::policy::FieldsFormat;
use std::borrow::Cow;

/// A place in a value. A method that returns `None` has met something that it cannot read.
pub(super) trait Node<'a>: Copy {
    /// The member of a map, object or list with this name or index, if there is one.
    fn member(self, name: &str) -> Option<Option<Self>>;

    /// Its contents, if it is a string.
    fn text(self) -> Option<Cow<'a, [u8]>>;

    /// What a path that ends here finds.
    fn found(self) -> Option<Found>;
}

/// Each way to take a first name from a path, shortest first, with the rest. Names may contain dots.
pub(super) fn first_names(path: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    path.match_indices('.').map(|(at, _)| (&path[..at], Some(&path[at + 1..]))).chain([(path, None)])
}

/// Every call takes a name from the path, so the setting bounds the depth, whatever the value is.
pub(super) fn follow<'a>(node: impl Node<'a>, format: FieldsFormat, path: &str) -> Option<Found> {
    for (name, rest) in first_names(path) {
        let Some(member) = node.member(name)? else { continue };
        let found = match (rest, rest.and_then(|_| member.text())) {
            (None, _) => member.found()?,
            (Some(rest), Some(nested)) => super::find(format, &nested, rest).unwrap_or(Found::Nothing),
            (Some(rest), None) => follow(member, format, rest)?,
        };
        if found != Found::Nothing {
            return Some(found);
        }
    }
    Some(Found::Nothing)
}
