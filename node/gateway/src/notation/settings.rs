//! The table of all settings of a namespace. Flags, help texts, JSON and tables are generated from it.

use super::{Setting, parse_duration, parse_size, show_duration, show_size};
use sojourn_core::{
    logins::Eviction,
    policy::{Abroad, AfterDestroy, ConcurrentSaves, Consistency, FieldsFormat, LogoutAck, Reads, Stay},
    session_keys::SessionKeys,
};
use std::collections::BTreeMap;

const DURATION: &str = "a duration such as 30m or 14d";
const DURATION_OR_NONE: &str = "a duration such as 30m or 14d, or none";
const SIZE: &str = "a size such as 100KiB";

/// The words for the settings that are a choice.
const ABROAD: [(&str, Abroad); 2] = [("forward", Abroad::Forward), ("refuse", Abroad::Refuse)];
const AFTER_DESTROY: [(&str, AfterDestroy); 3] =
    [("create", AfterDestroy::Create), ("refuse", AfterDestroy::Refuse), ("anonymous", AfterDestroy::Anonymous)];
const CONSISTENCY: [(&str, Consistency); 3] =
    [("strong", Consistency::Strong), ("bounded", Consistency::Bounded), ("local", Consistency::Local)];
const EVICTION: [(&str, Eviction); 2] = [("oldest", Eviction::Oldest), ("lru", Eviction::LeastRecentlyUsed)];
const FIELDS: [(&str, FieldsFormat); 3] =
    [("opaque", FieldsFormat::Opaque), ("json", FieldsFormat::Json), ("auto", FieldsFormat::Auto)];
const LOGOUT_ACK: [(&str, LogoutAck); 3] =
    [("geo", LogoutAck::Geo), ("users", LogoutAck::Users), ("local", LogoutAck::Local)];
const READS: [(&str, Reads); 2] = [("anywhere", Reads::Anywhere), ("home", Reads::Home)];
const SAVES: [(&str, ConcurrentSaves); 2] = [("last", ConcurrentSaves::LastWins), ("merge", ConcurrentSaves::Merge)];
const STAY: [(&str, Stay); 2] = [("anywhere", Stay::Anywhere), ("area", Stay::Area)];

/// The longest `wait_fresh`. Asking the home region takes less time than this from anywhere.
const WAIT_FRESH_MS_MAX: u64 = 1_000;

