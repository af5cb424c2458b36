//! `chaos-tests fuzz` notices what no parser may do.

use crate::beside;
use sojourn_test_kit::{Said, said, workspace};
use std::{fs, path::Path};

fn fuzz(directory: &Path, arguments: &str) -> Said {
    said(beside(env!("CARGO_BIN_EXE_chaos-tests")).arg("fuzz").args(arguments.split(' ')).current_dir(directory))
}

#[test]
fn a_panic_unjustified_memory_and_an_endless_loop_are_reported() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    for (target, input, code, text) in [
        ("panic", "0161", 0, "accepted"),
        ("panic", "0261", 1, "planted-panic panicked at"),
        ("memory", "01", 1, "bytes of memory"),
        ("memory", "ff", 1, "bytes of memory"),
        ("loop", "00", 1, "planted-loop is not done after"),
    ] {
        fs::write(directory.path().join("input"), input)?;
        fuzz(directory.path(), &format!("--target planted-{target} --input input")).says(code, &[text]);
    }
    Ok(())
}

#[test]
#[ignore = "builds the engine: run by .ci/full"]
fn every_target_bears_broken_input() {
    fuzz(&workspace(), "--inputs 2000").prints(0, &["| resp "]);
}

#[test]
#[ignore = "builds the engine: run by .ci/run"]
fn the_engine_follows_its_seed_and_saves_the_shortest_failing_input() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let fuzz = |arguments: &str| fuzz(directory.path(), arguments);
    let table = |seed| fuzz(&format!("--target resp --inputs 2000 --seed {seed}")).done();
    assert!(table(1) == table(1) && table(1) != table(2));
    fuzz("--target planted-easy --inputs 9").reports(1, &["planted-easy is badly fed: it accepted 10 of 10 inputs"]);

    let again = "--target planted-panic --input target/fuzz/planted-panic-1.hex";
    fuzz("--target planted-panic --inputs 2000").reports(1, &["planted-panic panicked at", again]);
    assert_eq!(fs::read_to_string(directory.path().join("target/fuzz/planted-panic-1.hex"))?.trim().len(), 2);
    fuzz(again).reports(1, &["planted-panic panicked at"]);
    fuzz("--target planted-memory --inputs 2000").reports(1, &["bytes of memory", "planted-memory-1.hex"]);
    Ok(())
}
