//! The error replies. They have the texts of Redis, so that clients react as they do with Redis, and codes of Redis
//! for conditions that only Sojourn has.

use super::args::Args;
use sojourn_cluster::backend::Unavailable;
use sojourn_core::{KeyError, Refusal};
use std::{borrow::Cow, fmt::Write};

/// An error reply: a code in capitals, a space, the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(pub Cow<'static, str>, Kind);

/// What an error says about its command. `semantics` words the reply by this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The text is final.
    Refused,
    /// The store could not answer, and nothing was written.
    Failed,
    /// If the command writes, that may have been applied.
    InDoubt,
}

impl Error {
    /// An error with a constant text.
    pub const fn new(text: &'static str) -> Self {
        Self(Cow::Borrowed(text), Kind::Refused)
    }

    /// The same if the store has failed, and not the request.
    pub const fn failed(text: &'static str) -> Self {
        Self(Cow::Borrowed(text), Kind::Failed)
    }

    pub(crate) fn kind(&self) -> Kind {
        self.1
    }

    /// This error, if it has ended a read, or a command before its write.
    #[must_use]
    pub fn of_read(self) -> Self {
        Self(self.0, Kind::Failed)
    }

    /// This error, if other parts of its command may have been applied.
    #[must_use]
    pub fn of_part(self) -> Self {
        let is_transient = matches!(self.code(), "CLUSTERDOWN" | "TRYAGAIN" | "LOADING" | "NOREPLICAS" | "MISCONF");
        if is_transient { Self(self.0, Kind::InDoubt) } else { self }
    }

    /// The code at the beginning of the text. What scripts raise may begin with anything, and counts as `ERR` then.
    pub fn code(&self) -> &str {
        const BYTES_MAX: usize = 32;
        let word = self.0.split(' ').next().unwrap_or_default();
        let is_code = (1..=BYTES_MAX).contains(&word.len()) && word.bytes().all(|byte| byte.is_ascii_alphanumeric());
        if is_code { word } else { "ERR" }
    }
}

impl From<String> for Error {
    fn from(text: String) -> Self {
        Self(Cow::Owned(text), Kind::Refused)
    }
}

/// `ERR syntax error`.
pub const SYNTAX: Error = Error::new("ERR syntax error");
/// The key has a value of another kind.
pub const WRONG_TYPE: Error = Error::new("WRONGTYPE Operation against a key holding the wrong kind of value");
/// An argument is not a 64-bit integer.
pub const NOT_INTEGER: Error = Error::new("ERR value is not an integer or out of range");
/// An argument is not a float.
pub const NOT_FLOAT: Error = Error::new("ERR value is not a valid float");
/// The key does not exist.
pub const NO_KEY: Error = Error::new("ERR no such key");
/// The connection has not authenticated.
pub const NO_AUTH: Error = Error::new("NOAUTH Authentication required.");
/// The password does not belong to a namespace.
pub const WRONG_PASS: Error = Error::new("WRONGPASS invalid username-password pair or user is disabled.");
/// The keys are in several slots, but must be in one.
pub const CROSS_SLOT: Error = Error::new("CROSSSLOT Keys in request don't hash to the same slot");
/// No namespace has this number for `SELECT`.
pub const BAD_DATABASE: Error = Error::new("ERR DB index is out of range");
/// Only operators may do this.
pub const NO_PERMISSION: Error = Error::new(
    "NOPERM this connection has no permission for this command: authenticate as a user with write access to change \
     data, or with the role operator to inspect or manage clients",
);
/// The reply is longer than [`REPLY_BYTES_MAX`](super::reply::REPLY_BYTES_MAX).
pub const REPLY_TOO_LONG: Error = Error::failed("ERR the reply exceeds the client output buffer limit");

/// Admission control has refused the command.
pub const OVERLOADED: Error = Error::new("TRYAGAIN overloaded: command not executed; retry with backoff");

/// The bytes of an unknown command's arguments that the error repeats.
const PREVIEW_BYTES_MAX: usize = 128;

/// `ERR unknown command 'x', with args beginning with: 'y' `.
pub fn unknown_command(args: Args<'_>) -> Error {
    let name = &args.at(0)[..args.at(0).len().min(PREVIEW_BYTES_MAX)];
    let mut text = format!("ERR unknown command '{}', with args beginning with: ", String::from_utf8_lossy(name));
    let mut left = PREVIEW_BYTES_MAX;
    for argument in args.from(1).iter() {
        if left == 0 {
            break;
        }
        let shown = &argument[..argument.len().min(left)];
        // Writing to a string cannot fail.
        let _ = write!(text, "'{}' ", String::from_utf8_lossy(shown));
        left = left.saturating_sub(shown.len() + 3);
    }
    text.into()
}

/// `ERR wrong number of arguments for 'x' command`.
pub fn wrong_arity(name: &str) -> Error {
    format!("ERR wrong number of arguments for '{name}' command").into()
}

/// `ERR unknown subcommand 'y'. Try X HELP.`
pub fn unknown_subcommand(command: &str, subcommand: &[u8]) -> Error {
    let shown = &subcommand[..subcommand.len().min(PREVIEW_BYTES_MAX)];
    let command = command.to_ascii_uppercase();
    format!("ERR unknown subcommand '{}'. Try {command} HELP.", String::from_utf8_lossy(shown)).into()
}

