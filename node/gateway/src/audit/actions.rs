//! The names of what can be asked of the administration API.
//!
//! Recorded is what changes something, and what shows contents of sessions, their ids, or passwords' hashes. Mere status is not.

/// When an action is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Before it is carried out, and again when it has ended.
    Changes,
    /// Before the answer goes out, if one of these fields of the request is true; always if none is named.
    Shows(&'static [&'static str]),
}

/// Something that can be asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Action {
    method: &'static str,
    path: &'static str,
    /// Its name in the log.
    pub name: &'static str,
    /// When it is recorded.
    pub kind: Kind,
    /// Whether it takes many requests, one after the other, which share a line.
    pub is_paged: bool,
}

const fn changes(method: &'static str, path: &'static str, name: &'static str) -> Action {
    Action { method, path, name, kind: Kind::Changes, is_paged: false }
}

const fn pages(path: &'static str, name: &'static str, only_with: &'static [&'static str]) -> Action {
    Action { method: "POST", path, name, kind: Kind::Shows(only_with), is_paged: true }
}

/// Paths are those under `/v1`.
const ACTIONS: &[Action] = &[
    changes("POST", "/members", "node.add"),
    changes("POST", "/stop-intent", "node.stop_intent"),
    changes("POST", "/members/drain", "node.drain"),
    changes("POST", "/members/remove", "node.remove"),
    changes("POST", "/groups/transfer", "group.transfer"),
    changes("POST", "/regions/failover", "region.failover"),
    changes("POST", "/regions/failback", "region.failback"),
    changes("POST", "/regions/forget", "region.forget"),
    changes("POST", "/regions/areas", "region.areas"),
    changes("POST", "/regions/drain", "region.drain"),
    changes("POST", "/regions/policy", "region.policy"),
    changes("POST", "/migrations", "migration.begin"),
    // It changes nothing here, but has the nodes connect to wherever the caller says.
    changes("POST", "/migrations/check", "migration.check"),
    changes("DELETE", "/migrations/{name}", "migration.end"),
    changes("POST", "/migrations/{name}/advance", "migration.advance"),
    changes("POST", "/migrations/{name}/pause", "migration.pause"),
    changes("POST", "/migrations/{name}/rollback", "migration.rollback"),
    changes("POST", "/migrations/{name}/verify", "migration.verify"),
    changes("POST", "/rebalance", "rebalance.set"),
    changes("POST", "/slots/move", "slots.move"),
    changes("POST", "/slots/spread", "slots.spread"),
    changes("POST", "/slots/stop", "slots.stop"),
    changes("POST", "/sessions/ttl", "session.ttl"),
    changes("POST", "/sessions/move", "session.move"),
    changes("POST", "/sessions/destroy", "session.destroy"),
    Action { is_paged: true, ..changes("POST", "/sessions/prune", "session.prune") },
    changes("POST", "/sessions/revoke", "session.revoke"),
    Action { is_paged: true, ..changes("POST", "/sessions/import", "session.import") },
    changes("POST", "/sessions/revoke-others", "session.revoke-others"),
    changes("POST", "/users", "user.create"),
    changes("PATCH", "/users/{name}", "user.set"),
    changes("DELETE", "/users/{name}", "user.drop"),
    changes("POST", "/upgrade/finalize", "upgrade.finalize"),
    changes("POST", "/namespaces", "namespace.create"),
    changes("PATCH", "/namespaces/{name}", "namespace.set"),
    changes("DELETE", "/namespaces/{name}", "namespace.drop"),
    Action { is_paged: false, ..pages("/sessions/get", "session.get", &["values"]) },
    Action { is_paged: false, ..pages("/sessions/trace", "session.trace", &[]) },
    pages("/sessions/list", "session.list", &["show_ids"]),
    pages("/sessions/export", "session.export", &[]),
    pages("/regions/conflicts", "conflict.list", &["show_ids", "values"]),
    // The ids of the old store are shown as they are.
    pages("/migrations/{name}/unreadable", "migration.unreadable", &[]),
    Action { method: "GET", is_paged: false, ..pages("/backup", "backup.begin", &[]) },
];

/// Requests that look like changes and only show how things are, or would be.
const READING: &[&str] = &[
    "/login",
    "/logout",
    "/regions/drain/plan",
    "/regions/failover/plan",
    "/regions/route",
    "/rebalance/plan",
    "/slots/plan",
    "/slots/spread/plan",
    "/sessions/count",
    "/revocations/list",
];

/// What has no name yet is recorded all the same.
const OTHER: Action = changes("", "", "other");

impl Action {
    /// What a request asks for; `None` if that is not recorded. `path` is the one under `/v1`.
    pub fn of(method: &str, path: &str) -> Option<Self> {
        let known = ACTIONS.iter().find(|action| action.method == method && fits(action.path, path));
        let is_reading = ["GET", "HEAD", "OPTIONS"].contains(&method) || READING.contains(&path);
        known.copied().or((!is_reading).then_some(OTHER))
    }
}

/// Stands for a namespace in a path.
const NAME: &str = "{name}";

fn fits(pattern: &str, path: &str) -> bool {
    let (parts, names) = (pattern.split('/'), path.split('/'));
    parts.clone().count() == names.clone().count() && parts.zip(names).all(|(part, name)| part == NAME || part == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs,
        path::{Path, PathBuf},
    };

    /// Methods and paths of all routes in the sources of the administration API.
    fn routes() -> Vec<(&'static str, String)> {
        let mut folders = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("../admin/src/admin")];
        let mut routes = Vec::new();
        while let Some(folder) = folders.pop() {
            let entries: Vec<PathBuf> =
                fs::read_dir(folder).expect("a folder").map(|it| it.expect("one").path()).collect();
            for entry in entries {
                if entry.is_dir() {
                    folders.push(entry);
                    continue;
                }
                let source = fs::read_to_string(entry).expect("a source");
                for route in source.split(".route(").skip(1) {
                    let (path, rest) = route.trim_start().trim_start_matches('"').split_once('"').expect("a path");
                    let handlers = rest.split("\n}").next().expect("the rest");
                    let methods = ["GET", "POST", "PUT", "PATCH", "DELETE"].into_iter();
                    let methods = methods.filter(|method| handlers.contains(&format!("{}(", method.to_lowercase())));
                    routes.extend(methods.map(|method| (method, path.to_owned())));
                }
            }
        }
        routes
    }

    #[test]
    fn every_change_has_a_name_and_every_name_a_route() {
        let routes = routes();
        assert!(routes.len() > 40, "{routes:?}");
        for (method, path) in &routes {
            assert_ne!(
                Action::of(method, path),
                Some(OTHER),
                "give {method} {path} a name in ACTIONS, or list it in READING if it changes nothing"
            );
        }
        let is_route = |method: &str, path: &str| routes.iter().any(|route| *route == (method, path.to_owned()));
        assert!(ACTIONS.iter().all(|action| is_route(action.method, action.path)), "{routes:?}");
        assert!(READING.iter().all(|path| is_route("POST", path)), "{routes:?}");
    }

    #[test]
    fn paths_are_understood() {
        let name = |method, path| Action::of(method, path).map(|action| action.name);
        assert_eq!(name("POST", "/migrations/check"), Some("migration.check"));
        assert_eq!(name("DELETE", "/migrations/check"), Some("migration.end"));
        assert_eq!(name("GET", "/namespaces/shop"), None);
        assert_eq!(name("POST", "/sessions/count"), None);
        assert_eq!(name("PUT", "/sessions/count/of/something"), Some("other"));
        assert_eq!(name("PATCH", "/namespaces/shop"), Some("namespace.set"));
    }
}
