//! Compresses what goes to other regions, because links between regions are slow and paid for by the byte.
//!
//! Large single messages are compressed by themselves. The batches of a stream form one compressed stream that is
//! flushed at the end of each batch: the sessions of an application look alike, so a batch can refer to what an
//! earlier one contained. A batch that is unpacked after another one was lost may therefore be wrong without a sign,
//! so the follower has to know that none is missing.

use sojourn_proto::wire::{FORMAT_VERSION, Reader, Wire, WireError, Writer, decode_in, put_varint};
use std::io;
use zstd::{
    stream::raw::{CParameter, Decoder, Encoder, Operation},
    zstd_safe::{InBuffer, OutBuffer},
};

/// The fastest level, since nodes need their processors for other work.
const LEVEL: i32 = 1;

/// How far back a stream looks for repetitions: 2 to the power of this many bytes, on both sides.
const WINDOW_LOG: u32 = 16;

/// The smallest message in bytes that is worth compressing by itself.
const PACKED_BYTES_MIN: usize = 512;

/// The longest message in bytes after decompression. A compressed message states its own length, which is not
/// trusted.
const UNPACKED_BYTES_MAX: usize = 128 << 20;

const PLAIN: u8 = 0;
const ZSTD: u8 = 1;

/// The error for bytes that the packing side cannot have written.
const MALFORMED: WireError = WireError::Invalid("a compressed message");

/// The binary form of a large message: `tag u8 | bytes`. Compressed bytes are `length varint | zstd`, with the length
/// before compression.
pub fn pack<T: Wire>(value: &T) -> Vec<u8> {
    pack_in(FORMAT_VERSION, value)
}

/// The same for a value that earlier versions write otherwise, but without anything that they do not have.
pub fn pack_in<T: Wire>(version: u8, value: &T) -> Vec<u8> {
    let mut plain = Writer::new(version);
    plain.push(PLAIN);
    value.put(&mut plain);
    let plain = plain.into_bytes();
    if !(PACKED_BYTES_MIN..=UNPACKED_BYTES_MAX).contains(&plain.len()) {
        return plain;
    }
    let mut packed = vec![ZSTD];
    put_varint(plain.len() as u64 - 1, &mut packed);
    match zstd::bulk::compress(&plain[1..], LEVEL) {
        Ok(bytes) if packed.len() + bytes.len() < plain.len() => [packed, bytes].concat(),
        Ok(_) | Err(_) => plain,
    }
}

/// Reads what [`pack`] wrote.
///
/// # Errors
/// The bytes are not from [`pack`].
pub fn unpack<T: Wire>(bytes: &[u8]) -> Result<T, WireError> {
    unpack_in(FORMAT_VERSION, bytes)
}

/// Reads what [`pack_in`] wrote.
///
/// # Errors
/// The bytes are not from [`pack_in`].
pub fn unpack_in<T: Wire>(version: u8, bytes: &[u8]) -> Result<T, WireError> {
    match bytes.split_first().ok_or(WireError::Cut)? {
        (&PLAIN, plain) => decode_in(version, plain),
        (&ZSTD, packed) => {
            let (length, packed) = split_length(packed)?;
            let plain = zstd::bulk::decompress(packed, length).map_err(|_| MALFORMED)?;
            decode_in(version, &plain)
        }
        (tag, _) => Err(WireError::UnknownTag { of: "a compressed message", tag: u64::from(*tag) }),
    }
}

fn split_length(bytes: &[u8]) -> Result<(usize, &[u8]), WireError> {
    let mut reader = Reader::new(bytes);
    let length = usize::try_from(u64::take(&mut reader)?).unwrap_or(usize::MAX);
    if length > UNPACKED_BYTES_MAX {
        return Err(WireError::Invalid("a compressed message of this length"));
    }
    Ok((length, reader.rest()))
}

