//! Watches what a command has set in motion until it is done: a bar on a terminal, lines elsewhere.
//!
//! The work goes on whether somebody watches or not.

use super::{
    client::Client,
    consent::is_attended,
    output::{self, OVERWRITE, bar, first_line},
};
use anyhow::Context;
use clap::Args;
use std::{
    io::{IsTerminal, stdout},
    time::{Duration, Instant},
};

/// Whether to wait until it is done.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct FollowArgs {
    /// Wait for completion (the default on a terminal)
    #[arg(long, conflicts_with = "no_wait")]
    wait: bool,
    /// Return without waiting for completion
    #[arg(long)]
    no_wait: bool,
}

/// How far something is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// So much of all is done.
    Going {
        /// How many steps are done.
        done: u64,
        /// Of how many.
        of: u64,
        /// What is left, without a full stop.
        what: String,
    },
    /// Nothing happens any more. This says what came of it.
    Over(String),
    /// It cannot finish, for this reason.
    Failed(String),
}

/// How often to look.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// For how long nobody has to answer.
const PATIENCE: Duration = Duration::from_secs(300);

impl FollowArgs {
    /// Waits also if nobody watches.
    pub const WAITING: Self = Self { wait: true, no_wait: false };

    /// Whether the command waits for completion.
    pub fn waits(self) -> bool {
        !self.no_wait && (self.wait || is_attended())
    }

    /// Looks again and again until it is over, if somebody watches or waits. If a node does not answer, another one is asked.
    ///
    /// # Errors
    /// No node has answered for minutes, or the operation has failed.
    pub async fn run(
        self,
        client: &Client,
        look: impl AsyncFn(&Client) -> anyhow::Result<Progress>,
    ) -> anyhow::Result<()> {
        if !self.waits() {
            return Ok(());
        }
        let (mut client, mut answered, mut said) = (client.with_members().await, Instant::now(), String::new());
        let (is_bar, mut most) = (stdout().is_terminal(), 0);
        if is_bar {
            output::print("Ctrl-C stops waiting; the operation continues in the background.\n")?;
        }
        loop {
            let looked = look(&client).await;
            let text = match looked {
                Ok(Progress::Over(what)) => {
                    let start = if is_bar { OVERWRITE } else { "" };
                    return output::print(&format!("{start}{what}\n"));
                }
                Ok(Progress::Going { done, of, what }) => {
                    answered = Instant::now();
                    // Parts that are done may not be listed any more, and a bar only grows.
                    most = most.max(of);
                    let done = most.saturating_sub(of.saturating_sub(done));
                    line(done, most, what, is_bar)
                }
                Ok(Progress::Failed(why)) => anyhow::bail!(why),
                Err(error) if answered.elapsed() > PATIENCE => {
                    return Err(error).context("no progress information for five minutes");
                }
                Err(error) => {
                    client.turn_to_another();
                    format!("trying another node: {}", first_line(&error))
                }
            };
            if is_bar {
                // A line that is wrapped could not be written over.
                let columns = output::terminal_size().map_or(usize::MAX, |(_, columns)| columns - 1);
                output::print(&format!("{OVERWRITE}{}", text.chars().take(columns).collect::<String>()))?;
            } else if text != said {
                output::print(&format!("{text}\n"))?;
                said = text;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

fn line(done: u64, of: u64, what: String, is_bar: bool) -> String {
    if is_bar { format!("{} {what}", bar(done, of)) } else { what }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bar_is_as_full_as_the_work_is_done() {
        let at = |done, of| line(done, of, "some are left".to_owned(), true);
        assert_eq!(at(0, 0), format!("[{}] some are left", "-".repeat(30)));
        assert_eq!(at(1, 2), format!("[{}{}] some are left", "#".repeat(15), "-".repeat(15)));
        assert_eq!(at(9, 3), format!("[{}] some are left", "#".repeat(30)));
        assert_eq!(line(1, 2, "some".to_owned(), false), "some");
    }
}
