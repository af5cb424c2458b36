//! Makes valid values of binary types.
//!
//! A decoder that is led through small random numbers takes them for tags, lengths and flags, and often reaches the end of a value.
//! So types need no samples here, and a variant that is added is fed at once.

use rand::{RngExt, SeedableRng, rngs::SmallRng};
use serde::de::DeserializeOwned;
use sojourn_proto::wire::{Reader, Wire};

/// How many first numbers are tried: more than any enum has tags.
const TAGS: u8 = 128;

/// How often each of them is tried, and how many values of each are kept.
const TRIES: usize = 24;
const KEPT: usize = 2;

/// A struct with many fields is seldom read to its end, so further noise is tried until one is.
const ROUNDS_MAX: u64 = 256;

const NOISE_BYTES: usize = 8 << 10;
const VALUE_BYTES_MAX: usize = 400;

/// Values of a type of the project's own binary form, with all tags that it has if it is an enum.
pub fn grown<T: Wire>() -> Vec<T> {
    grow(|bytes| T::take(&mut Reader::new(bytes)).ok())
}

/// The same for what is written as postcard.
pub fn grown_postcard<T: DeserializeOwned>() -> Vec<T> {
    grow(|bytes| postcard::take_from_bytes(bytes).ok().map(|(value, _rest)| value))
}

fn grow<T>(read: impl Fn(&[u8]) -> Option<T>) -> Vec<T> {
    let mut rounds = (1..=ROUNDS_MAX).map(|seed| grow_from(SmallRng::seed_from_u64(seed), &read));
    rounds.find(|values| !values.is_empty()).unwrap_or_default()
}

fn grow_from<T>(mut random: SmallRng, read: impl Fn(&[u8]) -> Option<T>) -> Vec<T> {
    let noise = noise(&mut random);
    let mut values = Vec::new();
    for tag in 0..TAGS {
        let tries = (0..TRIES).filter_map(|_| {
            let from = random.random_range(0..NOISE_BYTES - VALUE_BYTES_MAX);
            read(&[&[tag], &noise[from..from + VALUE_BYTES_MAX]].concat())
        });
        values.extend(tries.take(KEPT));
    }
    values
}

/// Numbers that decoders like: few and short items, no and yes, letters, and one range up to the last slot.
fn noise(random: &mut SmallRng) -> Vec<u8> {
    let mut noise = Vec::with_capacity(NOISE_BYTES + 2);
    while noise.len() < NOISE_BYTES {
        match random.random_range(0..16) {
            0..10 => noise.push(0),
            10..13 => noise.push(1),
            13 => noise.push(random.random_range(0..8)),
            14 => noise.push(b'a' + random.random_range(0..4)),
            _all_slots => noise.extend([1, 0xff, 0x7f]),
        }
    }
    noise
}
