//! `sojourn region conflicts`: shows the journal of conflicting writes.

use crate::cli::{
    client::Client,
    output::{self, Format, table},
    session::warn_of_other_areas,
};
use clap::Args;
use sojourn_admin::{
    api::{Conflict, Conflicts, ListConflicts},
    operations,
};
use sojourn_gateway::notation::about;

/// Selects the entries, and how they are shown.
#[derive(Clone, Debug, Args)]
pub struct ConflictsArgs {
    /// Only conflicts in this namespace
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Only conflicts in which either version belongs to this user
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Maximum number of entries; 0 for all
    #[arg(long, value_name = "COUNT", default_value_t = 100)]
    limit: u64,
    /// Show session ids instead of hashes; ids are credentials
    #[arg(long)]
    show_ids: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,
}

/// How many names of differences fit on a line.
const NAMES_SHOWN_MAX: usize = 4;

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(client: &Client, args: ConflictsArgs) -> anyhow::Result<()> {
    let ConflictsArgs { namespace, user, limit, show_ids, output } = args;
    warn_of_other_areas(client, namespace.as_deref().unwrap_or("default")).await;
    let left = if limit == 0 { u64::MAX } else { limit };
    let values = output != Format::Table;
    let list = ListConflicts { namespace, user, limit: None, from: None, show_ids, values };
    if output == Format::Json {
        return export(client, list, left).await;
    }
    let mut all = Conflicts { conflicts: Vec::new(), now: 0, next: None };
    let take = |page: Conflicts| {
        all.conflicts.extend(page.conflicts);
        (all.now, all.next) = (page.now, page.next);
        Ok(())
    };
    pages(client, list, left, take).await?;
    output.print(&all.conflicts, |_| lines(all.clone()))
}

/// Prints all entries as one JSON list, page by page, since both values of many sessions may not fit into memory.
async fn export(client: &Client, list: ListConflicts, left: u64) -> anyhow::Result<()> {
    let mut first = true;
    let take = |page: Conflicts| {
        output::print(&listed(&page.conflicts, first)?)?;
        first &= page.conflicts.is_empty();
        Ok(())
    };
    pages(client, list, left, take).await?;
    output::print(if first { "[]\n" } else { "\n]\n" })
}

