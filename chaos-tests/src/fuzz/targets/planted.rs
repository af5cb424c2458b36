//! Parsers with bugs, which show that fuzzing finds each kind. They only run by name.

use super::{Corpus, Target};
use std::hint::{black_box, spin_loop};

pub const TARGETS: &[Target] = &[
    Target::new("planted-panic", "believes the length before a text", corpus, |input| match input {
        [length, text @ ..] => text[..usize::from(*length)].is_ascii(),
        [] => false,
    }),
    Target::new("planted-memory", "reserves 8 MiB times the first byte", corpus, |input| {
        black_box(Vec::<u8>::with_capacity(input.first().map_or(0, |length| usize::from(*length) << 23))).capacity() > 0
    }),
    Target::new("planted-loop", "never ends", corpus, |_| {
        loop {
            spin_loop()
        }
    }),
    Target::new("planted-easy", "accepts everything", corpus, |_| true),
];

fn corpus() -> Corpus {
    Corpus::of_texts(&["\x05hello"], &[])
}
