//! How an operation is audited. The log records changes, and reads of session contents, session ids or password hashes.

use super::Operation;
use axum::http::Method;

/// The audit action of an operation, if it has one.
#[derive(Clone, Copy)]
pub struct Auditing(pub Option<Action>);

#[derive(Clone, Copy)]
pub struct Action {
    /// Its name in the log.
    pub name: &'static str,
    pub kind: Kind,
    /// Whether consecutive requests share one line.
    pub is_paged: bool,
}

/// When an action is recorded.
#[derive(Clone, Copy)]
pub enum Kind {
    /// Before it runs, and again when it has ended.
    Write,
    /// Before the response is sent, if one of these request fields is true; always if none is named.
    Read(&'static [&'static str]),
}

pub const UNAUDITED: Auditing = Auditing(None);

pub const fn writes(name: &'static str) -> Auditing {
    Auditing(Some(Action { name, kind: Kind::Write, is_paged: false }))
}

pub const fn reads(name: &'static str) -> Auditing {
    reads_if(name, &[])
}

pub const fn reads_if(name: &'static str, fields: &'static [&'static str]) -> Auditing {
    Auditing(Some(Action { name, kind: Kind::Read(fields), is_paged: false }))
}

impl Auditing {
    pub const fn paged(self) -> Self {
        Self(Some(Action { is_paged: true, ..self.0.expect("only an audited operation can be paged") }))
    }
}

impl Operation {
    /// What to record for a request to this operation's path. An attempted change with an unsupported method is recorded too.
    pub(crate) fn action_for(&self, method: &Method) -> Option<Action> {
        if method == self.method {
            return self.audit.0;
        }
        let is_query = self.method == Method::POST && self.audit.0.is_none();
        let is_read = is_query || [Method::GET, Method::HEAD, Method::OPTIONS].contains(method);
        writes("other").0.filter(|_| !is_read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{operation::VIEWER, operations::ALL};

    #[test]
    fn privileged_operations_are_audited_unless_they_only_read() {
        let privileged = ALL.iter().filter(|it| it.role > VIEWER && it.method != Method::GET);
        let unaudited: Vec<_> = privileged.filter(|it| it.audit.0.is_none()).map(|it| it.path).collect();
        assert_eq!(unaudited, ["/v1/sessions/erasure", "/v1/revocations/list"]);
        assert!(ALL.iter().all(|it| it.role.is_some() || it.audit.0.is_none()), "auditing needs a caller");
    }
}
