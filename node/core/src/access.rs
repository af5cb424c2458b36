//! Users: who may use a world, and for what. They are part of the agreed state of a region, and of the world's where
//! there are several regions.
//!
//! A role says what a user may see and do of the cluster itself; grants say which namespaces' sessions the user may read
//! or write. The two are independent: an operator who may end sessions needs no access to their contents.

#[cfg(test)]
mod tests;

use crate::{Stamp, policy::Namespace};
use std::collections::BTreeMap;

/// The most users of a world. All of them are in the agreed state, which every node holds in memory.
pub const USERS_MAX: usize = 10_000;

/// The most passwords that a user has at a time: the one in use, and the next one while it is rolled out.
pub const PASSWORDS_MAX: usize = 2;

/// The most tokens that a user has at a time.
pub const TOKENS_MAX: usize = 32;

/// What a user may see and do of the cluster. Each role includes the ones before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Only the sessions of the namespaces that are granted.
    #[default]
    Application,
    /// See the state of the cluster and its figures, but no contents of sessions.
    Viewer,
    /// End sessions, move load, fail regions over, change namespaces.
    Operator,
    /// Manage users, read and restore everything.
    Admin,
}

impl Role {
    /// All roles with their names.
    pub const ALL: [(Self, &str); 4] = [
        (Self::Application, "application"),
        (Self::Viewer, "viewer"),
        (Self::Operator, "operator"),
        (Self::Admin, "admin"),
    ];

    /// Its name.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(role, _)| *role == self).map_or("", |(_, name)| name)
    }

    /// The role called `name`.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known)| *known == name).map(|(role, _)| *role)
    }
}

/// What a user may do with the sessions of a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Right {
    /// Read them.
    Read,
    /// Read, write and destroy them.
    Write,
}

/// A secret for machines, with an end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The hash of the secret.
    pub hash: String,
    /// When it stops working, in ms since the Unix epoch.
    pub ends_at: Stamp,
}

/// The most connections that a user has to one node at a time; 0 for no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionsMax(pub u32);

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct User {
    /// What the user may do with the cluster.
    pub role: Role,
    /// What the user may do with sessions, by the name of the namespace; [`ALL_NAMESPACES`] stands for all.
    pub grants: BTreeMap<String, Right>,
    /// The hashes of the passwords, the newest first.
    pub passwords: Vec<String>,
    /// Tokens, by name.
    pub tokens: BTreeMap<String, Token>,
    /// The most requests a second that one node answers to the user; 0 for no limit.
    pub requests_per_s_max: u32,
    /// How many connections the user may have.
    pub connections_max: ConnectionsMax,
    /// Raised with each change.
    pub version: u64,
}

/// The grant for all namespaces, also those that are created later.
pub const ALL_NAMESPACES: &str = "*";

/// Users, by name.
pub type Users = BTreeMap<String, User>;

/// Why a change of users was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UserRefusal {
    /// Not a valid name.
    #[error("{0:?} is not a valid user name: use 1 to 64 letters, digits or any of `_ - . @`; `default` is reserved")]
    BadName(String),
    /// No such user.
    #[error("no user {0}; `sojourn user list` shows them")]
    Unknown(String),
    /// The user exists, or was changed in the meantime.
    #[error("the user {0} exists or was modified concurrently: check with `sojourn user list`")]
    Changed(String),
    /// There are too many.
    #[error(
        "a cluster can have at most {USERS_MAX} users, each with at most {PASSWORDS_MAX} passwords and {TOKENS_MAX} \
         tokens"
    )]
    TooMany,
}

/// Whether this is a valid name. `default` is what Redis clients send that have no user, so nobody can be called that.
pub fn is_user_name(name: &str) -> bool {
    let letters = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.@".contains(&byte));
    (1..=64).contains(&name.len()) && letters && name != "default"
}

/// Adds or replaces a user. `over` is the version that is replaced, 0 for a new user.
///
/// # Errors
/// The name is not valid, or the user is another one than the caller has seen.
pub fn put_user(users: &mut Users, name: String, over: u64, user: User) -> Result<(), UserRefusal> {
    if !is_user_name(&name) {
        return Err(UserRefusal::BadName(name));
    }
    let now = users.get(&name).map_or(0, |user| user.version);
    if now != over {
        return Err(if now == 0 { UserRefusal::Unknown(name) } else { UserRefusal::Changed(name) });
    }
    let too_many = users.len() >= USERS_MAX && over == 0;
    if too_many || user.passwords.len() > PASSWORDS_MAX || user.tokens.len() > TOKENS_MAX {
        return Err(UserRefusal::TooMany);
    }
    users.insert(name, User { version: over + 1, ..user });
    Ok(())
}

/// Removes a user.
///
/// # Errors
/// There is none of that name.
pub fn drop_user(users: &mut Users, name: &str) -> Result<(), UserRefusal> {
    users.remove(name).map(|_| ()).ok_or_else(|| UserRefusal::Unknown(name.to_owned()))
}

impl User {
    /// What the user may do with the sessions of a namespace; `None` for nothing.
    pub fn right(&self, namespace: &str) -> Option<Right> {
        let granted = |name: &str| self.grants.get(name).copied();
        granted(namespace).max(granted(ALL_NAMESPACES))
    }

    /// The namespaces that the user may use, of `all`. The first one is where a connection starts: the one that is called
    /// like the user, or else the first by number, which is the default namespace if it is among them.
    pub fn namespaces<'a>(&self, name: &str, all: impl IntoIterator<Item = &'a Namespace>) -> Vec<&'a Namespace> {
        let mut open: Vec<_> = all.into_iter().filter(|namespace| self.right(&namespace.name).is_some()).collect();
        open.sort_by_key(|namespace| (namespace.name != name, namespace.id));
        open
    }
}
