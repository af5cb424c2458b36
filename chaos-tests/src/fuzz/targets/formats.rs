//! The values that frameworks store, in which users and labels are found.

use super::Target;
use crate::fuzz::mutation::Corpus;
use sojourn_cluster::backend::formats::{Found, find};
use sojourn_core::policy::FieldsFormat;

pub const TARGETS: &[Target] =
    &[Target::new("formats", "sessions in pickle, PHP's formats, MessagePack and JSON", samples, read)];

fn samples() -> Corpus {
    let lines = include_str!("../../../../node/cluster/src/backend/formats/samples.txt").lines();
    let inputs = lines.filter_map(|line| hex::decode(line.split_once(' ')?.1).ok()).collect();
    Corpus { inputs, words: &["a:1:{", "}", "s:4:\"user\";", "|", "N;", "18446744073709551615", "(", "u", "t", "."] }
}

/// Whether there is a user.
fn read(input: &[u8]) -> bool {
    let [user, ..] = ["user", "auth.roles.1", "odd.1.0"].map(|path| find(FieldsFormat::Auto, input, path));
    matches!(user, Some(Found::Text(_)))
}
