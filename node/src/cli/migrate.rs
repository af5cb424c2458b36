//! `sojourn migrate`: moves the sessions of an application from another store to Sojourn, phase by phase, and back.

use super::{
    client::{Client, NodeArgs},
    consent::{ConsentArgs, is_attended},
    flags::{Flags, Table},
    output::{self, Format},
    watch::Shown,
};
use clap::{Arg, Args, Subcommand};
use sojourn_admin::{
    api::{
        AdvanceMigration, AdvanceWait, BeginMigration, CheckStore, CheckedFor, ListUnreadable, MigrationList,
        MigrationStatus, PauseMigration, RollBack, VerifyMigration,
    },
    operations,
};
use std::time::{Duration, Instant};

mod show;

/// How often a command that waits asks how far the migration is, and how often it tells.
const LOOK_EVERY: Duration = Duration::from_millis(250);
const TELL_EVERY: Duration = Duration::from_secs(5);

/// After this time without progress it stops waiting. The migration goes on by itself when it can.
const STANDS_STILL: Duration = Duration::from_secs(15);

const EXAMPLES: &str = "\
Examples:
  sojourn migrate start shop --url redis://cache:6379 --password-file /etc/sojourn/cache-password --dry-run
  sojourn migrate start shop --url postgres://app@db/shop --password-env SHOP_DB_PASSWORD
  sojourn migrate start shop --url redis://cache.eu:6379 --add --node eu-1:7402
  sojourn migrate status shop --watch
  sojourn migrate advance shop
  sojourn migrate rollback shop --to 1";

/// Migrate an application's sessions from another store to Sojourn, or back, while users stay logged in.
///
/// You point the application at Sojourn once, in phase 1. Each later phase takes one command and can be rolled back.
/// docs/operate/migration.md describes the five phases.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct MigrateArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Start a migration: Sojourn proxies the namespace's requests to the old store
    Start {
        /// Namespace to migrate; it must not have sessions of its own
        namespace: String,
        #[command(flatten)]
        store: Flags<OldStore>,
        /// Initial phase: 1, or 5 to migrate from Sojourn to the other store by rolling back
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=5))]
        phase: u8,
        /// Add the old store of another region to the namespace's migration; --node must be in that region
        #[arg(long)]
        add: bool,
        /// Only run the preflight checks: every node can use the store, and no user would be logged out
        #[arg(long)]
        dry_run: bool,
        /// Start even if the preflight checks fail
        #[arg(long, conflicts_with = "dry_run")]
        force: bool,
        #[command(flatten)]
        consent: ConsentArgs,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Show the progress of migrations and what blocks the next phase
    Status {
        /// Namespace [default: all that are being migrated]
        namespace: Option<String>,
        #[command(flatten)]
        shown: Shown,
    },
    /// Advance to the next phase
    Advance {
        /// Namespace
        namespace: String,
        /// Percentage of sessions written to both stores in phase 2; if already in phase 2, change only the percentage
        #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(0..=100))]
        percent: Option<u8>,
        /// Advance even if the conditions for the next phase are not met
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        consent: ConsentArgs,
    },
    /// Roll back to an earlier phase, once the old store has caught up
    #[command(visible_alias = "roll-back")]
    Rollback {
        /// Namespace
        namespace: String,
        /// Target phase; the current phase cancels a pending rollback [default: the previous phase]
        #[arg(long, value_name = "PHASE", value_parser = clap::value_parser!(u8).range(1..=5))]
        to: Option<u8>,
        #[command(flatten)]
        consent: ConsentArgs,
    },
    /// Pause the backfill of older sessions
    Pause {
        /// Namespace
        namespace: String,
    },
    /// Resume the backfill
    Resume {
        /// Namespace
        namespace: String,
    },
    /// Compare all sessions in both stores, and repair differences in the store that is not serving reads
    Verify {
        /// Namespace
        namespace: String,
        /// Compare a sample of about this many sessions, and repair nothing
        #[arg(long)]
        sessions: Option<u64>,
    },
    /// List entries of the old store that cannot be migrated, as JSON Lines with ids and reasons
    Unreadable {
        /// Namespace
        namespace: String,
    },
    /// Finish the migration in phase 5 (Sojourn keeps the sessions), or abort it in phase 1 (the old store does)
    #[command(visible_alias = "abort")]
    Finish {
        /// Namespace
        namespace: String,
        #[command(flatten)]
        consent: ConsentArgs,
    },
}

