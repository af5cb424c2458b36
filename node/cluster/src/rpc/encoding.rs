//! How requests and responses are written. Released builds fix the encoding of each existing call; new ones use [`Versioned`] and
//! [`Fallible`].

use super::{
    compression::{pack_in, unpack_in},
    forwarding::{WireResult, decode_answer_in, encode_answer_in, shard_head, take_u32, take_vote, vote_head},
};
use bytes::{Buf, Bytes};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Query, RegionId, ShardId};
use sojourn_proto::wire::{FORMAT_VERSION, Wire, WireError, decode_in, encode, encode_in};
use std::marker::PhantomData;

/// A binary form of a message. `version` is the data format of the call.
pub trait Encoding: 'static {
    /// The message.
    type Value: Send + 'static;

    /// Fails if the format cannot express the message.
    fn encode(version: u8, value: &Self::Value) -> Result<Vec<u8>, WireError>;

    /// Fails if the bytes are not such a message.
    fn decode(version: u8, bytes: Bytes) -> Result<Self::Value, WireError>;
}

/// A value or an [`Unavailable`](crate::backend::Unavailable).
pub type Fallible<T> = Versioned<WireResult<T>>;

/// A value that is the same in all formats.
pub type Plain<T> = Unversioned<Versioned<T>>;

/// A value in the format of the call.
pub struct Versioned<T>(PhantomData<T>);

impl<T: Wire + Send + 'static> Encoding for Versioned<T> {
    type Value = T;

    fn encode(version: u8, value: &Self::Value) -> Result<Vec<u8>, WireError> {
        encode_in(version, value)
    }

    fn decode(version: u8, bytes: Bytes) -> Result<Self::Value, WireError> {
        decode_in(version, &bytes)
    }
}

/// `E` in this build's format, whatever that of the call.
pub struct Unversioned<E>(PhantomData<E>);

impl<E: Encoding> Encoding for Unversioned<E> {
    type Value = E::Value;

    fn encode(_: u8, value: &Self::Value) -> Result<Vec<u8>, WireError> {
        E::encode(FORMAT_VERSION, value)
    }

    fn decode(_: u8, bytes: Bytes) -> Result<Self::Value, WireError> {
        E::decode(FORMAT_VERSION, bytes)
    }
}

/// As [`Plain`], but the receiver refuses what the format of the call lacks.
pub struct Checked<T>(PhantomData<T>);

impl<T: Wire + Send + 'static> Encoding for Checked<T> {
    type Value = T;

    fn encode(_: u8, value: &Self::Value) -> Result<Vec<u8>, WireError> {
        Ok(encode(value))
    }

    fn decode(version: u8, bytes: Bytes) -> Result<Self::Value, WireError> {
        decode_in(version, &bytes)
    }
}

/// A leader's response: a status byte, and the value on success.
pub struct FromLeader<T>(PhantomData<T>);

impl<T: Wire + Send + 'static> Encoding for FromLeader<T> {
    type Value = Result<T, WriteError>;

    fn encode(version: u8, value: &Self::Value) -> Result<Vec<u8>, WireError> {
        Ok(encode_answer_in(version, value))
    }

    fn decode(version: u8, bytes: Bytes) -> Result<Self::Value, WireError> {
        decode_answer_in(version, &bytes)
    }
}

/// A value that is compressed if it is large.
pub struct Compressed<T>(PhantomData<T>);

impl<T: Wire + Send + 'static> Encoding for Compressed<T> {
    type Value = T;

    fn encode(version: u8, value: &Self::Value) -> Result<Vec<u8>, WireError> {
        Ok(pack_in(version, value))
    }

    fn decode(version: u8, bytes: Bytes) -> Result<Self::Value, WireError> {
        unpack_in(version, &bytes)
    }
}

/// Bytes that another layer encodes.
pub struct Raw;

impl Encoding for Raw {
    type Value = Bytes;

    fn encode(_: u8, value: &Self::Value) -> Result<Vec<u8>, WireError> {
        Ok(value.to_vec())
    }

