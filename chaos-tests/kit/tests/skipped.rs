//! Ends `cargo test --workspace` with the number of tests that it has skipped.

use std::io::{self, Write, stdout};

fn main() -> io::Result<()> {
    // Whoever lists tests expects nothing else.
    if std::env::args().any(|argument| argument == "--list") {
        return Ok(());
    }
    writeln!(stdout(), "\n{}\n", sojourn_test_kit::skipped::take_summary()?)
}
