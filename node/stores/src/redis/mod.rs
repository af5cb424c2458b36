//! Sessions in Redis and what speaks its protocol: Valkey, clusters, servers behind Sentinel, and another Sojourn.
//!
//! connect-redis keeps text, Django, PHP, Rails and Flask keep bytes, Spring Session keeps hashes. All of them pass
//! unchanged, unless the setting `codec` says how a library encodes JSON. So do the lists and sets that some have beside them.

pub mod address;
mod check;
mod connect;
mod failure;
mod link;
mod records;
mod scan;

use crate::{
    Found, Health, ScanPage, SessionStore, StoreError, StoreSettings, StoredSession,
    codec::{self, Form},
    settings::{OF_SECRETS, OF_SERVERS},
};
use async_trait::async_trait;
use connect::Server;
use link::Link;
use records::Stored;
use redis::RedisResult;
use sojourn_core::{Kind, Stamp};
use std::{
    borrow::Cow,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Opens a store in Redis.
///
/// # Errors
/// The settings are not understood.
pub fn open(settings: &StoreSettings) -> Result<Arc<dyn SessionStore>, StoreError> {
    let of_sentinel: &[&str] = if settings.scheme().ends_with("+sentinel") {
        &["sentinel_user", "sentinel_password_file", "sentinel_password_env"]
    } else {
        &[]
    };
    settings.accept_only(&[OF_SERVERS, OF_SECRETS, of_sentinel, &["prefix", "codec"]])?;
    let link = Link::new(settings)?;
    // An empty prefix is one, too. Ids of another Sojourn are those of its applications, with whatever prefix they have.
    let prefix =
        settings.values().get("prefix").map_or(if link.address.sojourn { "" } else { "sess:" }, String::as_str);
    Ok(Arc::new(RedisStore {
        prefix: prefix.as_bytes().into(),
        form: Form::of(settings)?,
        secret: settings.secret()?,
        hashes: AtomicBool::new(false),
        settings: settings.clone(),
        link,
    }))
}

struct RedisStore {
    link: Link,
    settings: StoreSettings,
    prefix: Box<[u8]>,
    /// How JSON is written; `None` if nothing is to be decoded.
    form: Option<Form>,
    secret: Option<String>,
    /// Whether the sessions seem to be hashes and not strings, which decides what is tried first.
    hashes: AtomicBool,
}

impl RedisStore {
    fn key(&self, id: &[u8]) -> Vec<u8> {
        [&*self.prefix, id].concat()
    }

    /// Reads keys of any kind that can move, as strings or as hashes first, whatever the last ones were.
    async fn read(&self, server: Server, keys: &[Vec<u8>]) -> RedisResult<Vec<(Kind, Stored)>> {
        let (usual, other) = match self.hashes.load(Ordering::Relaxed) {
            true => (Kind::Hash, Kind::String),
            false => (Kind::String, Kind::Hash),
        };
        let mut found: Vec<_> = keys.iter().map(|_| (usual, Stored::OtherKind)).collect();
        for kind in [usual, other, Kind::List, Kind::Set, Kind::SortedSet] {
            let left: Vec<usize> = (0..found.len()).filter(|at| matches!(found[*at].1, Stored::OtherKind)).collect();
            if left.is_empty() {
                break;
            }
            let keys: Vec<_> = left.iter().map(|at| &keys[*at]).collect();
            for (at, stored) in left.into_iter().zip(records::read(&server, &keys, kind).await?) {
                found[at] = (kind, stored);
            }
        }
        if found.iter().all(|(kind, _)| *kind == other) {
            self.hashes.store(other == Kind::Hash, Ordering::Relaxed);
        }
        Ok(found)
    }

    fn found(&self, (kind, stored): (Kind, Stored)) -> Found {
        match stored {
            Stored::Nothing => Found::Nothing,
            Stored::OtherKind => Found::Unreadable(
                "the key holds a stream or a module type, or a list or set that this user has no permission to read"
                    .to_owned(),
            ),
            Stored::Contents(fields, deadline) if kind == Kind::String && self.form.is_some() => {
                let opened = codec::open(fields.get(b"").unwrap_or_default(), self.secret.as_deref());
                Found::Session(StoredSession::value(&*opened.text, deadline))
            }
            Stored::Contents(fields, deadline) => Found::Session(StoredSession { kind, fields, deadline }),
        }
    }
}

#[async_trait]
impl SessionStore for RedisStore {
    async fn get(&self, ids: &[Box<[u8]>]) -> Result<Vec<Found>, StoreError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let keys: Vec<_> = ids.iter().map(|id| self.key(id)).collect();
        let stored = self.link.call(|server| self.read(server, &keys)).await?;
        Ok(stored.into_iter().map(|stored| self.found(stored)).collect())
    }

    async fn set(&self, id: &[u8], session: &StoredSession) -> Result<(), StoreError> {
        let (key, fields, deadline) = (self.key(id), &session.fields, session.deadline);
        match session.kind {
            Kind::String => {
                let value = session.as_value().unwrap_or_default();
                let text = self
                    .form
                    .as_ref()
                    .map_or(Cow::Borrowed(value), |form| codec::seal(value, form, self.secret.as_deref()));
                self.link.call(|server| records::write_string(server, &key, &text, deadline)).await
            }
            _ if fields.is_empty() => {
                Err(StoreError::Unfit("Redis cannot store an empty hash, list or set".to_owned()))
            }
            Kind::Hash | Kind::List | Kind::Set | Kind::SortedSet => {
                self.link.call(|server| records::write_members(server, &key, session)).await
            }
        }
    }

    async fn touch(&self, id: &[u8], deadline: Option<Stamp>) -> Result<bool, StoreError> {
        let key = self.key(id);
        self.link.call(|server| records::touch(server, &key, deadline)).await
    }

    async fn destroy(&self, ids: &[Box<[u8]>]) -> Result<(), StoreError> {
        if ids.is_empty() {
            return Ok(());
        }
        let keys: Vec<_> = ids.iter().map(|id| self.key(id)).collect();
        let delete = &redis::cmd("DEL").arg(keys).take();
        self.link.call(|mut server| async move { server.ask::<()>(delete).await }).await
    }

    async fn scan(&self, from: Option<&str>, count: usize) -> Result<ScanPage, StoreError> {
        let (keys, next) = self.link.call(|server| scan::scan(server, &self.prefix, from, count)).await?;
        let ids = keys.iter().filter_map(|key| key.strip_prefix(&*self.prefix)).map(Into::into).collect();
        Ok(ScanPage { ids, next })
    }

    async fn count(&self) -> Result<u64, StoreError> {
        self.link.call(|server| scan::count(server, &self.prefix)).await
    }

    async fn run_id(&self) -> Result<Option<String>, StoreError> {
        self.link.call(check::run_id).await
    }

    async fn server_id(&self) -> Result<Option<String>, StoreError> {
        self.link.call(check::server_id).await
    }

    async fn check(&self) -> Result<Health, StoreError> {
        let link = Link::new(&self.settings)?;
        let findings = link.call(|server| check::check(server, &self.prefix, &link.address.topology)).await;
        // Servers say nothing, or hang up, if one side speaks TLS and the other does not.
        let (health, missing_rights) = findings.map_err(|error| match error {
            StoreError::Away(reason) => {
                StoreError::Away(format!("{reason}; check the scheme: rediss:// uses TLS and redis:// does not"))
            }
            error => error,
        })?;
        if missing_rights.is_empty() {
            return Ok(health);
        }
        let (user, rights) = (link.address.user.as_deref().unwrap_or("default"), missing_rights.join(" "));
        Err(StoreError::Layout(format!(
            "the Redis user lacks permissions: grant them with ACL SETUSER {user} {rights}"
        )))
    }
}
