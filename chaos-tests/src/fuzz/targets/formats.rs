//! The values that frameworks store, in which users and labels are found.

use super::{Corpus, Target};
use sojourn_cluster::backend::formats::{Found, find_in, frameworks::FRAMEWORKS};
use sojourn_core::{Fields, Kind};

pub const TARGETS: &[Target] = &[Target::new(
    "formats",
    "sessions in pickle, PHP's formats, MessagePack, Marshal, Java's format and JSON",
    samples,
    read,
)];

/// Each line ends with a value in hexadecimal.
const RECORDED: [&str; 3] = [
    include_str!("../../../../node/cluster/src/backend/formats/samples.txt"),
    include_str!("../../../../node/cluster/src/backend/formats/users.txt"),
    include_str!("../../../../node/cluster/src/backend/formats/applications.txt"),
];

fn samples() -> Corpus {
    let lines = RECORDED.into_iter().flat_map(str::lines);
    let inputs = lines.filter_map(|line| hex::decode(line.rsplit_once(' ')?.1).ok()).collect();
    Corpus {
        inputs,
        words: &[
            "a:1:{",
            "}",
            "s:4:\"user\";",
            "|",
            "N;",
            "18446744073709551615",
            "(",
            "u",
            "t",
            ".",
            "[\x06",
            "@\0",
            "q\0~\0\0",
        ],
    }
}

/// Whether there is a user. The input is read as a string, and as the field of a hash.
fn read(input: &[u8]) -> bool {
    let (string, hash) = (Fields::value(input.into()), Fields::from_slices(vec![(b"field".as_slice(), input)]));
    let paths = ["user", "id", "auth.roles.1", "odd.1.0"].into_iter().chain(FRAMEWORKS.iter().map(|it| it.user_path));
    find_in(Kind::Hash, &hash, "field");
    paths.filter(|path| matches!(find_in(Kind::String, &string, path), Some(Found::Text(_)))).count() > 0
}
