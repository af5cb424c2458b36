//! Namespaces and their policies. They are part of the region's replicated state and read by gateways.

use crate::{
    command::{MintedIds, Rules},
    ids::{NamespaceId, Stamp},
    logins::{EndCause, Eviction, LoginRules},
    migration::Moving,
    session_keys::SessionKeys,
};
use std::collections::BTreeMap;

/// What happens to writes to an id whose session was destroyed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AfterDestroy {
    /// As Redis does: a `SET` creates a new session.
    #[default]
    Create,
    /// Refused as long as the tombstone exists.
    Refuse,
    /// If the session had a user, a `SET` may only create an anonymous one.
    Anonymous,
}

/// How the values of strings are interpreted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldsFormat {
    /// Opaque bytes.
    #[default]
    Opaque,
    /// JSON objects: user, labels and redacted fields are found by their paths.
    Json,
    /// The same, and user and labels are also found in pickle, PHP's formats, MessagePack and the fields of hashes.
    Auto,
}

impl FieldsFormat {
    /// Whether values that are JSON are parsed.
    pub fn reads_json(self) -> bool {
        self != Self::Opaque
    }
}

/// Limits on logins; 0 for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginLimits {
    /// The lifetime of sessions with client-supplied ids, counted from their creation.
    pub lifetime_ms: u64,
    /// How many sessions a user may have.
    pub sessions_per_user: u64,
    /// Which one a login beyond that ends.
    pub eviction: Eviction,
}

/// The values at the user's path that mean a visitor who has not logged in, such as `0`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GuestIds {
    /// As text, so `0` stands for the integer and for the string.
    pub ids: Vec<String>,
}

impl GuestIds {
    /// Whether `user` is one of them.
    pub fn contains(&self, user: &[u8]) -> bool {
        self.ids.iter().any(|id| id.as_bytes() == user)
    }
}

/// Where sessions may be read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    /// On any replica that is fresh enough for the caller.
    #[default]
    Anywhere,
    /// Only in their home region.
    Home,
}

/// Who has to log a logout before it is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogoutAck {
    /// A region that could take over, unless the consistency is [`Consistency::Bounded`].
    #[default]
    Geo,
    /// Only the session's primary.
    Local,
    /// As [`Self::Geo`], but not for the deletion of a session without a user: see [`Policy::confirms_only_users`].
    Users,
}

/// How a namespace behaves across regions: see `docs/reference/consistency.md`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// Each key is linearizable across all regions: see [`crate::key_leases`].
    Strong,
    /// Reads of other regions' sessions may be a second old. An unknown key is looked up each time.
    #[default]
    Bounded,
    /// The same, and a miss may be a second old too.
    Local,
}

/// What happens when two requests save one session at the same time, each as it has read it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConcurrentSaves {
    /// As in Redis: the later one replaces the earlier.
    #[default]
    LastWins,
    /// Each changes only the fields that its client has changed.
    Merge,
}

/// Where the sessions of a namespace are held: see [`crate::residency`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stay {
    /// In every region.
    #[default]
    Anywhere,
    /// Only in the area of their home region.
    Area,
}

/// What becomes of a request for a session that stays in another area.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Abroad {
    /// It is passed on.
    #[default]
    Forward,
    /// It is refused, with the region to ask.
    Refuse,
}

/// In which form the values of sessions leave the gateway that takes them: see `pipeline::encode` in the cluster crate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Envelope {
    /// Whether large values are compressed.
    pub compress: bool,
    /// Whether values are encrypted.
    pub seal: bool,
    /// The name of the key that encrypts, which every node has. The region chooses it.
    pub key: String,
    /// Whether there may be values in another form than clients have sent. That stays so once it was asked for, because
    /// values that are there are stored anew only by and by.
    pub is_used: bool,
}

impl Envelope {
    /// Whether values are stored in another form from now on.
    pub fn is_on(&self) -> bool {
        self.compress || self.seal
    }

    /// The same with compression on or off.
    #[must_use]
    pub fn compressing(self, compress: bool) -> Self {
        Self { compress, is_used: self.is_used || compress, ..self }
    }

    /// The same with encryption on or off.
    #[must_use]
    pub fn sealing(self, seal: bool) -> Self {
        Self { seal, is_used: self.is_used || seal, ..self }
    }
}

/// One namespace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Namespace {
    /// Its number, which is never reused.
    pub id: NamespaceId,
    /// Its name, as in `AUTH name password`.
    pub name: String,
    /// Its settings.
    pub policy: Policy,
}

