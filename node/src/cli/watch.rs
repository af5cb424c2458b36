//! `--watch`: repeats a request and replaces the output in place.

use super::{
    client::Client,
    output::{self, Format},
};
use clap::Args;
use serde::Serialize;
use std::{
    io::{IsTerminal, stdout},
    time::Duration,
};

/// Whether and how often to repeat a request.
#[derive(Clone, Copy, Debug, Args)]
pub struct WatchArgs {
    /// Refresh at this interval until Ctrl-C; every 2 seconds if no value is given
    #[arg(short, long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2",
          value_parser = clap::value_parser!(u64).range(1..))]
    watch: Option<u64>,
}

/// How to show an answer, and how often.
#[derive(Clone, Copy, Debug, Args)]
pub struct Shown {
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
    #[command(flatten)]
    watch: WatchArgs,
}

/// The terminal sequence that moves the cursor to the upper left corner and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

impl WatchArgs {
    /// Repeats a request every so many seconds.
    pub fn every(seconds: u64) -> Self {
        Self { watch: Some(seconds) }
    }

    /// Prints the result of `answer`, once or repeatedly. When repeating, an error is told instead of a result, and the
    /// next round tries again.
    ///
    /// # Errors
    /// The error of `answer`, unless it is repeated.
    pub async fn run(self, mut answer: impl AsyncFnMut() -> anyhow::Result<String>) -> anyhow::Result<()> {
        let Some(seconds) = self.watch else { return output::print(&answer().await?) };
        let mut ticks = tokio::time::interval(Duration::from_secs(seconds));
        loop {
            ticks.tick().await;
            match (answer().await, stdout().is_terminal()) {
                (Ok(text), true) => output::print(&format!("{CLEAR}{text}"))?,
                (Ok(text), false) => output::print(&text)?,
                (Err(error), true) => output::print(&format!("{CLEAR}{error:#}\n"))?,
                // Programs that read the answers could not tell it from one.
                (Err(error), false) => output::say(&format!("{error:#}\n")),
            }
        }
    }
}

impl Shown {
    /// Shows what a node answers, once or repeatedly. `page` writes it for people. When repeating, another node is asked if
    /// one does not answer.
    ///
    /// # Errors
    /// The error of `ask`, unless it is repeated.
    pub async fn run<T: Serialize>(
        self,
        client: &Client,
        ask: impl AsyncFn(&Client) -> anyhow::Result<T>,
        page: impl Fn(&T) -> String,
    ) -> anyhow::Result<()> {
        let Self { output, watch } = self;
        let mut client = if watch.watch.is_some() { client.with_members().await } else { client.clone() };
        let answer = async || {
            let answer = ask(&client).await;
            output.text(&answer.inspect_err(|_| client.turn_to_another())?, &page)
        };
        watch.run(answer).await
    }
}
