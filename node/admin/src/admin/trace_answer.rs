//! Says in a sentence what became of a session, so that "I was logged out, why?" has an answer.

use sojourn_cluster::admin::session_trace::{KnownSession, RegionTrace};
use sojourn_consensus::shard::{End, Ending};
use sojourn_core::{Incarnation, Life, RegionId, Stamp, Version, ids::NEVER, minted_ids::Provenance};
use sojourn_gateway::{
    audit::rfc3339,
    notation::{about, escape},
};

/// The newest that any replica of any region knows of a session.
#[derive(Clone, Copy, Debug, Default)]
pub struct Story<'a> {
    known: Option<&'a KnownSession>,
    /// How it ended, if it has and somebody remembers that.
    ending: Option<&'a Ending>,
}

/// Sessions in the order in which one follows the other.
fn place(known: &KnownSession) -> (Incarnation, bool, Version) {
    (known.view.incarnation, known.life != Life::Live, known.view.version)
}

/// The newest that a region knows.
fn newest(region: &RegionTrace) -> Option<&KnownSession> {
    let known = region.replicas.iter().filter_map(|(_, replica)| replica.known.as_ref());
    // The leader knows best when the session was last used.
    known.max_by_key(|known| (place(known), known.used))
}

impl<'a> Story<'a> {
    /// What these regions know together.
    pub fn of(regions: &[(String, &'a RegionTrace)]) -> Self {
        let known = regions.iter().filter_map(|(_, region)| newest(region));
        let known = known.max_by_key(|known| (place(known), known.used));
        let replicas = regions.iter().flat_map(|(_, region)| &region.replicas);
        let ending = replicas.filter_map(|(_, replica)| replica.ending.as_ref()).max_by_key(|ending| ending.at);
        // An earlier session may have had the same id.
        let is_of_this = |ending: &&Ending| match known.map(|known| known.life) {
            None => true,
            Some(Life::Live) => false,
            Some(Life::Dead { at, .. }) => ending.at >= at,
        };
        Self { known, ending: ending.filter(is_of_this) }
    }

    /// Whose session it is or was.
    pub fn user(&self) -> Option<&'a [u8]> {
        let owner = self.known.and_then(|known| known.view.owner.as_deref());
        let ended = self.ending.and_then(|ending| ending.user.as_deref());
        ended.or(owner.map(|owner| &*owner.user)).filter(|user| !user.is_empty())
    }

    /// Its home region.
    pub fn home(&self) -> Option<RegionId> {
        self.known.map(|known| known.view.home)
    }

    /// When it was created.
    pub fn created(&self) -> Option<Stamp> {
        let lives = self.known.filter(|known| known.life == Life::Live);
        self.ending.map(|ending| ending.created).or(lives.map(|known| known.view.incarnation.stamp))
    }

    /// What became of it.
    pub fn answer(&self, origin: Provenance, now: Stamp) -> String {
        let user = self.user().map(escape);
        if let Some(ending) = self.ending {
            return ended(ending, user.as_deref(), now);
        }
        let Some(known) = self.known else { return unknown(origin).to_owned() };
        let (view, owner) = (&known.view, user.map_or_else(|| "its user".to_owned(), |user| format!("user {user}")));
        let end = view.deadline();
        match known.life {
            Life::Dead { at, expired: true, .. } => format!("Expired at {}.", moment(at, now)),
            Life::Dead { at, expired: false, .. } => {
                format!("Deleted at {} by a logout or a revocation (the cause is no longer recorded).", moment(at, now))
            }
            Life::Live if known.is_revoked => {
                format!("Revoked: all sessions of {owner} were revoked after this login.")
            }
            Life::Live if end <= now => {
                let is_idle = view.idle_deadline <= view.absolute_deadline && view.idle_timeout_ms > 0;
                let used = view.idle_deadline.saturating_sub(view.idle_timeout_ms);
                expired(end, is_idle.then_some((used, view.idle_timeout_ms)), now)
            }
            Life::Live => {
                let unless = if view.idle_deadline == NEVER { "" } else { " unless it is used" };
                let used = about(now.saturating_sub(known.used));
                format!("Active: last used {used} ago, expires in {}{unless}.", about(end - now))
            }
        }
    }
}

fn ended(ending: &Ending, user: Option<&str>, now: Stamp) -> String {
    let Ending { at, how, user: _, created: _, used, idle_timeout_ms } = *ending;
    let when = moment(at, now);
    match how {
        End::Idle => expired(at, Some((used, idle_timeout_ms)), now),
        End::Lifetime => expired(at, None, now),
        End::Destroyed => {
            format!("Deleted at {when} by a logout{}.", user.map(|user| format!(" of user {user}")).unwrap_or_default())
        }
        End::Revoked => format!("Revoked at {when}: all sessions of user {} were revoked.", user.unwrap_or("?")),
        End::Renamed => format!("Renamed at {when}: the session continues under a new id, as is usual after a login."),
        End::Cleared => format!("Deleted at {when}: all sessions of the namespace were deleted."),
    }
}

/// `idle` is when it was last used, and its idle timeout, if that ended it.
fn expired(at: Stamp, idle: Option<(Stamp, u64)>, now: Stamp) -> String {
    let why = match idle {
        Some((used, timeout_ms)) => {
            let used = moment(used, now);
            format!("not written or touched since {used}, idle timeout {}", about(timeout_ms))
        }
        None => "it reached its absolute lifetime, which activity does not extend".to_owned(),
    };
    format!("Expired at {}: {why}.", moment(at, now))
}

fn unknown(origin: Provenance) -> &'static str {
    match origin {
        Provenance::Minted(_) => "Unknown: a session with this id existed, but no node has a record of how it ended.",
        Provenance::Foreign => "Unknown: no session has this id, and no node has a record of an earlier one.",
        Provenance::Forged => {
            "Unknown: this id has Sojourn's format, but this cluster did not generate it for this namespace."
        }
    }
}