/// The number of the default namespace, which exists from the start.
pub const DEFAULT_NAMESPACE: NamespaceId = NamespaceId(0);

/// The name of the default namespace.
pub const DEFAULT_NAMESPACE_NAME: &str = "default";

/// The default namespace with its initial settings.
pub(crate) fn default_namespace() -> Namespace {
    let policy = Policy { database: Some(0), ..Policy::default() };
    Namespace { id: DEFAULT_NAMESPACE, name: DEFAULT_NAMESPACE_NAME.to_owned(), policy }
}

/// Whether this is a valid namespace name: 1 to 64 of `a-z A-Z 0-9 _ -`.
pub fn is_namespace_name(name: &str) -> bool {
    let letters = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'-');
    (1..=64).contains(&name.len()) && letters
}

/// A namespace's policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The idle timeout of sessions created without one; 0 for none.
    pub idle_timeout_ms: u64,
    /// The longest idle timeout that a client may set; 0 for no limit.
    pub idle_timeout_ms_max: u64,
    /// The absolute lifetime of sessions with minted ids, counted from their beginning: a login does not extend it.
    pub absolute_ms: u64,
    /// The absolute lifetime of sessions with foreign ids, counted from the last write.
    pub foreign_absolute_ms: u64,
    /// A touch is logged only if it is later than the logged deadline by more than this; 0 to log every touch,
    /// `u64::MAX` to log none; `None` for a tenth of the session's idle timeout, at most a minute.
    pub touch_interval_ms: Option<u64>,
    /// Whether ids that Sojourn did not mint are accepted.
    pub foreign_ids: bool,
    /// What a `SET` to a destroyed id does.
    pub after_destroy: AfterDestroy,
    /// Sessions above this size cause a warning.
    pub size_warn_bytes: u64,
    /// Sessions above this size are reported as errors, but stored.
    pub size_error_bytes: u64,
    /// Sessions above this size are refused.
    pub size_bytes_max: u64,
    /// The maximum number of live sessions; no more are created above it. 0 for no limit.
    pub sessions_max: u64,
    /// The maximum size of the fields of all live sessions, in bytes; no sessions are created above it. 0 for no
    /// limit.
    pub bytes_max: u64,
    /// The derived key of the password that `AUTH` needs; empty for no password, and then only clients on the
    /// loopback are accepted.
    pub password_hash: String,
    /// The database number for `SELECT`.
    pub database: Option<u32>,
    /// How the values of strings are interpreted.
    pub fields: FieldsFormat,
    /// The path to the user in a JSON value, such as `passport.user`.
    pub user_path: String,
    /// Labels with their paths in a JSON value.
    pub label_paths: BTreeMap<String, String>,
    /// Fields (JSON paths where `fields` is JSON) that are never stored.
    pub redact: Vec<String>,
    /// The number of other regions that must have a write before it is acknowledged (`ack = "geo"`); 0 for none.
    pub ack_regions: u16,
    /// Where sessions may be read.
    pub reads: Reads,
    /// How long a read waits for a replica that lacks what the caller has already seen, before it asks the home
    /// region.
    pub wait_fresh_ms: u64,
    /// Whether sessions move to another home region when they are mostly used from there: see [`crate::follow_user`].
    pub travel: bool,
    /// Whether its sessions move here from another store, or back: see [`crate::migration`].
    pub moving: Moving,
    /// In which form values are stored.
    pub envelope: Envelope,
    /// What becomes of saves that cross.
    pub concurrent_saves: ConcurrentSaves,
    /// Where sessions are held.
    pub stay: Stay,
    /// What becomes of requests from other areas, if sessions stay.
    pub abroad: Abroad,
    /// What reads and new keys can rely on across regions.
    pub consistency: Consistency,
    /// Whether logouts wait for another region.
    pub logout_ack: LogoutAck,
    /// Former values of `touch_interval_ms`, each with the time until which leaders may have used it. Not a setting.
    pub former_touch_intervals: Vec<(Stamp, Option<u64>)>,
    /// How long logins last, and how many a user may have.
    pub login_limits: LoginLimits,
    /// The values at `user_path` that name no user.
    pub guest_ids: GuestIds,
    /// Which keys are sessions: see [`Policy::is_session`].
    pub session_keys: SessionKeys,
}

const MINUTE_MS: u64 = 60_000;
const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
const KIB: u64 = 1024;

/// How long a changed policy may take to reach all leaders.
const PROPAGATION_MS: u64 = 10_000;

