//! `sojourn config`: what a configuration says, and what is wrong with it. Nothing is started or asked.

use super::output::{self, json};
use crate::{
    config::{Form, Given, KEYS, NodeConfig, Texts, describe, describe_as_json},
    key_ring_file,
    telemetry::misspelled_level,
};
use anyhow::{bail, ensure};
use clap::{Args, Subcommand, ValueEnum};
use sojourn_cluster::geo::geo_ip;
use sojourn_consensus::certificates::{Certificates, ClientTls};
use sojourn_core::region::Member;
use sojourn_storage::env::RealEnv;
use std::{
    fs::File,
    path::{Path, PathBuf},
};

const EXAMPLES: &str = "\
Examples:
  sojourn config check node.toml                # report every error with its line number
  sojourn config show --effective node.toml     # print the effective value of every key";

/// Validate a configuration, or show its values and their sources
///
/// Environment variables override the file, as they do for `sojourn serve`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct ConfigArgs {
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Validate a configuration and report every error
    Check {
        /// Configuration file [default: /etc/sojourn/node.toml]
        file: Option<PathBuf>,
    },
    /// Show the configured values and the source of each
    Show {
        /// Configuration file [default: /etc/sojourn/node.toml]
        file: Option<PathBuf>,
        /// Show the effective value of every key, including defaults
        #[arg(long)]
        effective: bool,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
}

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A reusable configuration file, without secrets
    #[default]
    Toml,
    /// The value and source of each key
    Json,
}

/// Where the package has its configuration.
const INSTALLED: &str = "/etc/sojourn/node.toml";

/// Runs the command.
///
/// # Errors
/// All that is wrong with the configuration.
pub fn run(args: ConfigArgs) -> anyhow::Result<()> {
    let installed = || Some(PathBuf::from(INSTALLED)).filter(|file| file.exists());
    match args.act {
        Act::Check { file } => {
            let file = file.or_else(installed);
            ensure!(file.is_some(), "{INSTALLED} does not exist: pass the file to check");
            let given = Given::read(Texts::new(), file.as_deref())?;
            let config = given.node()?;
            check_usable(&config)?;
            super::ask(check_contents(&config))?;
            output::print(&summary(&given, &config))
        }
        Act::Show { file, effective, output } => {
            let given = Given::read(Texts::new(), file.or_else(installed).as_deref())?;
            let derived = given.node()?.derived();
            let derived = effective.then_some(&derived);
            output::print(&match output {
                Format::Toml => describe(&given, derived),
                Format::Json => json(&describe_as_json(&given, derived))?,
            })
        }
    }
}

/// Fails on what a node would accept as a configuration, but not do as meant.
fn check_usable(config: &NodeConfig) -> anyhow::Result<()> {
    if let Some(word) = misspelled_level(&config.log.level) {
        bail!("`log.level` has {word:?}, which is neither a level nor a module; use error, warn, info, debug or trace");
    }
    for (key, file) in [("geo.database", &config.geo.database), ("sealing.keys", &config.sealing_keys)] {
        // Without its directory, the configuration is probably for another machine.
        let has_directory = |file: &&PathBuf| file.parent().is_some_and(|it| it.as_os_str().is_empty() || it.is_dir());
        if let Some(file) = file.as_ref().filter(has_directory).filter(|file| matches!(file.try_exists(), Ok(false))) {
            bail!("`{key}` is {}, which does not exist, so the node would not start; correct the path", file.display());
        }
    }
    Ok(())
}

/// Loads the files as a node would. Those that this user cannot open may be for another machine or user.
async fn check_contents(config: &NodeConfig) -> anyhow::Result<()> {
    let (env, is_here) = (RealEnv::current(), |file: &PathBuf| File::open(file).is_ok());
    if let Some(file) = &config.geo.database
        && is_here(file)
    {
        geo_ip::load(&env, file).await?;
    }
    if let Some(file) = &config.sealing_keys
        && is_here(file)
    {
        key_ring_file::read(file)?;
    }
    if let Some(tls) = &config.tls
        && [&tls.certificate, &tls.key, &tls.authority].into_iter().all(is_here)
    {
        Certificates::open(&env, tls)?;
    }
    if let Some(tls) = &config.client_tls
        && [&tls.certificate, &tls.key].into_iter().chain(&tls.authority).all(is_here)
    {
        ClientTls::open(&env, tls)?;
    }
    Ok(())
}

/// What a good configuration means, so that people see whether it is what they meant.
fn summary(given: &Given, config: &NodeConfig) -> String {
    let node = config.join.is_none().then(|| config.founder_id());
    let mut lines =
        vec![format!("The configuration is valid: {} of region {}.", config.name_of(node), config.region.1)];
    match &config.join {
        Some(member) => lines.push(format!("It joins the region through {member}.")),
        None => {
            let names: Vec<&str> = config.founders.iter().map(|Member { name, .. }| name.as_str()).collect();
            lines.push(format!("Initial members of the region: {}.", names.join(", ")));
        }
    }
    let others: Vec<&str> = config.other_regions.neighbours.values().map(|region| region.name.as_str()).collect();
    if !others.is_empty() {
        lines.push(format!("Other regions: {}.", others.join(", ")));
    }
    let listen = config.listen;
    lines.push(format!(
        "It listens on {} for nodes, {} for Redis clients, {} for gRPC and {} for HTTP.",
        listen.peers, listen.resp, listen.grpc, listen.http
    ));
    lines.extend(missing_files(given));
    lines.push(String::new());
    lines.join("\n")
}

/// Notes about files that are not on this machine. The configuration may be for another one.
fn missing_files(given: &Given) -> impl Iterator<Item = String> {
    let sources = given.sources();
    let files = KEYS.iter().filter(|key| matches!(key.form, Form::File));
    files.filter_map(move |key| {
        let file = sources.iter().find_map(|texts| texts.get(key.name))?;
        let is_there = Path::new(file).exists();
        (!is_there).then(|| {
            format!("Warning: {file} (`{}`) does not exist on this machine, so a node would not start here.", key.name)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_level_or_file_name_fails_the_check() {
        let check = |key: &str, value: &str| {
            let config = NodeConfig::from_texts(&[&[(key.to_owned(), value.to_owned())].into()]).expect("accepted");
            check_usable(&config).map_err(|error| error.to_string())
        };
        for (key, value) in [("log.level", "info."), ("geo.database", "/no.mmdb"), ("sealing.keys", "no-keys")] {
            assert!(check(key, value).is_err_and(|error| error.contains(key) && error.contains(value)), "{key}");
        }
        assert_eq!(check("sealing.keys", "/of/another/machine"), Ok(()));
    }

    #[test]
    fn a_summary_says_what_was_understood() {
        let texts = [
            ("members", "na-1=10.0.0.1,na-2=10.0.0.2"),
            ("node.name", "na-2"),
            ("insecure", "true"),
            ("sealing.keys", "/nowhere/keys"),
        ];
        let texts: Texts = texts.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let given = Given::from(texts);
        let told = summary(&given, &given.node().expect("a good configuration"));
        for part in [
            "na-2 of region na",
            "Initial members of the region: na-1, na-2",
            "0.0.0.0:7401 for Redis",
            "/nowhere/keys (`sealing.keys`)",
        ] {
            assert!(told.contains(part), "{part}: {told}");
        }
    }
}
