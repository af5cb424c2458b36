//! Says what a command will do, and asks whether it shall.
//!
//! Only somebody at a terminal is asked. Scripts have decided already: they are told on standard error, and `--dry-run` tells them
//! without doing it.

use super::{
    client::Refused,
    output::{self, Format},
};
use anyhow::{Context, ensure};
use clap::Args;
use rustix::{process::getpid, termios::tcgetpgrp};
use serde::Serialize;
use std::{
    fs::File,
    io::{IsTerminal, Write, stdin, stdout},
};

/// Whether to ask.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct ConsentArgs {
    /// Skip the confirmation prompt
    #[arg(long)]
    yes: bool,
}

/// Whether to do it at all.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct PlanArgs {
    /// Print the plan without changing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Output format of the plan
    #[arg(short, long, value_enum, default_value_t, requires = "dry_run")]
    output: Format,
}

/// Whether somebody is there who can answer.
///
/// If the output goes elsewhere, that is so for a command that was typed: a shell makes it a job of its own, and one in a script
/// it does not.
pub fn is_attended() -> bool {
    let is_typed = || tcgetpgrp(stdin()).is_ok_and(|foreground| foreground == getpid());
    stdin().is_terminal() && (stdout().is_terminal() || is_typed())
}

impl ConsentArgs {
    /// Says what will happen. Somebody at a terminal is asked whether it shall.
    ///
    /// # Errors
    /// It shall not.
    pub fn ask(self, foreseen: &str) -> anyhow::Result<()> {
        self.ask_for(None, foreseen)
    }

    /// The same for what cannot be undone: the answer is the name of what will be gone.
    ///
    /// # Errors
    /// It shall not.
    pub fn ask_for_name(self, name: &str, foreseen: &str) -> anyhow::Result<()> {
        self.ask_for(Some(name), foreseen)
    }

    fn ask_for(self, name: Option<&str>, foreseen: &str) -> anyhow::Result<()> {
        if self.yes || !is_attended() {
            output::say(foreseen);
            return Ok(());
        }
        let question = match name {
            None => format!("{foreseen}Continue? [y/N] "),
            Some(name) => format!("{foreseen}This cannot be undone. Type {name} to continue: "),
        };
        match stdout().is_terminal() {
            true => output::print(&question)?,
            false => File::options().write(true).open("/dev/tty")?.write_all(question.as_bytes())?,
        }
        let mut answer = String::new();
        stdin().read_line(&mut answer).context("cannot read the answer")?;
        ensure!(is_consent(&answer, name), "nothing was changed");
        Ok(())
    }
}

/// Whether an answer is consent: the name, if one has to be typed, or else a yes.
fn is_consent(answer: &str, name: Option<&str>) -> bool {
    match name {
        None => matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"),
        Some(name) => answer.trim() == name,
    }
}

impl PlanArgs {
    /// Prints a plan that is not carried out. `page` writes it for people.
    ///
    /// # Errors
    /// Standard output cannot be written.
    pub fn print<T: Serialize>(self, plan: &T, page: impl FnOnce(&T) -> String) -> anyhow::Result<()> {
        self.output.print(plan, |plan| format!("Nothing was changed. This is what would happen:\n\n{}", page(plan)))
    }
}

/// What is foreseen, or why nothing is. What has to be done must not fail for want of a forecast.
///
/// # Errors
/// It cannot be done either: what was named does not exist, or the caller may not.
pub fn or_why_not(told: anyhow::Result<String>) -> anyhow::Result<String> {
    match told {
        Err(error) if error.downcast_ref::<Refused>().is_some_and(Refused::is_hopeless) => Err(error),
        told => Ok(told.unwrap_or_else(|error| format!("Cannot preview the effect of this command: {error:#}\n"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_answer_is_consent() {
        assert!(["y\n", " Yes \n"].iter().all(|answer| is_consent(answer, None)));
        assert!(!["", "\n", "n\n", "yesterday\n"].iter().any(|answer| is_consent(answer, None)));
        let is_name = |answer| is_consent(answer, Some("shop"));
        assert!(is_name("shop\n") && !is_name("y\n") && !is_name("Shop\n") && !is_name(""));
    }
}