/// See [`Policy::wait_fresh_ms`].
const WAIT_FRESH_MS: u64 = 50;

/// The minimum time that tombstones are kept, so that a retry of a slow request still finds out what happened.
pub const TOMBSTONE_MS_MIN: u64 = 5 * MINUTE_MS;

impl Default for Policy {
    fn default() -> Self {
        Self {
            idle_timeout_ms: 0,
            idle_timeout_ms_max: 0,
            absolute_ms: 30 * DAY_MS,
            foreign_absolute_ms: 400 * DAY_MS,
            touch_interval_ms: None,
            foreign_ids: true,
            after_destroy: AfterDestroy::Create,
            size_warn_bytes: 50 * KIB,
            size_error_bytes: 100 * KIB,
            size_bytes_max: KIB * KIB,
            sessions_max: 0,
            bytes_max: 0,
            password_hash: String::new(),
            database: None,
            fields: FieldsFormat::Opaque,
            user_path: String::new(),
            label_paths: BTreeMap::new(),
            redact: Vec::new(),
            ack_regions: 0,
            reads: Reads::Anywhere,
            wait_fresh_ms: WAIT_FRESH_MS,
            travel: false,
            moving: Moving::default(),
            envelope: Envelope::default(),
            concurrent_saves: ConcurrentSaves::default(),
            stay: Stay::default(),
            abroad: Abroad::default(),
            consistency: Consistency::default(),
            logout_ack: LogoutAck::default(),
            former_touch_intervals: Vec::new(),
            login_limits: LoginLimits::default(),
            guest_ids: GuestIds::default(),
            session_keys: SessionKeys::default(),
        }
    }
}

impl Policy {
    /// The rules for a command, whatever sessions it names: those with minted ids go by [`Rules::of`].
    ///
    /// With `minted`, the rules for a command whose own id was minted for it. They apply to its other sessions as well.
    pub fn rules(&self, minted: bool) -> Rules {
        let refuse = minted || self.after_destroy == AfterDestroy::Refuse;
        let absolute_ms = if minted { self.absolute_ms } else { self.foreign_absolute_ms };
        Rules {
            idle_timeout_ms: self.idle_timeout_ms,
            idle_timeout_ms_max: self.idle_timeout_ms_max,
            absolute_ms,
            absolute_moves: !minted,
            size_bytes_max: self.size_bytes_max,
            refuse_after_destroy: refuse,
            tombstone_ms: if refuse { absolute_ms } else { TOMBSTONE_MS_MIN },
            minted_ids: if minted { MintedIds::New } else { MintedIds::UsedOnce { absolute_ms: self.absolute_ms } },
            migration_home: None,
            bypasses_migration: false,
            delayed_since: None,
            had_session: false,
            is_guarded: false,
            logins: self.login_rules(minted),
        }
    }

    /// Whether the key with this id is a session. Without the setting `session_keys`, every key is.
    pub fn is_session(&self, id: &[u8]) -> bool {
        self.session_keys.includes(id)
    }

