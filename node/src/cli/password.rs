//! Reads passwords from a prompt, standard input or the environment, but never from the command line, which every
//! process on the machine can read. Only a slow hash of the password is sent to the node.

use super::{machine::random, output::say};
use anyhow::{Context, ensure};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use sojourn_cluster::api::passwords;
use std::io::{IsTerminal, stdin};

/// The environment variable that may contain the password.
const VARIABLE: &str = "SOJOURN_NAMESPACE_PASSWORD";

/// Whether to set a password.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct PasswordArgs {
    /// Set a password, read from SOJOURN_NAMESPACE_PASSWORD, else a prompt, else the first line of standard input
    #[arg(long)]
    password: bool,
}

impl PasswordArgs {
    /// Whether a password is to be set.
    pub fn is_wanted(self) -> bool {
        self.password
    }

    /// The hash of the new password, if one is to be set.
    ///
    /// # Errors
    /// The password is empty or cannot be read.
    pub fn hash(self) -> anyhow::Result<Option<String>> {
        if !self.password {
            return Ok(None);
        }
        let password = new_secret(VARIABLE)?;
        Ok(Some(passwords::hash(password.as_bytes(), &random::<16>()?)))
    }
}

/// A new password: from the environment variable, from a prompt, or from standard input.
///
/// # Errors
/// The password is empty or cannot be read.
pub fn new_secret(variable: &str) -> anyhow::Result<String> {
    let password = match std::env::var(variable) {
        Ok(password) => password,
        Err(_) if stdin().is_terminal() => ask()?,
        Err(_) => line()?,
    };
    ensure!(!password.is_empty(), "the password is empty: enter one, or omit --password");
    Ok(password)
}

/// Asks for the password of a user who exists.
///
/// # Errors
/// There is nobody to ask.
pub fn ask_for(user: &str) -> anyhow::Result<String> {
    ensure!(stdin().is_terminal(), "no password for {user}: set SOJOURN_PASSWORD or SOJOURN_TOKEN");
    hidden(&format!("Password for {user}: "))
}

fn ask() -> anyhow::Result<String> {
    let password = hidden("Password: ")?;
    ensure!(password == hidden("Repeat password: ")?, "the passwords do not match: try again");
    Ok(password)
}

/// Reads a line without showing it on the terminal.
fn hidden(prompt: &str) -> anyhow::Result<String> {
    say(prompt);
    let shown = tcgetattr(stdin())?;
    let mut unseen = shown.clone();
    unseen.local_modes.remove(LocalModes::ECHO);
    tcsetattr(stdin(), OptionalActions::Now, &unseen)?;
    let line = line();
    tcsetattr(stdin(), OptionalActions::Now, &shown)?;
    say("\n");
    line
}

fn line() -> anyhow::Result<String> {
    let mut line = String::new();
    stdin().read_line(&mut line).context("cannot read the password")?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