/// All settings.
pub const SETTINGS: &[Setting] = &[
    Setting {
        name: "idle_timeout",
        value: "DURATION|none",
        help: "Idle timeout of sessions whose client sets none",
        form: DURATION_OR_NONE,
        show: |policy| or_none(policy.idle_timeout_ms, show_duration),
        set: |policy, text| put(&mut policy.idle_timeout_ms, none_or(text, parse_duration)),
    },
    Setting {
        name: "idle_timeout_max",
        value: "DURATION|none",
        help: "Maximum idle timeout that a client may request",
        form: DURATION_OR_NONE,
        show: |policy| or_none(policy.idle_timeout_ms_max, show_duration),
        set: |policy, text| put(&mut policy.idle_timeout_ms_max, none_or(text, parse_duration)),
    },
    Setting {
        name: "absolute_timeout",
        value: "DURATION",
        help: "Maximum lifetime of a session with a server-generated id, from its creation",
        form: DURATION,
        show: |policy| show_duration(policy.absolute_ms),
        set: |policy, text| put(&mut policy.absolute_ms, parse_duration(text).filter(|ms| *ms > 0)),
    },
    Setting {
        name: "foreign_absolute_timeout",
        value: "DURATION",
        help: "Maximum lifetime of a session with a client-supplied id, from its last write or extension",
        form: DURATION,
        show: |policy| show_duration(policy.foreign_absolute_ms),
        set: |policy, text| put(&mut policy.foreign_absolute_ms, parse_duration(text).filter(|ms| *ms > 0)),
    },
    Setting {
        name: "max_lifetime",
        value: "DURATION|none",
        help: "Absolute timeout of a session with a client-supplied id, from its creation",
        form: DURATION_OR_NONE,
        show: |policy| or_none(policy.login_limits.lifetime_ms, show_duration),
        set: |policy, text| put(&mut policy.login_limits.lifetime_ms, none_or(text, parse_duration)),
    },
    Setting {
        name: "touch_interval",
        value: "DURATION|always|never|auto",
        help: "Minimum extension of the expiry time that is written to the log; auto is a tenth of the idle timeout, at most 1m",
        form: "a duration such as 10s, or always, never or auto",
        show: |policy| match policy.touch_interval_ms {
            None => "auto".to_owned(),
            Some(0) => "always".to_owned(),
            Some(u64::MAX) => "never".to_owned(),
            Some(ms) => show_duration(ms),
        },
        set: |policy, text| {
            let interval_ms = match text {
                "auto" => Some(None),
                "always" => Some(Some(0)),
                "never" => Some(Some(u64::MAX)),
                text => parse_duration(text).map(Some),
            };
            put(&mut policy.touch_interval_ms, interval_ms)
        },
    },
    Setting {
        name: "foreign_ids",
        value: "true|false",
        help: "Allow client-supplied session ids, which Redis clients use",
        form: "true or false",
        show: |policy| policy.foreign_ids.to_string(),
        set: |policy, text| put(&mut policy.foreign_ids, text.parse().ok()),
    },
    Setting {
        name: "after_destroy",
        value: "create|refuse|anonymous",
        help: "Whether a SET on a destroyed session creates a new one, is rejected, or may only create one without a user",
        form: "create (as Redis does), refuse or anonymous",
        show: |policy| word(&AFTER_DESTROY, policy.after_destroy),
        set: |policy, text| put(&mut policy.after_destroy, meaning(&AFTER_DESTROY, text)),
    },
    Setting {
        name: "size_warn",
        value: "SIZE",
        help: "Warn about sessions larger than this",
        form: SIZE,
        show: |policy| show_size(policy.size_warn_bytes),
        set: |policy, text| put(&mut policy.size_warn_bytes, parse_size(text)),
    },
    Setting {
        name: "size_error",
        value: "SIZE",
        help: "Report sessions larger than this as errors, but store them",
        form: SIZE,
        show: |policy| show_size(policy.size_error_bytes),
        set: |policy, text| put(&mut policy.size_error_bytes, parse_size(text)),
    },
    Setting {
        name: "size_max",
        value: "SIZE",
        help: "Reject sessions larger than this",
        form: SIZE,
        show: |policy| show_size(policy.size_bytes_max),
        set: |policy, text| put(&mut policy.size_bytes_max, parse_size(text).filter(|bytes| *bytes > 0)),
    },
    Setting {
        name: "max_sessions",
        value: "COUNT|none",
        help: "Quota: reject new sessions beyond this number",
        form: "a number, or none",
        show: |policy| or_none(policy.sessions_max, |count| count.to_string()),
        set: |policy, text| put(&mut policy.sessions_max, none_or(text, |text| text.parse().ok())),
    },
    Setting {
        name: "max_sessions_per_user",
        value: "COUNT|none",
        help: "End one of a user's sessions when a login exceeds this number",
        form: "a number, or none",
        show: |policy| or_none(policy.login_limits.sessions_per_user, |count| count.to_string()),
        set: |policy, text| put(&mut policy.login_limits.sessions_per_user, none_or(text, |text| text.parse().ok())),
    },
    Setting {
        name: "session_eviction",
        value: "oldest|lru",
        help: "Which session max_sessions_per_user ends: the oldest login, or the least recently used",
        form: "oldest, or lru for the least recently used",
        show: |policy| word(&EVICTION, policy.login_limits.eviction),
        set: |policy, text| put(&mut policy.login_limits.eviction, meaning(&EVICTION, text)),
    },
    Setting {
        name: "max_bytes",
        value: "SIZE|none",
        help: "Quota: reject new sessions beyond this total size",
        form: "a size such as 10GiB, or none",
        show: |policy| or_none(policy.bytes_max, show_size),
        set: |policy, text| put(&mut policy.bytes_max, none_or(text, parse_size)),
    },
    Setting {
        name: "db",
        value: "NUMBER|none",
        help: "Database number that selects this namespace with SELECT",
        form: "a number, or none",
        show: |policy| policy.database.map_or_else(|| "none".to_owned(), |database| database.to_string()),
        set: |policy, text| {
            let database = if text == "none" { Some(None) } else { text.parse().ok().map(Some) };
            put(&mut policy.database, database)
        },
    },
    Setting {
        name: "session_keys",
        value: "GLOBS",
        help: "Keys that are sessions, such as sess:*,!*_LOCK; other keys get no user, timeouts or late-save rules; empty for all keys",
        form: "globs of up to 1KiB in all, separated by commas, at least one of them without the ! that excludes keys",
        show: |policy| policy.session_keys.to_string(),
        set: |policy, text| put(&mut policy.session_keys, SessionKeys::parse(text)),
    },
    Setting {
        name: "fields",
        value: "opaque|json|auto",
        help: "Value format; json enables the paths for the user, labels and redacted fields; auto also finds the user and labels in pickle, PHP, MessagePack, Marshal, Java objects and hashes",
        form: "opaque, json or auto",
        show: |policy| word(&FIELDS, policy.fields),
        set: |policy, text| put(&mut policy.fields, meaning(&FIELDS, text)),
    },
    Setting {
        name: "user_path",
        value: "PATH",
        help: "Path of the user in a session, such as passport.user; empty for none",
        form: "a path such as passport.user",
        show: |policy| policy.user_path.clone(),
        set: |policy, text| put(&mut policy.user_path, Some(text.to_owned())),
    },
    Setting {
        name: "guest_ids",
        value: "IDS",
        help: "Values at the user's path that mean a visitor who has not logged in, such as 0; empty for none",
        form: "ids, separated by commas",
        show: |policy| policy.guest_ids.ids.join(","),
        set: |policy, text| put(&mut policy.guest_ids.ids, Some(list(text).map(str::to_owned).collect())),
    },
    Setting {
        name: "label_paths",
        value: "NAME=PATH,...",
        help: "Labels and their paths, such as role=user.role,plan=plan; empty for none",
        form: "name=path,name=path",
        show: |policy| {
            let pairs: Vec<String> = policy.label_paths.iter().map(|(name, path)| format!("{name}={path}")).collect();
            pairs.join(",")
        },
        set: |policy, text| put(&mut policy.label_paths, pairs(text)),
    },
    Setting {
        name: "redact",
        value: "NAMES",
        help: "Fields that are never stored, such as password,creditCard; empty for none",
        form: "names or JSON paths, separated by commas",
        show: |policy| policy.redact.join(","),
        set: |policy, text| put(&mut policy.redact, Some(list(text).map(str::to_owned).collect())),
    },
    Setting {
        name: "ack",
        value: "local|geo|COUNT",
        help: "Write durability: acknowledge once the write is on disk in its own region (local), also in one other region (geo), or in this many others",
        form: "local, geo, or a number of other regions",
        show: |policy| match policy.ack_regions {
            0 => "local".to_owned(),
            1 => "geo".to_owned(),
            regions => regions.to_string(),
        },
        set: |policy, text| {
            let regions = match text {
                "local" => Some(0),
                "geo" => Some(1),
                text => text.parse().ok(),
            };
            put(&mut policy.ack_regions, regions)
        },
    },
    Setting {
        name: "logout_ack",
        value: "geo|users|local",
        help: "Whether a logout waits for another region, so that no failover undoes it (geo), or not (local). With users, deleting a session without a user does not wait; that needs session_keys, user_path and after_destroy anonymous. No effect with consistency bounded",
        form: "geo, users or local",
        show: |policy| word(&LOGOUT_ACK, policy.logout_ack),
        set: |policy, text| put(&mut policy.logout_ack, meaning(&LOGOUT_ACK, text)),
    },
    Setting {
        name: "consistency",
        value: "strong|bounded|local",
        help: "Consistency across regions: each key is linearizable (strong), remote reads may be 1s stale (bounded), or misses too (local)",
        form: "strong, bounded or local",
        show: |policy| word(&CONSISTENCY, policy.consistency),
        set: |policy, text| put(&mut policy.consistency, meaning(&CONSISTENCY, text)),
    },
    Setting {
        name: "reads",
        value: "anywhere|home",
        help: "Read consistency: read from any sufficiently fresh remote replica, or always from the session's primary region",
        form: "anywhere or home",
        show: |policy| word(&READS, policy.reads),
        set: |policy, text| put(&mut policy.reads, meaning(&READS, text)),
    },
    Setting {
        name: "wait_fresh",
        value: "DURATION",
        help: "How long a read waits for a remote replica to reach the caller's consistency token before it goes to the primary region",
        form: "a duration up to 1s, such as 50ms; 0 to go home at once",
        show: |policy| show_duration(policy.wait_fresh_ms),
        set: |policy, text| put(&mut policy.wait_fresh_ms, parse_duration(text).filter(|ms| *ms <= WAIT_FRESH_MS_MAX)),
    },
    Setting {
        name: "travel",
        value: "true|false",
        help: "Automatic rehoming: move a session's home to the region that uses it most",
        form: "true or false",
        show: |policy| policy.travel.to_string(),
        set: |policy, text| put(&mut policy.travel, text.parse().ok()),
    },
    Setting {
        name: "stay",
        value: "anywhere|area",
        help: "Data residency: store sessions in every region, or only in the area of their home region (see `sojourn region areas`)",
        form: "anywhere or area",
        show: |policy| word(&STAY, policy.stay),
        set: |policy, text| put(&mut policy.stay, meaning(&STAY, text)),
    },
    Setting {
        name: "abroad",
        value: "forward|refuse",
        help: "How to handle a request for a session pinned to another area: forward it, or reject it and name the region to ask",
        form: "forward or refuse",
        show: |policy| word(&ABROAD, policy.abroad),
        set: |policy, text| put(&mut policy.abroad, meaning(&ABROAD, text)),
    },
    Setting {
        name: "concurrent_saves",
        value: "last|merge",
        help: "How to resolve concurrent saves of a session: the last write wins, or merge the changed fields (of JSON; needs fields = json or auto)",
        form: "last (as in Redis) or merge",
        show: |policy| word(&SAVES, policy.concurrent_saves),
        set: |policy, text| put(&mut policy.concurrent_saves, meaning(&SAVES, text)),
    },
    Setting {
        name: "compress",
        value: "true|false",
        help: "Compress values larger than 1KiB if that saves space",
        form: "true or false",
        show: |policy| policy.envelope.compress.to_string(),
        set: |policy, text| text.parse().ok().map(|on| policy.envelope = policy.envelope.clone().compressing(on)),
    },
    Setting {
        name: "seal",
        value: "true|false",
        help: "Encryption at rest: encrypt values on the node that receives them; needs a key file on every node",
        form: "true or false",
        show: |policy| policy.envelope.seal.to_string(),
        set: |policy, text| text.parse().ok().map(|on| policy.envelope = policy.envelope.clone().sealing(on)),
    },
];

/// Assigns a value if there is one.
fn put<T>(place: &mut T, value: Option<T>) -> Option<()> {
    *place = value?;
    Some(())
}

fn word<T: PartialEq>(words: &[(&str, T)], value: T) -> String {
    words.iter().find(|(_, meant)| *meant == value).map_or("", |(word, _)| word).to_owned()
}

fn meaning<T: Copy>(words: &[(&str, T)], text: &str) -> Option<T> {
    words.iter().find(|(word, _)| *word == text).map(|(_, meant)| *meant)
}

fn or_none(value: u64, show: fn(u64) -> String) -> String {
    if value == 0 { "none".to_owned() } else { show(value) }
}

fn none_or(text: &str, parse: fn(&str) -> Option<u64>) -> Option<u64> {
    if text == "none" { Some(0) } else { parse(text) }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn pairs(text: &str) -> Option<BTreeMap<String, String>> {
    let pair = |item: &str| {
        let (name, path) = item.split_once('=').filter(|(name, path)| !name.is_empty() && !path.is_empty())?;
        Some((name.to_owned(), path.to_owned()))
    };
    list(text).map(pair).collect()
}