    /// The rules for a command with these client-supplied ids. Timeouts and the rules for late saves apply if any is a session's.
    pub fn rules_for<'a>(&self, ids: impl IntoIterator<Item = &'a [u8]>) -> Rules {
        let rules = self.rules(false);
        if !self.session_keys.is_set() || ids.into_iter().any(|id| self.is_session(id)) {
            return rules;
        }
        Rules {
            idle_timeout_ms: 0,
            idle_timeout_ms_max: 0,
            refuse_after_destroy: false,
            tombstone_ms: TOMBSTONE_MS_MIN,
            logins: LoginRules::default(),
            ..rules
        }
    }

    /// What a database that `SELECT` creates inherits. It often holds a cache, whose values may well mention users.
    #[must_use]
    pub fn inherited(&self) -> Self {
        let mut policy = Self {
            password_hash: String::new(),
            moving: Moving::default(),
            user_path: String::new(),
            label_paths: BTreeMap::new(),
            guest_ids: GuestIds::default(),
            login_limits: LoginLimits::default(),
            session_keys: SessionKeys::default(),
            ..self.clone()
        };
        // Without the patterns, these would apply to keys that they have spared so far.
        if self.session_keys.is_set() {
            (policy.idle_timeout_ms, policy.idle_timeout_ms_max) = (0, 0);
        }
        if self.session_keys.is_set() || self.after_destroy == AfterDestroy::Anonymous {
            policy.after_destroy = AfterDestroy::Create;
        }
        policy
    }

    fn login_rules(&self, minted: bool) -> LoginRules {
        // The other store of a migration keeps neither creation times nor tombstones.
        if self.moving.migration.is_some() {
            return LoginRules::default();
        }
        let LoginLimits { lifetime_ms, sessions_per_user, eviction: _ } = self.login_limits;
        let protects_logouts = self.after_destroy == AfterDestroy::Anonymous;
        LoginRules {
            lifetime_ms: if minted { 0 } else { lifetime_ms },
            protects_logouts,
            // It matters only with a lifetime. Left unset otherwise, the rules fit earlier formats.
            reads_users: lifetime_ms > 0 && self.reads_users(),
            records_logins: protects_logouts || sessions_per_user > 0,
            end_cause: None,
        }
    }

    /// The rules for ending a user's session so that no late save brings it back, whatever `after_destroy` says.
    pub fn logout_rules(&self, cause: EndCause) -> Rules {
        let rules = self.rules(false);
        Rules { logins: LoginRules { protects_logouts: true, end_cause: Some(cause), ..rules.logins }, ..rules }
    }

    /// Whether the user of a session is read from its contents.
    pub fn reads_users(&self) -> bool {
        self.fields.reads_json() && !self.user_path.is_empty()
    }

    /// The consistency in effect. During a store migration one region serves all sessions, without leases.
    pub fn effective_consistency(&self) -> Consistency {
        if self.moving.migration.is_some() { Consistency::Bounded } else { self.consistency }
    }

    /// Whether another region has to confirm logouts.
    pub fn confirms_logouts(&self) -> bool {
        self.logout_ack != LogoutAck::Local && self.effective_consistency() != Consistency::Bounded
    }

    /// Whether the key with this id may be deleted without that if it has no user. It must be declared a session, or it could be a
    /// one-time code; and only `after_destroy = anonymous` has a session remember that it once had a user.
    pub fn confirms_only_users(&self, id: &[u8]) -> bool {
        self.logout_ack == LogoutAck::Users
            && self.reads_users()
            && self.login_rules(false).protects_logouts
            && self.session_keys.matches(id)
    }

    /// Whether a region has to reserve a key before it creates it conditionally. See [`crate::key_leases`].
    pub fn reserves_keys(&self) -> bool {
        self.consistency != Consistency::Local && self.moving.migration.is_none()
    }

    /// Whether requests for sessions of other areas are refused.
    pub fn refuses_abroad(&self) -> bool {
        (self.stay, self.abroad) == (Stay::Area, Abroad::Refuse)
    }

    /// For a session with this idle timeout: how much later than the logged deadline a touch must be to be logged.
    pub fn touch_interval_ms(&self, idle_timeout_ms: u64) -> u64 {
        touch_interval_ms(self.touch_interval_ms, idle_timeout_ms)
    }

    /// The longest such interval since a session was last `written`. A lost leader may have confirmed a touch under any of them.
    pub fn longest_touch_interval_ms(&self, idle_timeout_ms: u64, written: Stamp) -> u64 {
        let former = self.former_touch_intervals.iter().filter(|(until, _)| written < *until);
        former
            .map(|(_, former)| touch_interval_ms(*former, idle_timeout_ms))
            .fold(self.touch_interval_ms(idle_timeout_ms), u64::max)
    }

    /// Records that the touch interval was `former` until `now`, if that is longer for any session.
    pub fn note_former_touch_interval(&mut self, former: Option<u64>, now: Stamp) {
        let exceeds = |one, other| {
            [EXACT_LIFETIME_MS_MAX + 1, u64::MAX]
                .into_iter()
                .any(|ms| touch_interval_ms(one, ms) > touch_interval_ms(other, ms))
        };
        if exceeds(former, self.touch_interval_ms) {
            self.former_touch_intervals.retain(|(_, earlier)| exceeds(*earlier, former));
            self.former_touch_intervals.push((now + PROPAGATION_MS, former));
        }
    }
}

/// Sessions with at most this idle timeout have exact deadlines: every touch is logged.
pub const EXACT_LIFETIME_MS_MAX: u64 = MINUTE_MS;

/// See [`Policy::touch_interval_ms`].
pub fn touch_interval_ms(policy: Option<u64>, idle_timeout_ms: u64) -> u64 {
    if idle_timeout_ms <= EXACT_LIFETIME_MS_MAX {
        return 0;
    }
    policy.unwrap_or_else(|| (idle_timeout_ms / 10).min(MINUTE_MS))
}
