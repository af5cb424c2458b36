//! `sojourn manual`: man pages and completions, made from the commands themselves.
//!
//! Packages are built with it, so what they install always describes the program beside it.

use super::command;
use anyhow::Context;
use clap::Args;
use clap_complete::{Shell, generate};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Generate man pages and shell completions for bash, zsh and fish
///
/// The output has the layout of /usr/share, so `sojourn manual /usr/local/share` installs it on this machine.
#[derive(Debug, Args)]
pub struct ManualArgs {
    /// Output directory, such as /usr/local/share
    #[arg(value_name = "DIRECTORY")]
    directory: PathBuf,
}

/// Where each shell looks for the completions of a program.
const COMPLETIONS: [(Shell, &str); 3] = [
    (Shell::Bash, "bash-completion/completions/sojourn"),
    (Shell::Zsh, "zsh/site-functions/_sojourn"),
    (Shell::Fish, "fish/vendor_completions.d/sojourn.fish"),
];

/// Runs the command.
///
/// # Errors
/// A file cannot be written.
pub fn run(ManualArgs { directory }: &ManualArgs) -> anyhow::Result<()> {
    let pages = directory.join("man/man1");
    make(&pages)?;
    let mut all = command().disable_help_subcommand(true);
    all.build();
    write_pages(&all, &pages).with_context(|| format!("cannot write to {}", pages.display()))?;
    for (shell, file) in COMPLETIONS {
        let (file, mut script) = (directory.join(file), Vec::new());
        generate(shell, &mut command(), "sojourn", &mut script);
        make(file.parent().unwrap_or(directory))?;
        fs::write(&file, script).with_context(|| format!("cannot write {}", file.display()))?;
    }
    Ok(())
}

/// Writes a page for a command and for each one below it.
fn write_pages(command: &clap::Command, directory: &Path) -> std::io::Result<()> {
    for below in command.get_subcommands().filter(|below| !below.is_hide_set()) {
        write_pages(below, directory)?;
    }
    let page = clap_mangen::Man::new(command.clone()).manual("Sojourn");
    page.source(concat!("sojourn ", env!("CARGO_PKG_VERSION"))).generate_to(directory).map(drop)
}

fn make(directory: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()))
}
