//! `sojourn serve`: runs one node, configured by a file, the environment and flags.

use super::flags::{Flags, Table};
use crate::{
    config::{self, Given, KEYS, environment_name, flag_name},
    rebuild::RebuildRequest,
    wrong_clock,
};
use anyhow::Context;
use clap::{Arg, Args};
use sojourn_storage::env::RealEnv;
use std::path::{Path, PathBuf};

/// Run one node.
///
/// Every configuration key can be set by a flag, an environment variable or the configuration file, in that order of
/// precedence. An unknown key is an error. Use `sojourn config check` to validate a file.
#[derive(Debug, Args)]
pub struct ServeArgs {
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE")]
    config: Option<String>,
    /// Print the effective configuration as TOML and exit
    #[arg(long)]
    print_config: bool,
    // Set by `sojourn dev`: the node ends when its parent process, which has this pid, ends.
    #[arg(long, hide = true)]
    parent: Option<i32>,
    // Set by `sojourn dev`: this file says by how much the node's clock is wrong.
    #[arg(long, hide = true)]
    clock: Option<PathBuf>,
    #[command(flatten)]
    rebuild: RebuildRequest,
    #[command(flatten)]
    keys: Flags<Keys>,
}

/// The keys of the configuration.
#[derive(Debug)]
struct Keys;

impl Table for Keys {
    fn flags() -> impl Iterator<Item = Arg> {
        KEYS.iter().map(|key| {
            let default = key.default.map(|value| format!(", default {value}")).unwrap_or_default();
            Arg::new(key.name)
                .long(flag_name(key.name))
                .value_name("VALUE")
                .help(format!("{} [{}{default}]", key.help, environment_name(key.name)))
                .help_heading("Configuration keys")
                // Switches may be given without a value: `--insecure`.
                .num_args(if key.is_switch() { 0..=1 } else { 1..=1 })
                .default_missing_value("true")
        })
    }
}

/// Runs a node until a signal stops it.
///
/// # Errors
/// The configuration has an error, or something keeps the node from running.
pub fn run(args: &ServeArgs) -> anyhow::Result<()> {
    let given = Given::read(args.keys.given.clone(), args.config.as_deref().map(Path::new))?;
    let config = config::NodeConfig { is_dev: args.parent.is_some(), ..given.node()? };
    if args.print_config {
        return super::output::print(&config::describe(&given, Some(&config.derived())));
    }
    if let Some(parent) = args.parent {
        die_with(parent)?;
    }
    crate::telemetry::init_logs(&config.log)?;
    // With one thread, the single-threaded runtime avoids the cost of sharing work between threads.
    let mut runtime = match config.threads {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    if config.threads > 0 {
        runtime.worker_threads(config.threads);
    }
    let runtime = runtime.enable_all().build()?;
    runtime.block_on(async {
        let env = RealEnv::current();
        let env = match &args.clock {
            Some(file) => wrong_clock::follow(env, file.clone()),
            None => env,
        };
        crate::run::serve(env, config, given, args.rebuild.clone()).await
    })
}

/// Lets the kernel kill this process when its parent ends, however that happens.
fn die_with(parent: i32) -> anyhow::Result<()> {
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
        .context("cannot set the parent death signal")?;
    // The parent may have ended before the request to the kernel.
    let now = rustix::process::getppid().map(|pid| pid.as_raw_nonzero().get());
    anyhow::ensure!(now == Some(parent), "the parent process {parent} has exited");
    Ok(())
}