    fn decode(_: u8, bytes: Bytes) -> Result<Self::Value, WireError> {
        Ok(bytes)
    }
}

/// No content.
pub struct Empty;

impl Encoding for Empty {
    type Value = ();

    fn encode(_: u8, (): &Self::Value) -> Result<Vec<u8>, WireError> {
        Ok(Vec::new())
    }

    fn decode(_: u8, _: Bytes) -> Result<Self::Value, WireError> {
        Ok(())
    }
}

/// A little-endian `u64`, then `E`.
pub struct Numbered<E>(PhantomData<E>);

impl<E: Encoding> Encoding for Numbered<E> {
    type Value = (u64, E::Value);

    fn encode(version: u8, (number, rest): &Self::Value) -> Result<Vec<u8>, WireError> {
        prefixed::<E>(&number.to_le_bytes(), version, rest)
    }

    fn decode(version: u8, mut bytes: Bytes) -> Result<Self::Value, WireError> {
        Ok((bytes.try_get_u64_le().map_err(|_| WireError::Cut)?, E::decode(version, bytes)?))
    }
}

/// The region that sent a request, then `E`.
pub struct ForRegion<E>(PhantomData<E>);

impl<E: Encoding> Encoding for ForRegion<E> {
    type Value = (RegionId, E::Value);

    fn encode(version: u8, (region, rest): &Self::Value) -> Result<Vec<u8>, WireError> {
        prefixed::<E>(&region.0.to_le_bytes(), version, rest)
    }

    fn decode(version: u8, mut bytes: Bytes) -> Result<Self::Value, WireError> {
        Ok((RegionId(bytes.try_get_u16_le().map_err(|_| WireError::Cut)?), E::decode(version, bytes)?))
    }
}

/// A shard, then `E`.
pub struct ToShard<E>(PhantomData<E>);

impl<E: Encoding> Encoding for ToShard<E> {
    type Value = (ShardId, E::Value);

    fn encode(version: u8, (shard, rest): &Self::Value) -> Result<Vec<u8>, WireError> {
        prefixed::<E>(&shard_head(*shard), version, rest)
    }

    fn decode(version: u8, mut bytes: Bytes) -> Result<Self::Value, WireError> {
        Ok((ShardId(take_u32(&mut bytes).ok_or(WireError::Cut)?), E::decode(version, bytes)?))
    }
}

/// A shard and a batch of writes, which is encoded already and copied only once.
pub struct ShardWrites;

impl Encoding for ShardWrites {
    type Value = (ShardId, WriteBatch);

    fn encode(version: u8, (shard, batch): &Self::Value) -> Result<Vec<u8>, WireError> {
        Ok([&shard_head(*shard)[..], &batch.count().to_le_bytes(), &batch.bytes_in(version)?].concat())
    }

    fn decode(version: u8, mut bytes: Bytes) -> Result<Self::Value, WireError> {
        let (shard, count) = take_u32(&mut bytes).zip(take_u32(&mut bytes)).ok_or(WireError::Cut)?;
        let batch = WriteBatch::received(version, count, bytes).map_err(|_| WireError::Invalid("a batch of writes"))?;
        Ok((ShardId(shard), batch))
    }
}

/// A shard, the sender's Raft vote, and queries.
pub struct ShardReads;

impl Encoding for ShardReads {
    type Value = (ShardId, Bytes, Vec<Query>);

    fn encode(version: u8, (shard, vote, queries): &Self::Value) -> Result<Vec<u8>, WireError> {
        Ok([&shard_head(*shard)[..], &vote_head(vote), &encode_in(version, queries)?].concat())
    }

    fn decode(version: u8, mut bytes: Bytes) -> Result<Self::Value, WireError> {
        let (shard, vote) = take_u32(&mut bytes).zip(take_vote(&mut bytes)).ok_or(WireError::Cut)?;
        Ok((ShardId(shard), vote, decode_in(version, &bytes)?))
    }
}

fn prefixed<E: Encoding>(prefix: &[u8], version: u8, rest: &E::Value) -> Result<Vec<u8>, WireError> {
    Ok([prefix, &E::encode(version, rest)?].concat())
}
