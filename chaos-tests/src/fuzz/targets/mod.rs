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
mod resp;
mod snapshot;
mod state;
mod stores;
mod tokens;
mod wire;

use super::mutation::Corpus;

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
    all().find(|target| target.name == name)
}
