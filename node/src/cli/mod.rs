//! The `sojourn` command line.
//!
//! Each subcommand has a file with its arguments, its requests and its output. Exit codes: 0 success, 1 failure, 2
//! invalid arguments.

mod audit;
mod certs;
mod client;
mod cluster;
mod config;
mod consent;
mod dev;
mod doctor;
mod flags;
mod follow;
mod keys;
mod machine;
mod manual;
mod migrate;
mod namespace;
mod output;
mod password;
mod profile;
mod rebalance;
mod recover;
#[cfg(test)]
mod reference;
mod region;
mod residency;
mod serve;
mod session;
mod settings;
mod sizing;
mod slots;
mod slow;
mod stats;
mod top;
mod transfer;
mod upgrade;
mod user;
mod watch;
#[cfg(test)]
pub(crate) mod written_commands;

use clap::{CommandFactory, Parser, Subcommand};
use std::ffi::OsString;

const EXIT_CODES: &str = "\
Exit codes:
  0  success
  1  failure; the error message gives the cause and the fix
  2  invalid arguments
`sojourn doctor` and `sojourn settings diff` have their own exit codes.";

/// A replicated, multi-region session store for web applications that speaks the Redis protocol.
///
/// To try it, run `sojourn dev`: it starts a local cluster without configuration and prints how to connect.
#[derive(Debug, Parser)]
#[command(name = "sojourn", version = crate::VERSION, after_help = EXIT_CODES)]
#[command(subcommand_required = true, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Dev(dev::DevArgs),
    Serve(serve::ServeArgs),
    Config(config::ConfigArgs),
    Cluster(cluster::ClusterArgs),
    Session(session::SessionArgs),
    Namespace(namespace::NamespaceArgs),
    User(user::UserArgs),
    Settings(settings::SettingsArgs),
    Region(region::RegionArgs),
    Migrate(migrate::MigrateArgs),
    Export(transfer::export::ExportArgs),
    Import(transfer::import::ImportArgs),
    Backup(transfer::backup::BackupArgs),
    Restore(transfer::restore::RestoreArgs),
    Recover(recover::RecoverArgs),
    Certs(certs::CertsArgs),
    Keys(keys::KeysArgs),
    Audit(audit::AuditArgs),
    Doctor(doctor::DoctorArgs),
    Slow(slow::SlowArgs),
    Top(top::TopArgs),
    Sizing(sizing::SizingArgs),
    #[command(hide = true)]
    Manual(manual::ManualArgs),
}

/// All commands with their arguments.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Parses the arguments of this process and runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub fn run() -> anyhow::Result<()> {
    match Cli::parse_from(in_order(std::env::args_os().collect())).command {
        Command::Dev(args) => dev::run(args),
        Command::Serve(args) => serve::run(&args),
        Command::Config(args) => config::run(args),
        Command::Certs(args) => certs::run(&args),
        Command::Cluster(args) => ask(cluster::run(args)),
        Command::Session(args) => ask(session::run(args)),
        Command::Namespace(args) => ask(namespace::run(args)),
        Command::User(args) => ask(user::run(args)),
        Command::Settings(args) => ask(settings::run(args)),
        Command::Region(args) => ask(region::run(args)),
        Command::Migrate(args) => ask(migrate::run(args)),
        Command::Export(args) => ask(transfer::export::run(args)),
        Command::Import(args) => ask(transfer::import::run(args)),
        Command::Backup(args) => ask(transfer::backup::run(args)),
        Command::Keys(args) => ask(keys::run(args)),
        Command::Restore(args) => ask(transfer::restore::run(args)),
        Command::Recover(args) => ask(recover::run(args)),
        Command::Audit(args) => ask(audit::run(args)),
        Command::Doctor(args) => ask(doctor::run(args)),
        Command::Slow(args) => ask(slow::run(args)),
        Command::Top(args) => ask(top::run(args)),
        Command::Sizing(args) => sizing::run(&args),
        Command::Manual(args) => manual::run(&args),
    }
}

/// What says whom to ask, and as whom. Only commands that ask a node take these, so the parser has them there.
const WHOM: [&str; 5] = ["--world", "--as", "--ca-cert", "--authority", "--node"];

/// Lets these options stand before the command, too: `sojourn --world prod cluster status`.
fn in_order(mut words: Vec<OsString>) -> Vec<OsString> {
    // `--world prod` are two words, `--world=prod` is one.
    let length = |word: &OsString| {
        let word = word.to_str()?;
        let (name, length) = word.split_once('=').map_or((word, 2), |(name, _)| (name, 1));
        WHOM.contains(&name).then_some(length)
    };
    let mut first = Vec::new();
    while let Some(length) = words.get(1).and_then(length).filter(|length| words.len() > *length) {
        first.extend(words.drain(1..=length));
    }
    // What follows `--` is no option: an id may begin with a hyphen.
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    words.splice(end..end, first);
    words
}

/// Runs a command that only sends requests and waits for answers, for which one thread is enough.
fn ask(work: impl Future<Output = anyhow::Result<()>>) -> anyhow::Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(work)
}

#[cfg(test)]
mod tests {
    #[test]
    fn whom_to_ask_may_be_said_first() {
        let ordered = |line: &str| {
            let words = super::in_order(line.split(' ').map(Into::into).collect());
            words.iter().map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(
            ordered("sojourn --world prod --as ada cluster status"),
            "sojourn cluster status --world prod --as ada"
        );
        assert_eq!(ordered("sojourn --world=prod cluster status"), "sojourn cluster status --world=prod");
        assert_eq!(ordered("sojourn --as ada session get -- -x1"), "sojourn session get --as ada -- -x1");
        for line in ["sojourn cluster status --world prod", "sojourn --version", "sojourn --world", "sojourn"] {
            assert_eq!(ordered(line), line);
        }
        let typed = super::in_order("sojourn --world prod cluster status".split(' ').map(Into::into).collect());
        assert!(super::command().try_get_matches_from(typed).is_ok());
    }

    #[test]
    fn the_ca_certificate_has_two_flags() {
        for flag in ["--ca-cert", "--authority"] {
            let typed = super::in_order(["sojourn", flag, "ca.pem", "cluster", "status"].map(Into::into).to_vec());
            assert!(super::command().try_get_matches_from(typed).is_ok(), "{flag}");
        }
    }

    #[test]
    fn the_tree_of_commands_is_sound() {
        super::command().debug_assert();
    }
}
