//! The messages between `chaos-tests fuzz`, the engine and its worker.
//!
//! The engine reads a [`Job`], and starts the worker. It sends that one input after another, and gets a [`Reply`] to each. A worker that
//! ends instead has failed, and has said why on its standard error. Then the engine writes an [`Outcome`].

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    ffi::OsString,
    io::{self, Read, Write},
    time::Duration,
};

/// What the engine does with one target.
#[derive(Serialize, Deserialize)]
pub struct Job {
    /// The worker's program and arguments.
    pub worker: Vec<OsString>,
    /// Whether that was built to count branches.
    pub has_coverage: bool,
    /// Valid inputs.
    pub inputs: Vec<Vec<u8>>,
    /// What mutations insert.
    pub tokens: Vec<Vec<u8>>,
    /// Decides all mutations.
    pub seed: u64,
    /// It ends after so many mutated inputs,
    pub inputs_max: u64,
    /// or after this time.
    pub time_max: Duration,
}

/// What became of one input.
#[derive(Serialize, Deserialize)]
pub struct Reply {
    /// Whether the parser accepted it.
    pub is_accepted: bool,
    /// The branches that it took, each with the number of bits in its count. Their numbers wrap around.
    pub branches: Vec<(u16, u8)>,
}

/// What became of a job.
#[derive(Default, Serialize, Deserialize)]
pub struct Outcome {
    /// How many inputs were fed.
    pub tried: u64,
    /// How many of them were accepted.
    pub accepted: u64,
    /// How many were kept because they took new branches.
    pub kept: usize,
    /// The job ends with the first.
    pub failure: Option<Failure>,
}

/// An input that ends the worker.
#[derive(Serialize, Deserialize)]
pub struct Failure {
    /// The shortest that was found.
    pub input: Vec<u8>,
    /// The worker's last words.
    pub why: String,
}

/// Writes a message with its length.
pub fn send(to: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    let bytes = postcard::to_vec(message).map_err(io::Error::other)?;
    to.write_all(&[&bytes.len().to_le_bytes()[..], &bytes].concat())?;
    to.flush()
}

/// Reads one.
pub fn receive<T: DeserializeOwned>(from: &mut impl Read) -> io::Result<T> {
    let mut length = [0; size_of::<usize>()];
    from.read_exact(&mut length)?;
    let mut bytes = vec![0; usize::from_le_bytes(length)];
    from.read_exact(&mut bytes)?;
    postcard::from_bytes(&bytes).map_err(io::Error::other)
}
