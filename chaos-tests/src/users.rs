//! `chaos-tests users`: how long it takes to list a user's sessions, and what reading the user adds to a save.

use crate::{
    figures::{at, in_turn},
    scenario::{self, Figure, Figures, Scenario, Step},
};
use anyhow::{Context, ensure};
use clap::Args;
use sojourn_test_kit::{
    client::{
        admin::{ask, set_settings},
        resp::{Client, Reply},
    },
    cluster::{Region, Spec},
    in_parallel,
};
use std::time::Instant;

const SESSIONS_PER_USER: usize = 5;
const LISTINGS: usize = 1_000;

/// Connections that save at once, each one session at a time.
const WRITERS: usize = 16;

/// Rounds with and without reading alternate, so that a drifting machine affects both alike.
const ROUNDS: usize = 7;

/// Measures the listing of a user's sessions, and what reading the user adds to a save.
#[derive(Debug, Args)]
pub struct UsersArgs {
    /// The sessions among which one user's are listed; 0 skips this part.
    #[arg(long, default_value_t = 1_000_000)]
    sessions: usize,
    /// The saves in each round; 0 skips this part.
    #[arg(long, default_value_t = 8_000)]
    saves: usize,
    /// The nodes of the region.
    #[arg(long, default_value_t = 3)]
    nodes: usize,
}

/// Runs the scenario. Fails as [`scenario::run`] does.
pub fn run(&UsersArgs { sessions, saves, nodes }: &UsersArgs) -> anyhow::Result<()> {
    let settings = [("fields", "auto"), ("user_path", "user"), ("after_destroy", "anonymous")];
    let setup = vec![Step::new("settings", move |stage| set_settings(stage.region().nodes(), &settings))];
    let users = sessions.div_ceil(SESSIONS_PER_USER);
    let saving = (saves > 0).then(|| Step::measure("saves", move |stage| measure_saves(stage.region(), saves)));
    let listing = (users > 0).then(|| Step::measure("listing", move |stage| measure_listings(stage.region(), users)));
    let (name, steps) = ("users".to_owned(), saving.into_iter().chain(listing).collect());
    scenario::run(vec![Scenario { name, cluster: Spec::new("na", nodes), setup, steps, ..Scenario::default() }])
}

fn measure_saves(region: &Region, saves: usize) -> Figures {
    let plain = r#"{"namespace":"plain","settings":{"db":"1"}}"#;
    ask(region.first().http, "POST", "/v1/namespaces", plain)?;
    let mut figures = Vec::new();
    for format in [Format::Json, Format::Pickle, Format::Php, Format::MessagePack] {
        let [unread, read, added] = in_turn(ROUNDS, &[format], |_, &format| {
            let (without, with) = (save_cost_us(region, 1, format, saves)?, save_cost_us(region, 0, format, saves)?);
            Ok([without, with, 100.0 * (with / without - 1.0)])
        })?[0];
        ensure!(count_sessions(&mut region.first().connect()?, "0-0")? == 1, "no user was found in {format:?}");
        let line = [
            Figure::new("session", format.session("0-0").len() as f64, "bytes"),
            Figure::new("CPU per save, unread", unread, "µs"),
            Figure::new("with its user", read, "µs"),
            Figure::new("added", added, "%"),
        ];
        figures.extend(line.map(|figure| figure.in_line(&format!("{format:?}"))));
    }
    Ok(figures)
}

/// The CPU time of all nodes for one save in a database.
fn save_cost_us(region: &Region, database: u32, format: Format, saves: usize) -> anyhow::Result<f64> {
    let cpu = || region.nodes().iter().map(|node| node.usage().cpu.as_secs_f64()).sum::<f64>();
    let (before, each) = (cpu(), saves.div_ceil(WRITERS));
    in_parallel(0..WRITERS, |writer| {
        let client = &mut region.first().connect()?;
        ensure!(client.say(&format!("SELECT {database}"))? == Reply::Okay, "no database {database}");
        (0..each).try_for_each(|number| {
            let user = format!("{writer}-{}", number % 100);
            write(client, &[b"SET", user.as_bytes(), &format.session(&user), b"EX", b"3600"])
        })
    })?;
    Ok((cpu() - before) * 1e6 / (each * WRITERS) as f64)
}

fn measure_listings(region: &Region, users: usize) -> Figures {
    in_parallel(0..WRITERS, |writer| {
        let client = &mut region.first().connect()?;
        for sessions in Vec::from_iter((writer..users * SESSIONS_PER_USER).step_by(WRITERS)).chunks(100) {
            let pair = |number: &usize| [format!("sess:{number:032}"), format!(r#"{{"user":{}}}"#, number % users)];
            let words = Vec::from_iter(["MSET".to_owned()].into_iter().chain(sessions.iter().flat_map(pair)));
            write(client, &Vec::from_iter(words.iter().map(String::as_bytes)))?;
        }
        Ok(())
    })?;
    let (mut client, mut times_ms) = (region.first().connect()?, Vec::new());
    for user in (0..LISTINGS).map(|number| (number * users / LISTINGS).to_string()) {
        let began = Instant::now();
        ensure!(count_sessions(&mut client, &user)? == SESSIONS_PER_USER, "sessions of user {user} are missing");
        times_ms.push(began.elapsed().as_secs_f64() * 1e3);
    }
    Ok(vec![
        Figure::count("sessions of a user", SESSIONS_PER_USER as u64),
        Figure::count("of", (users * SESSIONS_PER_USER) as u64),
        Figure::new("p50", at(&mut times_ms, 0.5), "ms"),
        Figure::new("p99", at(&mut times_ms, 0.99), "ms"),
    ])
}

fn count_sessions(client: &mut Client, user: &str) -> anyhow::Result<usize> {
    let reply = client.call(&[b"SOJOURN.SESSIONS", user.as_bytes()])?;
    Ok(reply.as_sequence().with_context(|| format!("the listing failed: {reply:?}"))?.len())
}

fn write(client: &mut Client, command: &[&[u8]]) -> anyhow::Result<()> {
    let reply = client.until_answered(command)?;
    ensure!(reply == Reply::Okay, "a save failed: {reply:?}");
    Ok(())
}

#[derive(Clone, Copy, Debug)]
enum Format {
    Json,
    Pickle,
    Php,
    MessagePack,
}

impl Format {
    /// A session of 15 strings. The user comes last, so all of it has to be read.
    fn session(self, user: &str) -> Vec<u8> {
        let filler = (0..14).map(|number| (format!("field_{number}"), "a value of 24 characters"));
        let members = filler.chain([("user".to_owned(), user)]).map(|(name, value)| match self {
            Self::Json => format!(r#""{name}":"{value}""#).into_bytes(),
            Self::Php => format!(r#"{name}|s:{}:"{value}";"#, value.len()).into_bytes(),
            Self::Pickle => {
                [&*name, value].map(|text| [&[0x8c, text.len() as u8], text.as_bytes(), &[0x94]].concat()).concat()
            }
            Self::MessagePack => {
                [&*name, value].map(|text| [&[0xd9, text.len() as u8], text.as_bytes()].concat()).concat()
            }
        });
        let [head, separator, tail]: [&[u8]; 3] = match self {
            Self::Json => [b"{", b",", b"}"],
            Self::Pickle => [b"\x80\x05}\x94(", b"", b"u."],
            Self::Php => [b"", b"", b""],
            Self::MessagePack => [b"\x8f", b"", b""],
        };
        [head, &Vec::from_iter(members).join(separator), tail].concat()
    }
}
