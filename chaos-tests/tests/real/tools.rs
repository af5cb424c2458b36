//! Redis's own tools against nodes of a region, also one that leads nothing.

use crate::{app::required, limited};
use anyhow::{Context, ensure};
use sojourn_cluster::backend::REQUEST_TIMEOUT;
use sojourn_test_kit::{
    Child, Launch,
    cluster::{Region, Spec},
    run, wait_until,
};
use std::{
    collections::BTreeSet,
    path::Path,
    time::{Duration, Instant},
};

/// What redis-benchmark is asked to run.
const TESTS: &str = "set,get,incr,hset,sadd,zadd,mset";

/// How long a tool may take to show something on a busy machine.
const TOOL_TIMEOUT: Duration = Duration::from_secs(180);

/// Runs a tool, and up to so many times more if the node has looked in vain for a leader for as long as nodes do: a machine that stands
/// still may cost a shard its leader. Some tools end with an error then, others print it.
fn run_again(times: usize, program: &Path, port: u16, arguments: &[&str]) -> anyhow::Result<String> {
    let mut left = times;
    loop {
        let began = Instant::now();
        let said = run(limited(program).args(["-p", &port.to_string()]).args(arguments));
        let text = said.as_ref().map_or_else(ToString::to_string, Clone::clone);
        if left == 0 || !text.contains("has no leader") || began.elapsed() < REQUEST_TIMEOUT {
            return said;
        }
        left -= 1;
    }
}

/// Runs redis-benchmark, which ends at the first error that it is answered: so one refusal is forgiven, but not two in a row.
fn benchmark(program: &Path, port: u16, arguments: &[&str]) -> anyhow::Result<String> {
    run_again(1, program, port, arguments)
}

/// Has it run all commands.
fn all_commands(program: &Path, port: u16, arguments: &[&str]) -> anyhow::Result<()> {
    let said = benchmark(program, port, &[&["-t", TESTS, "--csv"], arguments].concat())?;
    let done = said.lines().filter(|line| !line.starts_with("\"test\"")).count();
    ensure!(done == TESTS.split(',').count(), "redis-benchmark {arguments:?} printed {said}");
    Ok(())
}

#[test]
fn the_tools_of_redis_work_at_any_node() -> anyhow::Result<()> {
    let _cpu = sojourn_test_kit::budget::reserve_all();
    let programs = ["redis-cli", "redis-benchmark"].map(required);
    let [Some(cli), Some(benchmark)] = programs else { return Ok(()) };
    // One shard: two of three nodes lead nothing.
    let region = Region::start(&Spec { shards: 1, ..Spec::default() })?;
    redis_cli_looks_at_a_node_that_leads_nothing(&cli, &region)?;
    redis_benchmark_runs_against_any_node_and_overload_is_slow_but_no_error(&benchmark, &region)
}

fn redis_benchmark_runs_against_any_node_and_overload_is_slow_but_no_error(
    program: &Path,
    region: &Region,
) -> anyhow::Result<()> {
    for node in region.nodes() {
        all_commands(program, node.resp.port(), &["-n", "500"])?;
        all_commands(program, node.resp.port(), &["-n", "1600", "-P", "16"])?;
    }
    let leader = region.lead("any")?.node;
    let other = &region.nodes()[(leader + 1) % region.nodes().len()];
    // More than a hundred thousand writes at once, seconds of work for a debug build.
    let all_at_once = ["-t", "mset", "-n", "12800", "-c", "200", "-P", "64", "--csv"];
    benchmark(program, other.resp.port(), &all_at_once).map(drop)
}

fn redis_cli_looks_at_a_node_that_leads_nothing(program: &Path, region: &Region) -> anyhow::Result<()> {
    let leader = region.lead("any")?.node;
    let node = &region.nodes()[(leader + 1) % region.nodes().len()];
    let port = node.resp.port();
    let cli = |arguments: &[&str]| run_again(10, program, port, arguments);

    let wanted = BTreeSet::from_iter((0..250).map(|number| format!("sess:{number}")));
    for key in &wanted {
        ensure!(cli(&["SET", key, "value"])?.trim() == "OK");
    }
    cli(&["HSET", "hash", "a", "1", "b", "2"])?;
    let scanned: BTreeSet<String> = cli(&["--scan", "--pattern", "sess:*"])?.lines().map(str::to_owned).collect();
    assert_eq!(scanned, wanted);

    let big = cli(&["--bigkeys"])?;
    for line in ["Sampled 251 keys in the keyspace!", "Biggest   hash found '\"hash\"' has 2 fields"] {
        ensure!(big.contains(line), "{line} in {big}");
    }
    let help = cli(&["help"])?;
    ensure!(help.contains("help @<group>"), "{help}");
    ensure!(cli(&["COMMAND", "DOCS", "get"])?.contains("summary"));

    let directory = tempfile::tempdir()?;
    // A line at a time, though nobody looks.
    let stat = Launch::new("stat", "stdbuf", directory.path()).arguments(["-oL".as_ref(), program.as_os_str()]);
    let stat = Child::start(stat.arguments(["-p", &port.to_string(), "--stat", "-i", "0.1"]))?;
    let figures = |line: &str| line.starts_with("251 ");
    wait_until("redis-cli to show figures", TOOL_TIMEOUT, || {
        stat.tail().lines().filter(|line| figures(line)).count() > 1
    })
    .with_context(|| stat.tail())
}
