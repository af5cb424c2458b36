//! The headers and results of requests that are forwarded to a leader or to another region.

use crate::backend::Unavailable;
use bytes::{Buf, Bytes};
use sojourn_consensus::shard::WriteError;
use sojourn_core::ShardId;
use sojourn_proto::{
    wire::{FORMAT_VERSION, Reader, Wire, WireError, Writer, decode_all, decode_in, encode},
    wire_enum,
};

/// The first bytes of a forwarded call: the number of the shard.
pub fn shard_head(shard: ShardId) -> [u8; 4] {
    shard.0.to_le_bytes()
}

/// Takes a little-endian number off the front.
pub fn take_u32(body: &mut Bytes) -> Option<u32> {
    (body.len() >= 4).then(|| body.get_u32_le())
}

/// The sender's Raft vote, which is sent before forwarded reads, after a byte for its length. A vote that is too long
/// for that, which none is, is left out.
pub fn vote_head(vote: &[u8]) -> Vec<u8> {
    match u8::try_from(vote.len()) {
        Ok(length) => [&[length], vote].concat(),
        Err(_) => vec![0],
    }
}

/// Takes what [`vote_head`] made off the front.
pub fn take_vote(body: &mut Bytes) -> Option<Bytes> {
    let length = usize::from(*body.first()?);
    (body.len() > length).then(|| {
        body.advance(1);
        body.split_to(length)
    })
}

const DONE: u8 = 0;
const NOT_LEADER: u8 = 1;
const NO_ROOM: u8 = 2;
const OVERLOADED: u8 = 3;
const STOPPED: u8 = 4;
const HOME_AWAY: u8 = 5;
const NOT_COPIED: u8 = 6;
const NOT_ACTING: u8 = 7;
const NOT_YET: u8 = 8;
const POSTPONED: u8 = 9;

/// The bytes of an answer: a status and, after `DONE`, the value.
pub fn encode_answer<T: Wire>(answer: &Result<T, WriteError>) -> Vec<u8> {
    encode_answer_in(FORMAT_VERSION, answer)
}

/// The same for a value that earlier versions write otherwise. What they do not have is as if this node could not answer: the caller
/// asks again, and soon learns that the region writes a later version. It must not take a write for refused that was done.
pub fn encode_answer_in<T: Wire>(version: u8, answer: &Result<T, WriteError>) -> Vec<u8> {
    let status = match answer {
        Ok(value) => {
            let mut out = Writer::new(version);
            // Room for a record without its fields, so that the buffer grows at most once.
            out.reserve(128);
            out.push(DONE);
            value.put(&mut out);
            return out.finish().unwrap_or_else(|_| vec![NOT_LEADER]);
        }
        Err(WriteError::NotLeader) => NOT_LEADER,
        Err(WriteError::NoRoom) => NO_ROOM,
        Err(WriteError::Overloaded) => OVERLOADED,
        Err(WriteError::Stopped) => STOPPED,
        Err(WriteError::NotYet) => NOT_YET,
        Err(WriteError::Postponed) => POSTPONED,
        Err(WriteError::HomeAway(region)) => return encode(&(HOME_AWAY, *region)),
        Err(WriteError::NotActing(region)) => return encode(&(NOT_ACTING, *region)),
        Err(WriteError::NotCopied { reached }) => return encode(&(NOT_COPIED, *reached)),
    };
    vec![status]
}

/// Reads back what [`encode_answer`] wrote.
///
/// # Errors
/// Bytes of another version.
pub fn decode_answer<T: Wire>(bytes: &[u8]) -> Result<Result<T, WriteError>, WireError> {
    decode_answer_in(FORMAT_VERSION, bytes)
}

/// Reads back what [`encode_answer_in`] wrote.
///
/// # Errors
/// Bytes of another version.
pub fn decode_answer_in<T: Wire>(version: u8, bytes: &[u8]) -> Result<Result<T, WriteError>, WireError> {
    let (status, rest) = bytes.split_first().ok_or(WireError::Cut)?;
    match *status {
        DONE => decode_in(version, rest).map(Ok),
        NOT_LEADER => Ok(Err(WriteError::NotLeader)),
        NO_ROOM => Ok(Err(WriteError::NoRoom)),
        OVERLOADED => Ok(Err(WriteError::Overloaded)),
        STOPPED => Ok(Err(WriteError::Stopped)),
        NOT_YET => Ok(Err(WriteError::NotYet)),
        POSTPONED => Ok(Err(WriteError::Postponed)),
        HOME_AWAY => decode_all(rest).map(|region| Err(WriteError::HomeAway(region))),
        NOT_COPIED => decode_all(rest).map(|reached| Err(WriteError::NotCopied { reached })),
        NOT_ACTING => decode_all(rest).map(|region| Err(WriteError::NotActing(region))),
        tag => Err(WireError::UnknownTag { of: "an answer", tag: u64::from(tag) }),
    }
}

wire_enum!(Unavailable {
    0 => NoLeader { shard, retry_after_ms },
    1 => HomeAway { region, @12 name, retry_after_ms },
    2 => DiskFull,
    3 => Overloaded { requests_max },
    4 => Loading,
    5 => Refused[reason],
    6 => NotCopied { reached, retry_after_ms },
    7 => NotActing { region, @12 name, retry_after_ms },
    8 => Undecided[why],
    9 => OldStore { reason, retry_after_ms },
    @12 10 => InUse { name, retry_after_ms },
    @14 96 => WriteFailed { cause, may_be_applied },
});

/// As text, so that no message can nest errors without limit.
impl Wire for crate::backend::Underlying {
    fn put(&self, out: &mut Writer) {
        self.to_string().put(out);
    }

    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self(Box::new(Unavailable::Undecided(String::take(input)?))))
    }
}

/// The result of a call between regions.
#[derive(Clone, Debug, PartialEq)]
pub struct WireResult<T>(pub Result<T, Unavailable>);

impl<T: Wire> Wire for WireResult<T> {
    fn put(&self, out: &mut Writer) {
        match &self.0 {
            Ok(value) => {
                out.push(1);
                value.put(out);
            }
            Err(error) => {
                out.push(0);
                error.put(out);
            }
        }
    }
    fn take(input: &mut Reader<'_>) -> Result<Self, WireError> {
        Ok(Self(if bool::take(input)? { Ok(T::take(input)?) } else { Err(Unavailable::take(input)?) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{Outcome, Refusal};

    #[test]
    fn what_the_caller_could_not_read_is_asked_for_again() {
        let told = |version, refusal| {
            let answer = Ok(vec![Outcome::Refused(refusal)]);
            decode_answer_in::<Vec<Outcome>>(version, &encode_answer_in(version, &answer)).expect("an answer")
        };
        assert_eq!(told(6, Refusal::Gone), Ok(vec![Outcome::Refused(Refusal::Gone)]));
        assert_eq!(told(7, Refusal::Unprepared), Ok(vec![Outcome::Refused(Refusal::Unprepared)]));
        assert_eq!(told(6, Refusal::Unprepared), Err(WriteError::NotLeader));
    }
}
