//! The simulation, run as anybody runs it: it notices bugs, and what it has shown once it shows again.

use crate::beside;
use sojourn_test_kit::said;

/// What the command prints for a seed that breaks nothing.
#[track_caller]
fn run(options: &[&str]) -> String {
    said(beside(env!("CARGO_BIN_EXE_chaos-tests")).arg("sim").args(options)).done()
}

/// Addresses, hash seeds and the order of threads differ from process to process; a run must depend on none of them.
#[test]
fn one_seed_is_one_trace_in_every_process() {
    let options = |seed: &'static str| ["--seed", seed, "--nodes", "3", "--seconds", "4"];
    // One with an operator.
    let first = run(&options("6"));
    assert!(first.contains("seed 6: trace "), "no trace in {first}");
    assert_eq!(first, run(&options("6")));
    let trace = |shown: &str| shown.split("trace ").nth(1).map(str::to_owned);
    assert_ne!(trace(&first), trace(&run(&options("5"))), "the trace says nothing about the run");
}

#[test]
fn one_seed_of_a_world_is_one_trace_in_every_process() {
    let options = ["--seed", "4", "--regions", "3", "--seconds", "2"];
    let first = run(&options);
    assert!(first.contains("seed 4: trace "), "no trace in {first}");
    assert_eq!(first, run(&options));
}

#[test]
fn the_search_for_a_planted_bug_starts_at_any_seed() {
    let shown = run(&["--prove", "--plant", "rename-keeps-both", "--first-seed", "123456"]);
    assert!(shown.lines().any(|line| line.starts_with("rename-keeps-both") && line.contains("replicas")), "{shown}");
}
