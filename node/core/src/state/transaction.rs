//! `EXEC`: several operations in one step, if no watched version has changed.

use super::{Edition, apply_context::ApplyContext};
use crate::{
    answer_room::AnswerRoom,
    command::{Op, Outcome, Refusal},
    ids::Key,
    key_leases::is_absent,
    query::{Projection, View},
    session::Version,
    watch::is_as_watched,
};

impl ApplyContext<'_> {
    pub(super) fn exec(&mut self, watched: &[(Key, Option<Version>)], steps: Vec<(Key, Op)>) -> Outcome {
        if !self.are_unchanged(watched) {
            return Outcome::Nothing;
        }
        let (mut room, is_bounded) = (AnswerRoom::default(), self.state.edition >= Edition::Format7);
        let run = steps.into_iter().map(|(key, op)| {
            let checked = if is_bounded { room.check(&op) } else { Ok(()) };
            let outcome = checked.and_then(|()| match op {
                Op::Exec { .. } => Err(Refusal::WrongKind),
                op => self.run(&key, op),
            });
            let outcome = outcome.unwrap_or_else(Outcome::Refused);
            room.take(&outcome);
            outcome
        });
        Outcome::Many(run.collect())
    }

    /// Whether these sessions still have these versions; `None` stands for no live session.
    pub(super) fn are_unchanged(&mut self, seen: &[(Key, Option<Version>)]) -> bool {
        seen.iter().all(|(key, seen)| {
            let live = self.live(key).map(|record| record.version);
            // Other regions may have collected such a tombstone, so a read may not have shown it.
            let ended = self.state.records.get(key).filter(|record| !is_absent(Some(record), self.stamp));
            live == *seen
                || self.state.edition >= Edition::Format14 && is_as_watched(*seen, live, ended.map(|it| it.incarnation))
        })
    }

    pub(super) fn read(&mut self, key: &Key, projection: &Projection) -> Result<Outcome, Refusal> {
        let view = self.live(key).map(|record| View::of(&record, projection, record.idle_deadline));
        Ok(Outcome::Record(view.transpose()?.map(Box::new)))
    }
}
