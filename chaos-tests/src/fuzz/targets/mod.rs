//! The parsers, each with what it is fed from.

mod addresses;
mod commands;
mod configuration;
mod formats;
mod grown;
mod json;
mod log;
mod notation;
mod one_shard;
mod peers;
mod planted;
mod resp;
mod snapshot;
mod state;
mod stores;
mod tokens;
mod wire;

use sojourn_proto::wire::put_varint;

/// The parsers, by what they read.
const TARGETS: [&[Target]; 14] = [
    resp::TARGETS,
    commands::TARGETS,
    wire::TARGETS,
    state::TARGETS,
    peers::TARGETS,
    log::TARGETS,
    snapshot::TARGETS,
    tokens::TARGETS,
    addresses::TARGETS,
    notation::TARGETS,
    configuration::TARGETS,
    json::TARGETS,
    formats::TARGETS,
    stores::TARGETS,
];

/// The memory that reading may take whatever the input is.
const BASE_BYTES: usize = 1 << 20;

/// The memory that it may take for each byte of the input. A few bytes can be a session, which is a large structure.
const BYTES_PER_BYTE: usize = 1 << 10;

/// Numbers at which lengths and counts go wrong, as powers of two. Those just below them do, too.
const BOUNDS: [u32; 9] = [6, 7, 8, 14, 16, 31, 32, 53, 63];

/// More of them, in texts.
const NUMBERS: [&str; 10] =
    ["0", "-0", "-1", "007", "+5", "-9223372036854775808", "18446744073709551616", "1e308", "nan", "-inf"];

/// What a target is fed from.
pub struct Corpus {
    /// Valid inputs.
    pub inputs: Vec<Vec<u8>>,
    /// Words that mean something to the parser.
    pub words: &'static [&'static str],
}

impl Corpus {
    /// Texts as inputs.
    pub fn of_texts(texts: &[&str], words: &'static [&'static str]) -> Self {
        Self { inputs: texts.iter().map(|text| text.as_bytes().to_vec()).collect(), words }
    }

    /// The words, and the bounds as decimals and varints. The engine knows numbers of fixed width.
    pub fn tokens(&self) -> Vec<Vec<u8>> {
        let mut tokens = Vec::from_iter(self.words.iter().chain(&NUMBERS).map(|word| word.as_bytes().to_vec()));
        for bound in BOUNDS.into_iter().flat_map(|power| [(1 << power) - 1, 1 << power]).chain([u64::MAX]) {
            let mut varint = Vec::new();
            put_varint(bound, &mut varint);
            tokens.extend([bound.to_string().into_bytes(), varint]);
        }
        tokens
    }
}

/// A parser.
pub struct Target {
    /// Its name on the command line.
    pub name: &'static str,
    /// What it reads.
    pub reads: &'static str,
    /// Makes valid inputs.
    pub corpus: fn() -> Corpus,
    /// Reads an input, and returns whether it was accepted. Panics if what was read is another value once it is written and read
    /// again.
    pub read: fn(&[u8]) -> bool,
    base_bytes: usize,
}

impl Target {
    /// A parser that takes little memory.
    pub const fn new(name: &'static str, reads: &'static str, corpus: fn() -> Corpus, read: fn(&[u8]) -> bool) -> Self {
        Self { name, reads, corpus, read, base_bytes: BASE_BYTES }
    }

    /// The same parser if it may take this much memory whatever the input is.
    const fn taking(self, base_bytes: usize) -> Self {
        Self { base_bytes, ..self }
    }

    /// The most memory that reading an input of this length may take at a time.
    pub const fn memory_bytes_max(&self, input_bytes: usize) -> usize {
        self.base_bytes + BYTES_PER_BYTE * input_bytes
    }
}

/// All targets.
pub fn all() -> impl Iterator<Item = &'static Target> {
    TARGETS.into_iter().flatten()
}

/// The target with this name.
pub fn named(name: &str) -> Option<&'static Target> {
    all().chain(planted::TARGETS).find(|target| target.name == name)
}

#[cfg(test)]
mod tests {
    /// The engine is a build of its own, so its mutations are left to `chaos-tests fuzz`.
    #[test]
    fn every_target_accepts_a_valid_input_and_bears_truncated_ones() {
        for target in super::all() {
            let inputs = (target.corpus)().inputs;
            assert!(inputs.iter().filter(|input| (target.read)(input)).count() > 0, "{}", target.name);
            for input in &inputs {
                (0..8).for_each(|eighths| _ = (target.read)(&input[..input.len() * eighths / 8]));
            }
        }
    }
}