/// The settings of the old store.
#[derive(Debug)]
struct OldStore;

/// Settings that the nodes need and the store does not.
const OWN: [(&str, &str, &str); 2] = [
    (
        "client_prefix",
        "TEXT",
        "Key prefix that the application's Redis client uses with Sojourn [default: the old store's prefix, or sess:]",
    ),
    ("rate", "COUNT", "Maximum number of sessions backfilled per second [default: no limit]"),
];

impl Table for OldStore {
    fn flags() -> impl Iterator<Item = Arg> {
        let settings = sojourn_migrate::SETTINGS.iter().map(|setting| (setting.name, setting.value, setting.help));
        settings.chain(OWN).map(|(name, value, help)| {
            let arg = Arg::new(name).long(name.replace('_', "-")).value_name(value).help(help);
            arg.help_heading("Old store").required(name == "url").allow_hyphen_values(true)
        })
    }
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: MigrateArgs) -> anyhow::Result<()> {
    let client = Client::new(&args.node);
    let status: MigrationStatus = match args.act {
        Act::Start { namespace, store: Flags { given: store, .. }, phase, add, dry_run, force, consent, output } => {
            let check = CheckedFor { namespace: Some(namespace.clone()), phase, add };
            let found = client.call(operations::check_store(&check, &CheckStore { store: store.clone() })).await?;
            if dry_run {
                return output.print(&found, |found| show::store(found) + "Nothing was changed.\n");
            }
            // Else the node refuses, and says why.
            if force || found.obstacles.is_empty() {
                consent.ask(&(show::store(&found) + &show::begin(&namespace, phase, add)))?;
            }
            let begun = client
                .call(operations::start_migration(&BeginMigration { namespace, store, phase, force, add }))
                .await?;
            return output.print(&begun, show::status);
        }
        Act::Status { namespace, shown } => {
            let ask = async |client: &Client| match &namespace {
                Some(name) => {
                    Ok(MigrationList { migrations: vec![client.call(operations::get_migration(name)).await?] })
                }
                None => client.call(operations::list_migrations()).await,
            };
            return shown.run(&client, ask, show::all).await;
        }
        Act::Advance { namespace, percent, force, consent } => {
            let now = client.call(operations::get_migration(&namespace)).await?;
            // Scripts are told what has happened, after it has.
            if let Some(foreseen) = show::advance(&now, percent, force).filter(|_| is_attended()) {
                consent.ask(&foreseen)?;
            }
            advance(&client, &namespace, AdvanceMigration { percent, force }).await?
        }
        Act::Rollback { namespace, to, consent } => {
            let now = client.call(operations::get_migration(&namespace)).await?;
            let to_phase = to.unwrap_or(now.current_phase.saturating_sub(1));
            // The node refuses any other, so nothing is to be foreseen.
            if to_phase < now.current_phase
                && let Some(foreseen) = show::roll_back(&now, to_phase)
            {
                consent.ask(&foreseen)?;
            }
            let asked = client.call(operations::roll_back_migration(&namespace, &RollBack { to })).await?;
            let target = asked.returns_to.unwrap_or(to_phase);
            let goes_on = |status: &MigrationStatus| status.returns_to.is_some();
            let status = follow(&client, asked, goes_on).await?;
            let is_overtaken = status.returns_to.unwrap_or(status.current_phase) > target;
            return completed(&status, "rollback", Ending::of(goes_on(&status), is_overtaken));
        }
        Act::Pause { namespace } => {
            client.call(operations::pause_migration(&namespace, &PauseMigration { paused: true })).await?
        }
        Act::Resume { namespace } => {
            client.call(operations::pause_migration(&namespace, &PauseMigration { paused: false })).await?
        }
        Act::Verify { namespace, sessions } => {
            let before = client.call(operations::get_migration(&namespace)).await?;
            let asked = VerifyMigration { sessions: sessions.unwrap_or(u64::MAX) };
            let asked = client.call(operations::verify_migration(&namespace, &asked)).await?;
            let is_overtaken = |status: &MigrationStatus| sessions.is_none() && status.since != before.since;
            let goes_on = |status: &MigrationStatus| sessions.is_none() && status.is_copying() && !is_overtaken(status);
            let status = follow(&client, asked, goes_on).await?;
            return completed(&status, "comparison", Ending::of(goes_on(&status), is_overtaken(&status)));
        }
        Act::Unreadable { namespace } => {
            let mut from = None;
            loop {
                let page = client.call(operations::list_unreadable(&namespace, &ListUnreadable { from })).await?;
                for entry in &page.entries {
                    output::print(&format!("{}\n", serde_json::to_string(entry)?))?;
                }
                from = page.next;
                if from.is_none() {
                    return Ok(());
                }
            }
        }
        Act::Finish { namespace, consent } => {
            let now = client.call(operations::get_migration(&namespace)).await?;
            consent.ask(&show::end(&now))?;
            client.call(operations::end_migration(&namespace)).await?;
            return output::print(&format!("The migration of {namespace} is finished.\n"));
        }
    };
    output::print(&show::status(&status))
}

