//! Lets logouts overtake the backlog of a stream, because their clients wait for another region.
//!
//! If a stream has not confirmed a logout in the usual time, its records go on the fast lane too. The follower logs them as
//! [`Piece::Held`], which moves no cursor and is refused after a fence. In a failover it reports that it has records beyond its cursor,
//! and the successor fetches them. Merging is commutative, so the older changes that the stream brings later undo nothing.

use super::{
    follower::{CALL_TIMEOUT, Follower},
    urgency::Urgency,
};
use crate::{
    host::led_shards::LeaderShard,
    rpc::{
        Peers, Responder,
        encoding::Versioned,
        messages::replication::{Expedite, Follow},
        remote,
    },
    shards::pending_logouts::PendingLogout,
};
use futures::future::{OptionFuture, join_all};
use sojourn_core::{
    Key, NodeId, Record, RegionId, SlotSet, State, change_feed::FeedCursor, change_stream::Piece, state::HomeEpochs,
};
use sojourn_storage::env::spawn;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How much longer than a round trip a stream may take to confirm a logout.
const GRACE: Duration = Duration::from_millis(100);

/// After one logout was overdue, the next ones do not wait for the stream for so long.
const BACKLOG_ASSUMED_FOR: Duration = Duration::from_secs(3);

const LOGOUTS_PER_CALL: usize = 256;

/// The sending side, for one stream.
pub(super) struct Expediter {
    node: NodeId,
    region: RegionId,
    /// The number of the last logout that was sent or confirmed.
    handled: u64,
    next_due: Option<Instant>,
    backlog_until: Option<Instant>,
}

impl Expediter {
    pub fn new(node: NodeId, region: RegionId) -> Self {
        Self { node, region, handled: 0, next_due: None, backlog_until: None }
    }

    /// Has the next logouts sent at once.
    pub fn note_backlog(&mut self) {
        self.backlog_until = Some(Instant::now() + BACKLOG_ASSUMED_FOR);
    }

    /// When the next logout becomes overdue.
    pub fn next_due(&self) -> Option<Instant> {
        self.next_due
    }

    pub fn send_overdue(&mut self, peers: &Peers, led: &LeaderShard, follow: &Follow, logged_index: u64) {
        let mut overdue = self.take_overdue(peers, led, logged_index);
        if overdue.is_empty() || !peers.supports(remote::EXPEDITE) {
            return;
        }
        let (acts, residency) = (led.sessions().audit(State::acts), led.sessions().residency());
        let may_send = |(key, record): &(Key, Arc<Record>)| {
            follow.cursor_slots.contains(key.slot())
                && residency.version == follow.residency
                && residency.allows(self.region, key.namespace(), record.home)
                && residency.may_hold(self.region, key, record)
        };
        // What was written under other epochs may have to be reconciled first.
        overdue.retain(|logout| logout.acts == acts && logout.records.iter().all(may_send));
        for some in overdue.chunks(LOGOUTS_PER_CALL).map(<[_]>::to_vec) {
            let owned = |(key, record): &(Key, Arc<Record>)| (key.clone(), Record::clone(record));
            let logouts: Vec<(u64, Vec<_>)> =
                some.iter().map(|logout| (logout.index, logout.records.iter().map(owned).collect())).collect();
            let records = logouts.iter().flat_map(|(_, records)| records);
            let receipts = led.sessions().audit(|state| state.receipts_for(self.region, records, |_| true));
            let request = Expedite { stream: follow.stream, acts: acts.clone(), logouts, receipts };
            let (answer, region) = (peers.call(remote::EXPEDITE, self.node, &request, CALL_TIMEOUT), self.region);
            drop(spawn(async move {
                let are_logged = answer.await.unwrap_or_default();
                some.iter().zip(are_logged).filter(|(_, is)| *is).for_each(|(logout, _)| logout.note_logged(region));
            }));
        }
    }

    fn take_overdue(&mut self, peers: &Peers, led: &LeaderShard, logged_index: u64) -> Vec<Arc<PendingLogout>> {
        let mut overdue = Vec::new();
        self.next_due = None;
        while let Some(logout) = led.acks().logouts.after(self.handled) {
            if logout.index > logged_index {
                let round_trip = peers.rpc.link(self.node).map(|link| link.round_trip).unwrap_or_default();
                let (due, now) = (logout.added + round_trip + GRACE, Instant::now());
                if due <= now {
                    self.note_backlog();
                } else if self.backlog_until < Some(now) {
                    self.next_due = Some(due);
                    break;
                }
                overdue.push(logout.clone());
            }
            self.handled = logout.number;
        }
        overdue
    }
}

impl Follower {
    /// Logs expedited logouts beside a stream of these slots that has come as far as `received`.
    pub(super) fn log_expedited(
        &self,
        Expedite { acts, logouts, receipts, .. }: Expedite,
        (received, slots): (FeedCursor, &SlotSet),
        reply: Responder<Versioned<Vec<bool>>>,
    ) {
        let acts = self.accepted_homes(acts).unwrap_or_default();
        let log = |(index, records): (u64, Vec<(Key, Record)>)| {
            // Once the stream has passed them, a later tombstone of these records may have come and been collected.
            (index > received.index && records.iter().all(|(key, _)| slots.contains(key.slot()))).then_some(())?;
            let piece = self.led.sessions().audit(|state| piece_of(state, &acts, records.clone()))?;
            let is_own = |(key, _): &(Key, _)| records.iter().any(|(other, _)| other == key);
            let receipts = receipts.iter().filter(|it| it.footprint.keys.iter().any(is_own)).cloned().collect();
            let (logged, led) = (self.absorb(0, acts.clone(), (piece, receipts), Urgency::Awaited), self.led.clone());
            Some(async move { logged.await.is_ok() && led.sessions().audit(|state| has_all(state, &records)) })
        };
        let all = join_all(logouts.into_iter().map(log).map(OptionFuture::from));
        reply.spawn(async move { Ok(all.await.into_iter().map(Option::unwrap_or_default).collect()) });
    }
}

/// The entry for the records of one logout; `None` if they have to come in the order of the stream.
fn piece_of(state: &State, acts: &HomeEpochs, records: Vec<(Key, Record)>) -> Option<Piece> {
    let home = records.first()?.1.home;
    let epoch = state.promised(home);
    let is_primary = acts.get(&home).is_some_and(|theirs| *theirs >= epoch) && state.acts_for(home).is_none();
    // A change of home transfers ownership, which must overtake nothing.
    let stays = |record: &Record| record.home == home && !record.is_frozen();
    let all_stay = records.iter().all(|(key, record)| stays(record) && state.record(key).is_none_or(|it| stays(&it)));
    // Ahead of the stream, the records are newer than any collection so far.
    let asked = state.last_stamp() + 1;
    (is_primary && all_stay).then(|| Piece::Held { asked, home, epoch, records, edits: Default::default() })
}

fn has_all(state: &State, records: &[(Key, Record)]) -> bool {
    records.iter().all(|(key, record)| state.record(key).is_some_and(|known| known.rank() >= record.rank()))
}