/// The entries of one page, as a part of a JSON list.
fn listed(conflicts: &[Conflict], mut first: bool) -> anyhow::Result<String> {
    let mut text = String::new();
    for conflict in conflicts {
        text.push_str(if first { "[\n" } else { ",\n" });
        first = false;
        let lines = serde_json::to_string_pretty(conflict)?;
        text.push_str(&lines.lines().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n"));
    }
    Ok(text)
}

/// Hands over one page after the other, until there were `left` entries or the end is reached.
async fn pages(
    client: &Client,
    mut list: ListConflicts,
    mut left: u64,
    mut take: impl FnMut(Conflicts) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    loop {
        list.limit = Some(left);
        let page = client.call(operations::list_conflicts(&list)).await?;
        (left, list.from) = (left.saturating_sub(page.conflicts.len() as u64), page.next);
        take(page)?;
        if left == 0 || list.from.is_none() {
            return Ok(());
        }
    }
}

fn lines(mut page: Conflicts) -> String {
    if page.conflicts.is_empty() {
        return "No conflicts.\n".to_owned();
    }
    let columns = [">WHEN", "HOME", "NAMESPACE", "SESSION", "USER", "KEPT", "DIFFERS"];
    // The entries are in order within each shard only.
    page.conflicts.sort_by_key(|conflict| conflict.at);
    let rows = page.conflicts.iter().map(|conflict| row(page.now, conflict));
    let more = if page.next.is_some() { "More entries exist: raise --limit, or use 0 for all.\n" } else { "" };
    format!("{}{more}", table(&columns, rows))
}

fn row(now: u64, conflict: &Conflict) -> Vec<String> {
    let Conflict { at, namespace, session, home, epoch: _, kept, differs, mine, theirs } = conflict;
    let theirs_user = theirs.as_ref().and_then(|theirs| theirs.user.clone());
    let mut names =
        Vec::from_iter(differs.iter().take(NAMES_SHOWN_MAX).map(|name| difference(conflict, name))).join(", ");
    if differs.len() > NAMES_SHOWN_MAX {
        names.push_str(&format!(" and {} more", differs.len() - NAMES_SHOWN_MAX));
    }
    vec![
        format!("{} ago", about(now.saturating_sub(*at))),
        home.clone(),
        namespace.clone(),
        session.clone(),
        mine.user.clone().or(theirs_user).unwrap_or_else(|| "-".to_owned()),
        match (kept.as_str(), theirs) {
            ("mine", _) => format!("{home}'s version"),
            ("both", Some(theirs)) => format!("both, in {home} and {}", theirs.home),
            _ => "other version".to_owned(),
        },
        if names.is_empty() { "-".to_owned() } else { names },
    ]
}

/// An entry of [`Conflict::differs`] in words. Any other is the name of one of the session's fields.
fn difference(Conflict { mine, theirs, .. }: &Conflict, name: &str) -> String {
    match (name, theirs) {
        ("session", None) => "missing on one side".to_owned(),
        ("session", Some(theirs)) if mine.created_at != theirs.created_at || mine.home != theirs.home => {
            "created separately".to_owned()
        }
        ("life", Some(theirs)) if mine.life != theirs.life => format!("{} against {}", mine.life, theirs.life),
        ("kind", Some(theirs)) if mine.kind != theirs.kind => format!("{} against {}", mine.kind, theirs.kind),
        _ => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::written_commands::arguments;
    use sojourn_admin::api::{Place, Side};

    fn conflict(at: u64, kept: &str, differs: &[&str]) -> Conflict {
        Conflict {
            at,
            namespace: "default".to_owned(),
            session: "#00ff".to_owned(),
            home: "na".to_owned(),
            epoch: 4,
            kept: kept.to_owned(),
            differs: differs.iter().map(|name| (*name).to_owned()).collect(),
            mine: Side { user: Some("7".to_owned()), ..Side::default() },
            theirs: None,
        }
    }

    #[test]
    fn each_entry_has_a_line_and_the_earliest_is_first() {
        let conflicts =
            vec![conflict(60_000, "mine", &["value"]), conflict(1_000, "theirs", &["a", "b", "c", "d", "e", "f"])];
        let page = Conflicts { conflicts, now: 61_000, next: Some(Place::default()) };
        assert_eq!(
            lines(page),
            "  WHEN  HOME  NAMESPACE  SESSION  USER  KEPT           DIFFERS\n\
             1m ago  na    default    #00ff    7     other version  a, b, c, d and 2 more\n\
             1s ago  na    default    #00ff    7     na's version   value\n\
             More entries exist: raise --limit, or use 0 for all.\n"
        );
        assert_eq!(lines(Conflicts { conflicts: Vec::new(), now: 1, next: None }), "No conflicts.\n");
    }

    #[test]
    fn differences_are_in_words_and_fields_keep_their_names() {
        let side = |life: &str, created_at| Side { life: life.to_owned(), created_at, ..Side::default() };
        let both = Conflict { mine: side("live", 1), theirs: Some(side("destroyed", 2)), ..conflict(1, "theirs", &[]) };
        let shown = ["session", "life", "kind"].map(|name| difference(&both, name));
        assert_eq!(shown, ["created separately", "live against destroyed", "kind"]);
    }

    #[test]
    fn pieces_of_a_list_are_one_document() {
        let one = || conflict(1, "mine", &[]);
        let pieces = [listed(&[one()], true), listed(&[], false), listed(&[one(), one()], false)];
        let text: String = pieces.into_iter().map(|piece| piece.expect("JSON")).collect();
        let read: Vec<Conflict> = serde_json::from_str(&format!("{text}\n]\n")).expect("one list");
        assert_eq!(read, [one(), one(), one()]);
    }

    #[test]
    fn what_is_asked_for_is_understood() {
        let line = ["conflicts", "-n", "shop", "--user", "7", "--limit", "0", "-o", "json"];
        let ConflictsArgs { namespace, user, limit, show_ids, output } = arguments(line).expect("understood");
        assert_eq!((namespace.as_deref(), user.as_deref(), limit), (Some("shop"), Some("7"), 0));
        assert!(!show_ids && output == Format::Json);
        assert!(arguments::<ConflictsArgs>(["conflicts", "--limit", "many"]).is_err());
    }
}