/// `ERR invalid expire time in 'x' command`.
pub fn invalid_expire(name: &str) -> Error {
    format!("ERR invalid expire time in '{name}' command").into()
}

impl From<KeyError> for Error {
    fn from(error: KeyError) -> Self {
        format!("ERR {error}").into()
    }
}

impl From<Unavailable> for Error {
    fn from(unavailable: Unavailable) -> Self {
        let (code, kind) = match &unavailable {
            Unavailable::WriteFailed { may_be_applied: false, .. } => ("CLUSTERDOWN", Kind::Failed),
            Unavailable::NoLeader { .. }
            | Unavailable::HomeAway { .. }
            | Unavailable::NotActing { .. }
            | Unavailable::WriteFailed { .. }
            | Unavailable::OldStore { .. } => ("CLUSTERDOWN", Kind::InDoubt),
            Unavailable::NotCopied { .. } => ("NOREPLICAS", Kind::InDoubt),
            Unavailable::DiskFull => ("MISCONF", Kind::Failed),
            Unavailable::Overloaded { .. } | Unavailable::InUse { .. } => ("TRYAGAIN", Kind::Failed),
            Unavailable::Loading => return Self::failed("LOADING Redis is loading the dataset in memory"),
            Unavailable::Undecided(_) => ("ERR", Kind::InDoubt),
            Unavailable::Refused(_) => ("ERR", Kind::Failed),
        };
        Self(format!("{code} {unavailable}").into(), kind)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::WrongKind => WRONG_TYPE,
            Refusal::NotInteger => NOT_INTEGER,
            Refusal::NotFloat => NOT_FLOAT,
            Refusal::Missing | Refusal::Gone => NO_KEY,
            Refusal::Exists | Refusal::Busy => Self::new("BUSYKEY Target key name already exists."),
            Refusal::HashNotInteger => Self::new("ERR hash value is not an integer"),
            Refusal::HashNotFloat => Self::new("ERR hash value is not a float"),
            Refusal::Overflow => Self::new("ERR increment or decrement would overflow"),
            Refusal::NotFinite => Self::new("ERR increment would produce NaN or Infinity"),
            Refusal::CrossSlot => CROSS_SLOT,
            Refusal::NotHere
            | Refusal::InUse { .. }
            | Refusal::Unprepared
            | Refusal::UsedBefore { .. }
            | Refusal::MissingBase { .. }
            | Refusal::Deferred
            | Refusal::Elsewhere { .. }
            | Refusal::Fenced { .. }
            | Refusal::SlotMoved { .. }
            | Refusal::Slot(_) => format!("TRYAGAIN {refusal}").into(),
            Refusal::TooLarge { bytes, bytes_max, ref largest } => too_large(bytes, bytes_max, largest),
            Refusal::Conflict { .. } | Refusal::Revoked { .. } | Refusal::Destroyed | Refusal::Stays => {
                format!("ERR {refusal}").into()
            }
            Refusal::Abroad { .. } | Refusal::AnswersTooLarge => Self(format!("ERR {refusal}").into(), Kind::Failed),
            Refusal::AnswerForgotten => Self(format!("ERR {refusal}").into(), Kind::InDoubt),
        }
    }
}

/// Names the largest fields, so that a developer who sees the error in a log knows what to remove from the session.
pub fn too_large(bytes: u64, bytes_max: u64, largest: &[(Box<[u8]>, u64)]) -> Error {
    const NAME_BYTES_SHOWN: usize = 64;
    let mut text = format!("ERR session too large: {bytes} bytes exceeds the namespace limit of {bytes_max}");
    if largest.is_empty() {
        text += "; remove members, or raise the limit with `sojourn namespace set --size-max`";
    }
    for (at, (name, size)) in largest.iter().enumerate() {
        let name = match &**name {
            [] => "(value)".into(),
            name => String::from_utf8_lossy(&name[..name.len().min(NAME_BYTES_SHOWN)]),
        };
        let _ = write!(text, "{} {name} {size}", if at == 0 { "; largest:" } else { "," });
    }
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::OwnedArgs;

    #[test]
    fn unknown_commands_are_named_as_redis_does() {
        let args = OwnedArgs::from_words(&[b"FOO", b"bar", b"baz"]);
        let error = unknown_command(args.as_args());
        assert_eq!(error.0, "ERR unknown command 'FOO', with args beginning with: 'bar' 'baz' ");
        assert_eq!(error.code(), "ERR");
    }

    #[test]
    fn only_a_code_is_one() {
        for (text, code) in [
            ("WRONGTYPE Operation", "WRONGTYPE"),
            ("A\r\nredis_version:1 x", "ERR"),
            ("X".repeat(1 << 20).as_str(), "ERR"),
            ("", "ERR"),
        ] {
            assert_eq!(Error::from(text.to_owned()).code(), code);
        }
    }

    #[test]
    fn too_large_names_the_largest() {
        let largest = [(b"cart".as_slice().into(), 900_000), (b"".as_slice().into(), 200_000)];
        assert_eq!(
            too_large(1_100_004, 1_048_576, &largest).0,
            "ERR session too large: 1100004 bytes exceeds the namespace limit of 1048576; largest: cart 900000, \
             (value) 200000"
        );
    }
}
