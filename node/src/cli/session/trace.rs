//! `sojourn session trace`: what became of a session, by what all regions and the audit log know of it.

use crate::cli::{
    audit::{Table, about_sessions},
    client::Client,
    output::{self, Format, or_dash, table},
};
use serde::Serialize;
use sojourn_admin::{
    api::{
        Conflict, SessionTrace, TraceSession, TracedRegion, TracedReplica,
        audit::{Line, Outcome},
    },
    operations,
};
use sojourn_gateway::notation::about;

/// Everything that is known, for programs.
#[derive(Debug, Serialize)]
struct Known<'a> {
    #[serde(flatten)]
    trace: &'a SessionTrace,
    /// Lines of the audit logs of this region's nodes.
    audit: Vec<&'a Line>,
}

/// Runs the command.
///
/// # Errors
/// The node that is asked does not answer, or there is no such namespace.
pub async fn run(client: &Client, namespace: String, id: String, format: Format) -> anyhow::Result<()> {
    let trace = client.call(operations::trace_session(&TraceSession { namespace: namespace.clone(), id })).await?;
    let mut found = match (about_sessions(client, trace.created_at).await, format) {
        (Err(error), Format::Table) => {
            return output::print(&format!("{}\nThe audit log cannot be read: {error:#}\n", page(&trace)));
        }
        (found, _) => found?,
    };
    found.retain(|found| concerns(&trace, &namespace, &found.line));
    let known = Known { trace: &trace, audit: found.iter().map(|found| &found.line).collect() };
    format.print(&known, |_| {
        let logged = match found.as_slice() {
            [] => "This region's audit log has no entries about the session.\n".to_owned(),
            found => Table::default().add(found),
        };
        let elsewhere = match is_unknown(&trace) {
            true => format!("Only namespace {namespace} was searched; --namespace selects another one.\n"),
            false => String::new(),
        };
        format!("{}\n{logged}{elsewhere}", page(&trace))
    })
}

/// Whether a line of the audit log may say why a session has ended.
fn concerns(trace: &SessionTrace, namespace: &str, line: &Line) -> bool {
    let is = |kind: &str, name: &str| line.target.get(kind).is_some_and(|target| target == name);
    let is_of_user = trace.user_hash.as_ref().is_some_and(|user| is("user", user));
    let is_of_all = ["namespace.clear", "namespace.drop"].contains(&line.action.as_str()) && is("namespace", namespace);
    // To look into it changes nothing.
    let is_look = line.action == "session.trace";
    line.outcome != Outcome::Begun && !is_look && (is("session", &trace.session) || is_of_user || is_of_all)
}

/// Whether no node knows anything of the session.
fn is_unknown(trace: &SessionTrace) -> bool {
    trace.regions.iter().flat_map(|region| &region.replicas).all(|replica| replica.state == "unknown")
}

fn page(trace: &SessionTrace) -> String {
    let SessionTrace { answer, notes, session, user, user_hash: _, created_at, regions, conflicts, now } = trace;
    let ago = |stamp: u64| format!("{} ago", about(now.saturating_sub(stamp)));
    let notes: String = notes.iter().map(|note| format!("{note}\n")).collect();
    let facts = [("session", Some(session.clone())), ("user", user.clone()), ("created", created_at.map(ago))];
    let facts = facts.into_iter().filter_map(|(name, value)| Some(format!("{name:<9}{}\n", value?)));
    let conflicts: String = conflicts.iter().map(|conflict| conflict_line(conflict, &ago)).collect();
    format!("{answer}\n{notes}\n{}\n{}{conflicts}", facts.collect::<String>(), replicas(regions, &ago))
}

fn replicas(regions: &[TracedRegion], ago: &impl Fn(u64) -> String) -> String {
    let columns = ["REGION", "NODE", "STATE", "VERSION", "HOME", ">CHANGED", ">USED", ">BEHIND"];
    let rows = regions.iter().flat_map(|region| region.replicas.iter().map(move |replica| row(region, replica, ago)));
    table(&columns, rows)
}