/// A time and how long ago that is.
fn moment(at: Stamp, now: Stamp) -> String {
    let text = rfc3339(at);
    let (day, time) = text.split_once('T').unwrap_or_default();
    let time = time.split('.').next().unwrap_or_default();
    format!("{day} {time} UTC ({} ago)", about(now.saturating_sub(at)))
}

/// What else matters of what the regions know: where the session is on its way, and who is behind.
pub fn notes(story: &Story<'_>, regions: &[(String, &RegionTrace)], name: impl Fn(RegionId) -> String) -> Vec<String> {
    let mut notes = Vec::new();
    let replicas = || regions.iter().flat_map(|(_, region)| &region.replicas).map(|(_, replica)| replica);
    for (region, trace) in regions {
        let is_home = story.known.is_some_and(|known| name(known.view.home) == *region);
        match (story.known, newest(trace)) {
            (Some(latest), Some(here)) if place(here) < place(latest) => {
                notes.push(format!("The latest change has not replicated to region {region} yet."));
            }
            (Some(latest), None) if is_home && latest.life == Life::Live => {
                notes.push(format!("The session is being transferred to its home region {region}."));
            }
            _ => {}
        }
        if let Some(to) = trace.moves_to {
            notes.push(format!(
                "In region {region}, the session's slot is migrating from shard {} to {}.",
                trace.shard.0, to.0
            ));
        }
    }
    if replicas().any(|replica| replica.is_leaving) {
        notes.push("The session is being renamed to an id in another shard.".to_owned());
    }
    if replicas().any(|replica| replica.is_noted) {
        notes.push(
            "The namespace is being migrated, and one of the two stores may be missing the session's latest change."
                .to_owned(),
        );
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_cluster::admin::session_trace::ReplicaTrace;
    use sojourn_core::{Fields, Kind, Owner, ShardId, View, minted_ids::Minted};

    /// 14 May 2026, 14:00 UTC.
    const T: Stamp = 1_778_767_200_000;
    const MINUTE: u64 = 60_000;

    fn known(life: Life, sequence: u64) -> KnownSession {
        let owner = Owner { user: b"7".as_slice().into(), revocation_epoch: 0, ..Owner::default() };
        let view = View {
            kind: Kind::String,
            incarnation: Incarnation { stamp: T - 90 * MINUTE, region: RegionId(0) },
            version: Version { epoch: 1, home_epoch: 0, sequence },
            home: RegionId(1),
            written: T - 30 * MINUTE,
            idle_timeout_ms: 30 * MINUTE,
            idle_deadline: T,
            absolute_deadline: T + 90 * MINUTE,
            owner: Some(Box::new(owner)),
            field_count: 1,
            bytes: 5,
            fields: Fields::new(),
        };
        KnownSession { view: Box::new(view), life, used: T - 30 * MINUTE, is_revoked: false }
    }

    fn region(known: Option<KnownSession>, ending: Option<Ending>) -> RegionTrace {
        let replica = ReplicaTrace {
            leads: true,
            applied: 9,
            known,
            ending,
            is_leaving: false,
            is_noted: false,
            copied_ms: None,
        };
        RegionTrace {
            shard: ShardId(1),
            moves_to: None,
            replicas: vec![("na-1".to_owned(), replica)],
            silent: Vec::new(),
        }
    }

    fn ending(how: End) -> Ending {
        let user = Some(b"7".as_slice().into());
        Ending { at: T, how, user, created: T - 90 * MINUTE, used: T - 30 * MINUTE, idle_timeout_ms: 30 * MINUTE }
    }

    fn answer(known: Option<KnownSession>, ending: Option<Ending>, now: Stamp) -> String {
        let region = region(known, ending);
        Story::of(&[("na".to_owned(), &region)]).answer(Provenance::Foreign, now)
    }

    #[test]
    fn a_sentence_says_what_became_of_a_session() {
        let dead = |expired| Some(known(Life::Dead { at: T, collect_at: T + MINUTE, expired }, 5));
        let of = |how| answer(dead(false), Some(ending(how)), T + 5 * MINUTE);
        assert_eq!(of(End::Destroyed), "Deleted at 2026-05-14 14:00:00 UTC (5m ago) by a logout of user 7.");
        assert!(of(End::Revoked).ends_with("ago): all sessions of user 7 were revoked."));
        let idle = "Expired at 2026-05-14 14:00:00 UTC (5m ago): not written or touched since \
                    2026-05-14 13:30:00 UTC (35m ago), idle timeout 30m.";
        assert_eq!(of(End::Idle), idle);
        assert_eq!(answer(Some(known(Life::Live, 5)), None, T + 5 * MINUTE), idle, "nobody has noticed it yet");
        assert!(of(End::Lifetime).contains("lifetime"));
        assert!(answer(dead(false), None, T).contains("no longer recorded"));
        assert!(answer(None, Some(ending(End::Cleared)), T).contains("namespace"));
        assert!(answer(None, None, T).starts_with("Unknown"));
        let lives = "Active: last used 20m ago, expires in 10m unless it is used.";
        assert_eq!(answer(Some(known(Life::Live, 5)), Some(ending(End::Renamed)), T - 10 * MINUTE), lives);
        let revoked = KnownSession { is_revoked: true, ..known(Life::Live, 5) };
        assert!(answer(Some(revoked), None, T - MINUTE).contains("revoked"));
    }

    #[test]
    fn the_newest_version_counts_and_who_lacks_it_is_told() {
        let dead = Life::Dead { at: T - MINUTE, collect_at: T, expired: false };
        let (behind, ahead) = (region(Some(known(Life::Live, 5)), None), region(Some(known(dead, 6)), None));
        let regions = [("na".to_owned(), &behind), ("eu".to_owned(), &ahead)];
        let story = Story::of(&regions);
        let minted = Provenance::Minted(Minted { region: RegionId(1), absolute_deadline: NEVER });
        assert!(story.answer(minted, T).starts_with("Deleted at"));
        let name = |region: RegionId| if region == RegionId(1) { "eu" } else { "na" }.to_owned();
        assert_eq!(notes(&story, &regions, name), ["The latest change has not replicated to region na yet."]);
        let (lives, nothing) = (region(Some(known(Life::Live, 5)), None), region(None, None));
        let regions = [("na".to_owned(), &lives), ("eu".to_owned(), &nothing)];
        assert_eq!(
            notes(&Story::of(&regions), &regions, name),
            ["The session is being transferred to its home region eu."]
        );
    }
}
