//! `sojourn session`: shows and ends sessions.

mod erase;
mod prune;
mod trace;

use super::{
    client::{Client, NodeArgs},
    flags::duration,
    output::{self, Format, counted, joined, or_dash, table},
    stats,
    watch::{Shown, WatchArgs},
};
use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use sojourn_admin::{
    api::{
        Counted, Destroyed, Find, Found, List, MoveSession, MovedSession, Page, RevokeOthers, RevokeUser, RevokedUser,
        Session, SetTtl, Which,
    },
    operations,
};
use sojourn_gateway::notation::{about, about_bytes, printable};

const EXAMPLES: &str = "\
Examples:
  sojourn session list --user 7
  sojourn session count --label role=admin --expiring-within 1h
  sojourn session list --pattern 'sess:*' --watch
  sojourn session destroy sess:5f2c...
  sojourn session trace sess:5f2c...
  sojourn session revoke 7";

/// Inspect, delete and revoke sessions.
///
/// A session id is a credential: anyone who has it is logged in. Listings therefore show a hash of the id unless you
/// pass --show-ids. The hash is the same on every node, and the other subcommands accept it in place of the id. Ids
/// never appear in URLs or logs.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct SessionArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Namespace of the sessions
    #[arg(short, long, global = true, value_name = "NAME", default_value = "default")]
    namespace: String,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Show one session
    Get {
        /// Session id; write non-text bytes as \xNN
        id: String,
        /// Also show the session's fields
        #[arg(long)]
        values: bool,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Explain what happened to a session: why its user was logged out, and its state in each region
    Trace {
        /// Session id
        id: String,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// List sessions
    List {
        #[command(flatten)]
        which: Filters,
        /// Maximum number of sessions; 0 for all
        #[arg(long, value_name = "COUNT", default_value_t = 100)]
        limit: u64,
        /// Show session ids instead of hashes; ids are credentials
        #[arg(long)]
        show_ids: bool,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Count sessions
    Count {
        #[command(flatten)]
        which: Filters,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
        #[command(flatten)]
        watch: WatchArgs,
    },
    /// Show the number and size of sessions in each namespace
    Stats(Shown),
    /// Delete a session, which logs its user out
    Destroy {
        /// Session id
        id: String,
    },
    /// Clean up after a session flood: delete sessions that have no user and were used only in their first 2 seconds
    ///
    /// This affects only sessions whose home is the contacted region. The command prints their number first.
    Prune(prune::PruneArgs),
    /// Log a user out everywhere: delete their sessions in all regions and reject logins already in progress
    ///
    /// An unreachable region deletes the sessions as soon as it is reachable again. The output lists such regions and
    /// how long they may still serve the sessions.
    Revoke {
        /// User whose sessions to revoke
        user: String,
        /// Id of a session to keep; repeatable
        #[arg(long, value_name = "ID", conflicts_with = "wait")]
        except: Vec<String>,
        /// Time to wait for unreachable regions, at most 10s
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        wait: Option<u64>,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Erase a user's session contents in all regions, as for a data-protection request
    ///
    /// This revokes the user and deletes their conflict log entries. Nodes then rewrite their files in the background.
    Erase(erase::EraseArgs),
    /// Move a session to another home region, which then orders its writes
    ///
    /// All regions can read and write the session during the move. The command returns when the new home region has
    /// taken over.
    Move {
        /// Session id
        id: String,
        /// New home region
        #[arg(long, value_name = "REGION")]
        to: String,
        /// Allow the move even if the session leaves its data residency area; recorded in the audit log
        #[arg(long)]
        leave_area: bool,
    },
    /// Show or set a session's time to live (TTL)
    Ttl {
        /// Session id
        id: String,
        /// Expire the session after this time unless it is used, such as 30m
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        set: Option<u64>,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
}

impl Act {
    /// The ids that were typed.
    fn ids(&mut self) -> &mut [String] {
        match self {
            Self::Get { id, .. }
            | Self::Trace { id, .. }
            | Self::Destroy { id }
            | Self::Move { id, .. }
            | Self::Ttl { id, .. } => std::slice::from_mut(id),
            Self::Revoke { except, .. } => except,
            Self::List { .. } | Self::Count { .. } | Self::Stats(_) | Self::Prune(_) | Self::Erase(_) => &mut [],
        }
    }
}

/// Selects sessions.
#[derive(Clone, Debug, Args)]
struct Filters {
    /// Only sessions of this user
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Only sessions with this label value, such as role=admin
    #[arg(long, value_name = "NAME=VALUE", value_parser = label)]
    label: Option<(String, String)>,
    /// Only sessions that expire within this time unless they are used, such as 1h
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    expiring_within: Option<u64>,
    /// Only ids that match this glob, such as 'sess:*'
    #[arg(long, value_name = "GLOB")]
    pattern: Option<String>,
}

fn label(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("give a name and a value such as role=admin")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl Filters {
    fn within(self, namespace: &str) -> Which {
        let Self { user, label, expiring_within, pattern } = self;
        Which {
            namespace: namespace.to_owned(),
            user,
            label,
            expiring_within_ms: expiring_within,
            pattern,
            has_user: false,
        }
    }
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: SessionArgs) -> anyhow::Result<()> {
    let SessionArgs { node, namespace, mut act } = args;
    let client = &Client::new(&node);
    for id in act.ids() {
        look_up(client, &namespace, id).await?;
    }
    match act {
        Act::Get { id, values, output } => {
            let body = Find { namespace: namespace.clone(), id, values };
            output.print(&living(client.call(operations::get_session(&body)).await?, &namespace)?, details)
        }
        Act::Trace { id, output } => trace::run(client, namespace, id, output).await,
        Act::List { which, limit, show_ids, output, watch } => {
            let list = List { which: which.within(&namespace), limit: None, from: None, show_ids, listed_as: None };
            let limit = if limit == 0 { u64::MAX } else { limit };
            warn_of_other_areas(client, &namespace).await;
            let answer = async || {
                let page = collect(client, list.clone(), limit).await?;
                output.text(&page.sessions, |_| lines(&page))
            };
            watch.run(answer).await
        }
        Act::Count { which, output, watch } => {
            let which = which.within(&namespace);
            warn_of_other_areas(client, &namespace).await;
            let answer = async || {
                let counted = client.call(operations::count_sessions(&which)).await?;
                output.text(&counted, |counted| count_line(*counted))
            };
            watch.run(answer).await
        }
        Act::Stats(shown) => stats::run(client, shown).await,
        Act::Erase(args) => erase::run(client, namespace, args).await,
        Act::Prune(args) => prune::run(client, namespace, args).await,
        Act::Destroy { id } => {
            let body = Find { namespace: namespace.clone(), id, values: false };
            let Destroyed { destroyed } = client.call(operations::destroy_session(&body)).await?;
            ensure!(destroyed > 0, no_session(&namespace));
            output::print("Session deleted.\n")
        }
        Act::Revoke { user, except, output, .. } if !except.is_empty() => {
            let body = RevokeOthers { namespace, user, except };
            let destroyed = client.call(operations::revoke_other_sessions(&body)).await?;
            output
                .print(&destroyed, |destroyed| format!("Deleted {}.\n", counted(destroyed.destroyed, "other session")))
        }
        Act::Revoke { user, except: _, wait, output } => {
            let body = RevokeUser { namespace: namespace.clone(), user, wait_ms: wait };
            let revoked = client.call(operations::revoke_user(&body)).await?;
            let is_in_vain = revoked.destroyed == 0 && revoked.pending.is_empty() && revoked.indexing.is_empty();
            let doubt = if is_in_vain { knows_no_users(client, &namespace).await } else { None };
            output.print(&revoked, |revoked| doubt.unwrap_or_else(|| revocation(revoked)))
        }
        Act::Move { id, to, leave_area } => {
            let body = MoveSession { namespace, id, to: to.clone(), leave_area };
            let MovedSession { moved } = client.call(operations::move_session(&body)).await?;
            output::print(&match moved {
                true => format!("The session's home region is now {to}.\n"),
                false => format!("The session's home region was already {to}.\n"),
            })
        }
        Act::Ttl { id, set, output } => {
            let name = namespace.clone();
            let found = match set {
                None => client.call(operations::get_session(&Find { namespace: name, id, values: false })).await,
                Some(ttl_ms) => client.call(operations::set_session_ttl(&SetTtl { namespace: name, id, ttl_ms })).await,
            };
            output.print(&living(found?, &namespace)?, |session| format!("{}\n", ends(session)))
        }
    }
}

/// Replaces the hash that a list has shown by the id of its session, if that lives.
async fn look_up(client: &Client, namespace: &str, id: &mut String) -> anyhow::Result<()> {
    if id.strip_prefix('#').is_some_and(|hash| hash.len() == 16 && hash.bytes().all(|byte| byte.is_ascii_hexdigit())) {
        let which = Which { namespace: namespace.to_owned(), ..Which::default() };
        let list = List { which, show_ids: true, listed_as: Some(id.clone()), ..List::default() };
        if let Some(session) = collect(client, list, 1).await?.sessions.pop() {
            *id = session.id;
        }
    }
    Ok(())
}

/// Says so if lists and counts of a namespace lack the sessions of other areas.
pub(super) async fn warn_of_other_areas(client: &Client, namespace: &str) {
    let list = List {
        which: Which { namespace: namespace.to_owned(), ..Which::default() },
        limit: Some(1),
        ..List::default()
    };
    let Ok(Page { area: Some(area), .. }) = client.call(operations::list_sessions(&list)).await else { return };
    let others =
        Vec::from_iter(area.others.iter().map(|(area, regions)| format!("region {} for {area}", regions.join(" or "))));
    output::say(&format!(
        "Warning: {namespace} is pinned, so this covers only area {}. Use --node with a node in {}.\n",
        area.name,
        others.join(", and in ")
    ));
}

/// Says so if a namespace has sessions, and the first page of them names no user. Nodes cannot tell a misspelt path from anonymous sessions.
async fn knows_no_users(client: &Client, namespace: &str) -> Option<String> {
    let which = Which { namespace: namespace.to_owned(), ..Which::default() };
    let Page { sessions, .. } =
        client.call(operations::list_sessions(&List { which, ..List::default() })).await.ok()?;
    (!sessions.is_empty() && sessions.iter().all(|session| session.user.is_none())).then(|| {
        format!(
            "No session of this user was found, so none was deleted. Namespace {namespace} has sessions, but all that were \
             sampled are anonymous. If users are logged in through Redis clients, correct the path:\n  sojourn namespace set {namespace} --fields json \
             --user-path passport.user   # the path of the user id\n"
        )
    })
}

fn living(Found { session }: Found, namespace: &str) -> anyhow::Result<Session> {
    session.with_context(|| no_session(namespace))
}

fn no_session(namespace: &str) -> String {
    format!(
        "no session with this id in namespace {namespace}: it was deleted, has expired, or never existed\n  \
         --namespace selects another namespace; `sojourn session list --show-ids` lists ids"
    )
}

/// Requests pages until there are `limit` sessions, or no more.
async fn collect(client: &Client, mut list: List, limit: u64) -> anyhow::Result<Page> {
    let mut sessions: Vec<Session> = Vec::new();
    loop {
        list.limit = Some(limit - sessions.len() as u64);
        let page = client.call(operations::list_sessions(&list)).await?;
        sessions.extend(page.sessions);
        if page.next.is_none() || sessions.len() as u64 >= limit {
            return Ok(Page { sessions, ..page });
        }
        list.from = page.next;
    }
}

fn lines(page: &Page) -> String {
    if page.sessions.is_empty() {
        let area = page.area.as_ref().map(|area| format!(" in area {}", area.name));
        return format!("No sessions{}.\n", area.unwrap_or_default());
    }
    let columns = ["SESSION", "USER", "LABELS", "KIND", ">SIZE", ">AGE", ">EXPIRES IN"];
    let rows = page.sessions.iter().map(|session| {
        let now = session.ends_at.saturating_sub(session.ttl_ms);
        vec![
            session.id.clone(),
            or_dash(session.user.as_ref()),
            labels(session),
            session.kind.clone(),
            about_bytes(session.bytes),
            about(now.saturating_sub(session.created_at)),
            about(session.ttl_ms),
        ]
    });
    let more = if page.next.is_some() { "More sessions exist: raise --limit, or use 0 for all.\n" } else { "" };
    format!("{}{more}", table(&columns, rows))
}

fn labels(session: &Session) -> String {
    let pairs: Vec<String> = session.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    joined(&pairs, " ")
}

fn count_line(Counted { sessions, bytes }: Counted) -> String {
    let average = bytes.checked_div(sessions).map(|average| format!(", {} each", about_bytes(average)));
    format!("{}, {}{}\n", counted(sessions, "session"), about_bytes(bytes), average.unwrap_or_default())
}

fn revocation(revoked: &RevokedUser) -> String {
    let RevokedUser { revocation_epoch: _, destroyed, acknowledged, pending, bound_ms, indexing } = revoked;
    let sessions = counted(*destroyed, "session");
    let mut ended = format!("Deleted {sessions}. The user is logged out in {}.\n", acknowledged.join(", "));
    if !indexing.is_empty() {
        ended += &format!(
            "Warning: existing sessions are still being indexed by `user_path` in {}. Those saved before it was set \
             stay valid until the indexing finds and deletes them.\n",
            indexing.join(", ")
        );
    }
    if pending.is_empty() {
        return ended;
    }
    let until = match bound_ms {
        Some(0) => "The lease there has expired, so the sessions are no longer served".to_owned(),
        Some(ms) => format!("Until then, the sessions may still be served there, for at most {}", about(*ms)),
        None => "Until then, the sessions may still be served there, with no time limit".to_owned(),
    };
    format!("{ended}Pending in {} (unreachable) until contact is restored. {until}.\n", pending.join(", "))
}

fn ends(session: &Session) -> String {
    let latest = session.ends_at_latest.saturating_sub(session.ends_at);
    let idle = session.idle_timeout_ms.map(|ms| format!(" unless it is used (idle timeout {})", about(ms)));
    let latest = if idle.is_some() && latest > 0 {
        format!(", and in {} at the latest", about(session.ttl_ms.saturating_add(latest)))
    } else {
        String::new()
    };
    format!("expires in {}{}{latest}", about(session.ttl_ms), idle.unwrap_or_default())
}

fn details(session: &Session) -> String {
    let now = session.ends_at.saturating_sub(session.ttl_ms);
    let ago = |stamp: u64| format!("{} ago", about(now.saturating_sub(stamp)));
    let facts = [
        ("session", printable(&session.id)),
        ("user", or_dash(session.user.as_ref())),
        ("labels", labels(session)),
        ("kind", session.kind.clone()),
        ("size", format!("{} in {}", about_bytes(session.bytes), counted(session.field_count, "field"))),
        ("created", ago(session.created_at)),
        ("written", ago(session.written_at)),
        ("expiry", ends(session)),
        ("version", session.version.clone()),
        ("home", session.home.clone()),
    ];
    let facts: String = facts.iter().map(|(name, value)| format!("{name:<9}{value}\n")).collect();
    let fields = session.fields.iter().flatten().map(|(name, value)| match name.as_str() {
        "" => format!("\n{value}\n"),
        name => format!("  {name}: {value}\n"),
    });
    let fields: String = fields.collect();
    let heading = if session.fields.is_some() { "fields\n" } else { "" };
    format!("{facts}{heading}{fields}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn session() -> Session {
        Session {
            id: "#00ff".to_owned(),
            kind: "hash".to_owned(),
            user: Some("7".to_owned()),
            labels: BTreeMap::from([("role".to_owned(), "admin".to_owned())]),
            created_at: 1_000_000,
            written_at: 1_050_000,
            ends_at: 2_900_000,
            ttl_ms: 1_754_000,
            ends_at_latest: 90_000_000,
            idle_timeout_ms: Some(1_800_000),
            version: "1.0.5".to_owned(),
            home: "eu".to_owned(),
            field_count: 2,
            bytes: 1_536,
            fields: None,
        }
    }

    #[test]
    fn a_list_lines_up_and_says_when_there_is_more() {
        let page = Page { sessions: vec![session()], next: Some(sojourn_admin::api::Place::default()), area: None };
        assert_eq!(
            lines(&page),
            "SESSION  USER  LABELS      KIND     SIZE    AGE  EXPIRES IN\n\
             #00ff    7     role=admin  hash  1.5 KiB  2m26s      29m14s\n\
             More sessions exist: raise --limit, or use 0 for all.\n"
        );
    }

    #[test]
    fn an_end_says_whether_use_moves_it() {
        let mut session = session();
        assert_eq!(ends(&session), "expires in 29m14s unless it is used (idle timeout 30m), and in 1d at the latest");
        session.idle_timeout_ms = None;
        assert_eq!(ends(&session), "expires in 29m14s");
    }

    #[test]
    fn a_revocation_says_who_is_missing_and_for_how_long() {
        let everywhere = RevokedUser {
            indexing: Vec::new(),
            revocation_epoch: 3,
            destroyed: 1,
            acknowledged: vec!["na".to_owned(), "eu".to_owned()],
            pending: Vec::new(),
            bound_ms: Some(0),
        };
        assert_eq!(revocation(&everywhere), "Deleted 1 session. The user is logged out in na, eu.\n");
        let indexing = RevokedUser { indexing: vec!["eu".to_owned()], ..everywhere.clone() };
        assert!(revocation(&indexing).contains("still being indexed by `user_path` in eu"));
        let bounded = RevokedUser { pending: vec!["apac".to_owned()], bound_ms: Some(20_000), ..everywhere };
        assert!(revocation(&bounded).ends_with(
            "Pending in apac (unreachable) until contact is restored. Until then, the sessions may still be served \
             there, for at most 20s.\n"
        ));
        let expired = RevokedUser { bound_ms: Some(0), ..bounded.clone() };
        assert!(revocation(&expired).ends_with("The lease there has expired, so the sessions are no longer served.\n"));
        let unbounded = RevokedUser { bound_ms: None, ..bounded };
        assert!(revocation(&unbounded).contains("may still be served there, with no time limit"));
    }

    #[test]
    fn counts_of_nothing_have_no_average() {
        assert_eq!(count_line(Counted { sessions: 0, bytes: 0 }), "0 sessions, 0 B\n");
        assert_eq!(count_line(Counted { sessions: 1, bytes: 12 }), "1 session, 12 B, 12 B each\n");
        assert_eq!(count_line(Counted { sessions: 2, bytes: 1_024 }), "2 sessions, 1.0 KiB, 512 B each\n");
    }
}