/// Why a command stopped waiting.
enum Ending {
    Complete,
    /// The work is paused or makes no progress.
    Stalled,
    /// Another change of the migration has ended it.
    Overtaken,
}

impl Ending {
    fn of(goes_on: bool, is_overtaken: bool) -> Self {
        match (is_overtaken, goes_on) {
            (true, _) => Self::Overtaken,
            (false, true) => Self::Stalled,
            (false, false) => Self::Complete,
        }
    }
}

/// Shows the status, and fails unless what was waited for is complete.
fn completed(status: &MigrationStatus, what: &str, ending: Ending) -> anyhow::Result<()> {
    output::print(&show::status(status))?;
    let (namespace, state) = (&status.namespace, if status.paused { "paused" } else { "making no progress" });
    match ending {
        Ending::Complete => Ok(()),
        Ending::Stalled => anyhow::bail!(
            "the {what} is not complete: it is {state}. It continues by itself when it can; follow it with `sojourn \
             migrate status {namespace} --watch`"
        ),
        Ending::Overtaken => anyhow::bail!(
            "the {what} was not seen to complete: the migration was changed meanwhile, and is in phase {}. Check \
             `sojourn migrate status {namespace}`, then try again",
            status.current_phase
        ),
    }
}

/// Begins the next phase. This waits for the comparison before phase 4 by itself, so that it can show the progress.
async fn advance(client: &Client, namespace: &str, asked: AdvanceMigration) -> anyhow::Result<MigrationStatus> {
    let advance = || client.call(operations::advance_migration(namespace, &AdvanceWait { wait: Some(false) }, &asked));
    // Somebody else's comparison may have to end first.
    for _ in 0..2 {
        let refused = match advance().await {
            Ok(advanced) => return Ok(advanced),
            Err(refused) => refused,
        };
        let Ok(now) = client.call(operations::get_migration(namespace)).await else { return Err(refused) };
        let compares =
            now.current_phase == 3 && now.progress.was_copied && (now.is_copying() || now.progress.is_awaited);
        if !compares || follow(client, now, MigrationStatus::is_copying).await?.is_copying() {
            return Err(refused);
        }
    }
    advance().await
}

/// Waits while something `goes_on` and gets on, and says now and then how far it is. Returns the last state.
async fn follow(
    client: &Client,
    mut status: MigrationStatus,
    goes_on: impl Fn(&MigrationStatus) -> bool,
) -> anyhow::Result<MigrationStatus> {
    let (mut moved, mut told) = (Instant::now(), Instant::now());
    while goes_on(&status) && !status.paused && moved.elapsed() < STANDS_STILL {
        tokio::time::sleep(LOOK_EVERY).await;
        let reached = (status.current_phase, status.progress.seen);
        status = client.call(operations::get_migration(&status.namespace)).await?;
        if (status.current_phase, status.progress.seen) != reached {
            moved = Instant::now();
        }
        if status.is_copying() && told.elapsed() >= TELL_EVERY {
            told = Instant::now();
            output::say(&format!("{}\n", show::round(&status)));
        }
    }
    Ok(status)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::written_commands::arguments;

    #[test]
    fn the_settings_of_the_old_store_are_flags() {
        let typed = ["migrate", "start", "shop", "--url", "redis://cache", "--client-prefix", "", "--rate", "500"];
        let MigrateArgs { act, .. } = arguments(typed).expect("understood");
        let Act::Start { namespace, store, phase, .. } = act else { panic!("another command") };
        let expected = [("url", "redis://cache"), ("client_prefix", ""), ("rate", "500")];
        assert_eq!((namespace.as_str(), phase), ("shop", 1));
        assert_eq!(store.given, expected.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        assert!(arguments::<MigrateArgs>(["migrate", "start", "shop"]).is_err(), "a URL is needed");
    }
}
