//! Which session an operation is about.

use rand::{RngExt, rngs::SmallRng};
use std::ops::Range;

/// Bytes of a key: what connect-redis writes for an express-session, `sess:` and 32 characters.
pub const KEY_BYTES: usize = 37;

/// The key of session `number`.
pub fn key_of(number: u64) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    key[..5].copy_from_slice(b"sess:");
    let bits = (u128::from(scatter(number)) << 64) | u128::from(scatter(!number));
    hex::encode_to_slice(bits.to_be_bytes(), &mut key[5..]).expect("two digits for each byte");
    key
}

/// A bijection that spreads neighbours, the finalizer of SplitMix64 (Steele, Lea, Flood 2014).
fn scatter(number: u64) -> u64 {
    let mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Which sessions a load asks for.
#[derive(Clone, Debug)]
pub enum Keys {
    /// Any of these, all alike.
    Uniform(Range<u64>),
    /// Any of so many, some much more than others, with the exponent 0.99 that YCSB made common.
    Zipf(Zipf),
    /// Each once, from this number on.
    Counting(u64),
    /// From the first number on, starting over at the second.
    Cycling(u64, u64),
}

impl Keys {
    /// The session of the operation that `before` others went ahead of.
    pub fn draw(&self, before: u64, random: &mut SmallRng) -> u64 {
        match self {
            Self::Uniform(sessions) => random.random_range(sessions.clone()),
            Self::Zipf(zipf) => scatter(zipf.rank(random.random())) % zipf.count,
            Self::Counting(from) => from + before,
            Self::Cycling(from, count) => (from + before) % count,
        }
    }
}

/// The generator of Gray et al., "Quickly generating billion-record synthetic databases" (1994), as YCSB uses it.
#[derive(Clone, Copy, Debug)]
pub struct Zipf {
    count: u64,
    zeta: f64,
    alpha: f64,
    eta: f64,
}

impl Zipf {
    const EXPONENT: f64 = 0.99;

    /// For so many sessions.
    pub fn new(count: u64) -> Self {
        let zeta = |count: u64| (1..=count).map(|rank| (rank as f64).powf(-Self::EXPONENT)).sum::<f64>();
        let whole = zeta(count);
        let eta = (1.0 - (2.0 / count as f64).powf(1.0 - Self::EXPONENT)) / (1.0 - zeta(2) / whole);
        Self { count, zeta: whole, alpha: 1.0 / (1.0 - Self::EXPONENT), eta }
    }

    fn rank(&self, uniform: f64) -> u64 {
        let scaled = uniform * self.zeta;
        if scaled < 1.0 {
            return 0;
        }
        if scaled < 1.0 + 0.5_f64.powf(Self::EXPONENT) {
            return 1;
        }
        (self.count as f64 * (self.eta * uniform - self.eta + 1.0).powf(self.alpha)) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng;
    use std::collections::BTreeMap;

    #[test]
    fn keys_differ_and_have_the_length_of_real_ones() {
        let (first, second) = (key_of(1), key_of(2));
        assert_ne!(first, second);
        assert!(first.starts_with(b"sess:") && first.is_ascii());
    }

    #[test]
    fn zipf_prefers_few_sessions_and_stays_in_range() {
        let mut random = SmallRng::seed_from_u64(1);
        let keys = Keys::Zipf(Zipf::new(10_000));
        let mut hits = BTreeMap::<u64, u64>::new();
        for _ in 0..100_000 {
            *hits.entry(keys.draw(0, &mut random)).or_default() += 1;
        }
        let mut counts: Vec<u64> = hits.values().copied().collect();
        counts.sort_unstable();
        // The most asked-for of 10 000 has 1 / zeta(10 000, 0.99), about a tenth.
        assert!(hits.keys().all(|number| *number < 10_000) && (8_000..12_000).contains(counts.last().unwrap()));
    }
}