/// Compresses the batches of a stream, one after the other.
pub struct Packer(Encoder<'static>);

impl Packer {
    /// The packer of a new stream.
    ///
    /// # Errors
    /// There is no memory for it.
    pub fn new() -> io::Result<Self> {
        let mut encoder = Encoder::new(LEVEL)?;
        encoder.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
        Ok(Self(encoder))
    }

    /// Compresses the next batch or part: `length varint | zstd`.
    ///
    /// # Errors
    /// There is no memory for it. The stream cannot continue then.
    pub fn pack(&mut self, plain: &[u8]) -> io::Result<Vec<u8>> {
        let mut packed = Vec::with_capacity(plain.len() + 64);
        put_varint(plain.len() as u64, &mut packed);
        let mut input = InBuffer::around(plain);
        loop {
            packed.reserve(plain.len() / 2 + 64);
            let written = packed.len();
            let mut output = OutBuffer::around_pos(&mut packed, written);
            if input.pos() < plain.len() {
                self.0.run(&mut input, &mut output)?;
            } else if self.0.flush(&mut output)? == 0 {
                return Ok(packed);
            }
        }
    }
}

/// Reads what a [`Packer`] wrote, in order and from the first batch on.
pub struct Unpacker {
    decoder: Decoder<'static>,
    /// The size of the batches so far, packed.
    read_bytes: u64,
}

impl Unpacker {
    /// The unpacker of a new stream.
    ///
    /// # Errors
    /// There is no memory for it.
    pub fn new() -> io::Result<Self> {
        Ok(Self { decoder: Decoder::new()?, read_bytes: 0 })
    }

    /// Whether the batch is the next one that has so many packed bytes before it.
    pub fn is_next(&self, offset: u64) -> bool {
        offset == self.read_bytes
    }

    /// Decompresses the next batch or part.
    ///
    /// # Errors
    /// The bytes are not the packer's next batch. The stream cannot continue then.
    pub fn unpack(&mut self, bytes: &[u8]) -> Result<Vec<u8>, WireError> {
        self.read_bytes += bytes.len() as u64;
        let (length, packed) = split_length(bytes)?;
        // Reserve memory in proportion to the bytes that came, whatever length they claim.
        let mut plain = Vec::with_capacity(length.min(packed.len().saturating_mul(8)));
        let mut input = InBuffer::around(packed);
        loop {
            let read = (input.pos(), plain.len());
            if plain.len() == plain.capacity() {
                plain.reserve((length - plain.len()).clamp(1, plain.len().max(64)));
            }
            let written = plain.len();
            let mut output = OutBuffer::around_pos(&mut plain, written);
            self.decoder.run(&mut input, &mut output).map_err(|_| MALFORMED)?;
            if plain.len() > length {
                return Err(MALFORMED);
            }
            let is_full = plain.len() == plain.capacity();
            if (input.pos(), plain.len()) == read || input.pos() == packed.len() && !is_full {
                break;
            }
        }
        if plain.len() == length { Ok(plain) } else { Err(MALFORMED) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn value(bytes: usize, seed: u8) -> Box<[u8]> {
        b"session ".iter().copied().cycle().take(bytes).chain([seed]).collect()
    }

    #[test]
    fn what_was_packed_comes_out_and_a_length_is_not_believed() {
        for bytes in [0_usize, 10, 100_000] {
            let value = value(bytes, 7);
            let packed = pack(&value);
            assert!(packed.len() <= bytes + 8);
            assert_eq!(unpack::<Box<[u8]>>(&packed), Ok(value));
        }
        assert!(pack(&value(100_000, 1)).len() < 1_000);
        assert!(unpack::<Box<[u8]>>(&[ZSTD, 255, 255, 255, 255, 255, 1, 2]).is_err());
    }

    #[test]
    fn a_stream_does_not_tell_twice_what_it_told() {
        let (mut packer, mut unpacker) = (Packer::new().expect("memory"), Unpacker::new().expect("memory"));
        let noise: Box<[u8]> = (0..1_000_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
        let first = packer.pack(&noise).expect("packed");
        let second = packer.pack(&noise).expect("packed");
        assert!(first.len() > 400 && second.len() < 50, "{} and {} bytes", first.len(), second.len());
        assert_eq!(unpacker.unpack(&first), Ok(noise.to_vec()));
        assert_eq!(unpacker.unpack(&second), Ok(noise.to_vec()));
    }

    #[test]
    fn what_is_not_the_next_of_a_stream_is_refused() {
        let mut packer = Packer::new().expect("memory");
        let _missed = packer.pack(&value(5_000, 1)).expect("packed");
        let second = packer.pack(&value(5_000, 2)).expect("packed");
        let mut unpacker = Unpacker::new().expect("memory");
        assert!(unpacker.unpack(&second).is_err());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_stream_gives_back_all_that_went_in(lengths in proptest::collection::vec(0_usize..200_000, 1..12)) {
            let (mut packer, mut unpacker) = (Packer::new().expect("memory"), Unpacker::new().expect("memory"));
            for (seed, length) in (0..).zip(lengths) {
                let value = value(length, seed);
                let packed = packer.pack(&value).expect("packed");
                prop_assert_eq!(unpacker.unpack(&packed), Ok(value.to_vec()));
            }
        }

        #[test]
        fn noise_is_never_a_panic(noise in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _outcome = unpack::<Box<[u8]>>(&noise);
            let _outcome = Unpacker::new().expect("memory").unpack(&noise);
        }
    }

    #[test]
    fn a_batch_after_a_lost_one_would_be_read_wrongly_and_is_not_the_next() {
        let value =
            |of: u8| (0..200).map(|at| format!("{}", u32::from(of) * 1_000 + at)).collect::<String>().into_bytes();
        let (mut packer, mut unpacker) = (Packer::new().expect("memory"), Unpacker::new().expect("memory"));
        let [first, lost, third] = [1, 2, 2].map(|of| packer.pack(&value(of)).expect("memory"));
        assert!(unpacker.is_next(0));
        assert_eq!(unpacker.unpack(&first), Ok(value(1)));
        assert!(unpacker.is_next(first.len() as u64) && !unpacker.is_next((first.len() + lost.len()) as u64));
        assert_eq!(unpacker.unpack(&third), Ok(value(1)), "another session's value, and zstd does not notice");
    }
}