fn row(region: &TracedRegion, replica: &TracedReplica, ago: &impl Fn(u64) -> String) -> Vec<String> {
    let TracedReplica { node, leads, state, version, home, written_at, used_at, behind_entries, .. } = replica;
    let copied = region.copied_ms.filter(|_| *leads).map(|ms| format!("up to {ms} ms"));
    let lacks = behind_entries.filter(|lacks| *lacks > 0).map(|lacks| format!("{lacks} entries"));
    vec![
        region.region.clone(),
        format!("{node}{}", if *leads { " (leader)" } else { "" }),
        state.clone(),
        or_dash(version.clone()),
        or_dash(home.clone()),
        or_dash(written_at.map(ago)),
        // The time of a session that has ended is that of its end.
        or_dash(used_at.filter(|_| state == "live").map(ago)),
        or_dash(copied.or(lacks)),
    ]
}

fn conflict_line(conflict: &Conflict, ago: &impl Fn(u64) -> String) -> String {
    let Conflict { at, home, kept, differs, .. } = conflict;
    if kept == "both" {
        return format!("Conflict {}: region {home} created this id, which another area also has.\n", ago(*at));
    }
    let kept = if kept == "mine" { "was kept" } else { "was replaced" };
    let (when, differs) = (ago(*at), differs.join(", "));
    format!("Conflict {when}: the unreplicated write of region {home} {kept} ({differs}).\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const MINUTE: u64 = 60_000;

    fn trace() -> SessionTrace {
        let replica = TracedReplica {
            node: "na-1".to_owned(),
            leads: true,
            state: "destroyed".to_owned(),
            version: Some("1.0.5".to_owned()),
            home: Some("na".to_owned()),
            created_at: None,
            written_at: Some(50 * MINUTE),
            used_at: None,
            ends_at: Some(50 * MINUTE),
            behind_entries: Some(0),
        };
        let behind = TracedReplica { leads: false, behind_entries: Some(7), ..replica.clone() };
        let replicas = vec![replica, behind];
        SessionTrace {
            answer: "Ended.".to_owned(),
            notes: vec!["Region eu is silent.".to_owned()],
            session: "#1".to_owned(),
            user: Some("7".to_owned()),
            user_hash: Some("#2".to_owned()),
            created_at: Some(0),
            regions: vec![TracedRegion {
                region: "na".to_owned(),
                error: None,
                shard: Some(1),
                copied_ms: None,
                replicas,
            }],
            conflicts: Vec::new(),
            now: 60 * MINUTE,
        }
    }

    #[test]
    fn the_answer_comes_first() {
        let page = page(&trace());
        let lines: Vec<String> =
            page.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let facts = ["Ended.", "Region eu is silent.", "", "session #1", "user 7", "created 1h ago", ""];
        assert_eq!(lines[..7], facts);
        assert_eq!(lines[8], "na na-1 (leader) destroyed 1.0.5 na 10m ago - -");
        assert!(lines[9].ends_with("7 entries"), "{page}");
    }

    #[test]
    fn the_audit_log_tells_who_ended_a_session() {
        let line = |action: &str, target: (&str, &str)| Line {
            time: String::new(),
            at: 0,
            seq: 1,
            node: String::new(),
            who: String::new(),
            role: String::new(),
            from: String::new(),
            action: action.to_owned(),
            target: BTreeMap::from([(target.0.to_owned(), target.1.to_owned())]),
            outcome: Outcome::Done,
            reason: String::new(),
            count: 1,
            begun: None,
            before: String::new(),
        };
        let is_told = |action: &str, target| concerns(&trace(), "shop", &line(action, target));
        assert!(is_told("session.destroy", ("session", "#1")) && is_told("session.revoke", ("user", "#2")));
        assert!(is_told("namespace.clear", ("namespace", "shop")) && !is_told("namespace.set", ("namespace", "shop")));
        assert!(!is_told("session.destroy", ("session", "#3")) && !is_told("session.trace", ("session", "#1")));
    }
}
