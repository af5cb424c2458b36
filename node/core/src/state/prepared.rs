//! Operations on fields that only the encode stage can read: see [`crate::stored_form`].
//!
//! The encode stage reads a session, works out what an operation makes of it, and has the result written if the session is still the
//! same. An operation that comes here without that, because a node does not know yet how the namespace's values are stored, is
//! refused: it would compute with an encrypted value.

use super::{
    Edition, Event,
    apply_context::ApplyContext,
    sessions::patched,
    streams::{any_write, told_as},
};
use crate::{
    command::{Op, Outcome, Refusal},
    ids::Key,
    operations::Family,
    session::{Body, Fields, Kind, Life, Record, Version},
    stored_form::is_stored,
};

impl ApplyContext<'_> {
    /// Whether values may be stored in another form. In earlier formats and outside of shards none is, whatever it looks like.
    pub(super) fn may_be_stored(&self) -> bool {
        self.state.edition >= Edition::Format7 && !self.state.is_transient
    }

    /// Refuses a value that was made here and looks like a stored one. The encode stage stores it so that it is not taken for one.
    pub(super) fn check_made(&self, value: &[u8]) -> Result<(), Refusal> {
        if self.may_be_stored() && is_stored(value) { Err(Refusal::Unprepared) } else { Ok(()) }
    }

    /// Refuses operations that compute with values which are stored in another form.
    pub(super) fn check_readable(&self, key: &Key, op: &Op) -> Result<(), Refusal> {
        if !self.may_be_stored() {
            return Ok(());
        }
        let is_hidden = match op {
            Op::Exec { steps, .. } => steps.iter().any(|(key, op)| self.is_hidden_from(key, op)),
            op => self.is_hidden_from(key, op),
        };
        if is_hidden { Err(Refusal::Unprepared) } else { Ok(()) }
    }

    /// Whether an operation computes with a value that only the encode stage can read. Its session's fields are in memory.
    fn is_hidden_from(&self, key: &Key, op: &Op) -> bool {
        let live = std::cell::LazyCell::new(|| self.state.records.get(key).filter(|record| record.life == Life::Live));
        let fields = || live.as_ref()?.fields();
        let is_field_hidden = |name: &[u8]| fields().and_then(|fields| fields.get(name)).is_some_and(is_stored);
        match op {
            // These would store a value as it was sent that looks like a stored one.
            Op::Append { value } | Op::SetRange { value, .. } | Op::ListInsert { element: value, .. }
                if is_stored(value) =>
            {
                true
            }
            Op::HashIncrement { name, .. } | Op::HashIncrementFloat { name, .. } => is_field_hidden(name),
            op if !op.computes() => false,
            op if op.family() == Family::String => is_field_hidden(b""),
            // The others compare elements, or take values to another id, under which encrypted ones do not open.
            _other => fields().is_some_and(|fields| fields.iter().any(|(_, value)| is_stored(value))),
        }
    }

    pub(super) fn prepared(
        &mut self,
        seen: &[(Key, Option<Version>)],
        steps: Vec<(Key, Op)>,
    ) -> Result<Outcome, Refusal> {
        let watched = Vec::from_iter(seen.iter().filter(|(_, version)| crate::watch::is_of_missing(*version)).cloned());
        // Preparing it again would not help.
        if !self.are_unchanged(&watched) {
            return Ok(Outcome::Nothing);
        }
        if !self.are_unchanged(seen) {
            return Err(Refusal::Unprepared);
        }
        let used = seen.iter().filter(|(key, version)| version.is_none() && self.check_unused(key).is_err());
        let keys: Vec<Key> = used.map(|(key, _)| key.clone()).collect();
        if !keys.is_empty() {
            return Err(Refusal::UsedBefore { keys });
        }
        let mut outcomes = Vec::with_capacity(steps.len());
        for (key, op) in steps {
            let is_recast = matches!(op, Op::Recast { .. });
            let outcome = match op {
                Op::Exec { .. } | Op::Prepared { .. } => Outcome::Refused(Refusal::WrongKind),
                op => self.run(&key, op).unwrap_or_else(Outcome::Refused),
            };
            match outcome {
                // The encode stage did not expect that, so what it has prepared after this step would be wrong.
                refused @ Outcome::Refused(_) => {
                    outcomes.push(refused);
                    break;
                }
                _recast if is_recast => {}
                outcome => outcomes.push(outcome),
            }
        }
        Ok(Outcome::Many(outcomes))
    }

    pub(super) fn edit_fields(
        &mut self,
        key: &Key,
        kind: Kind,
        set: &Fields,
        remove: &[Box<[u8]>],
    ) -> Result<Outcome, Refusal> {
        let held = self.held(key, kind)?;
        let fields = patched(held.fields()?, set, remove);
        self.write_held(key, kind, &held, fields, any_write(kind))?;
        Ok(Outcome::Done)
    }

    pub(super) fn recast(&mut self, key: &Key, fields: &Fields) -> Result<Outcome, Refusal> {
        let record = self.live(key).ok_or(Refusal::Gone)?;
        let recast = record.with_body(Body::Hot(Self::fields(&record)?.with(fields)));
        if let Some(renamed) = self.effects.pop_if(|last| last.key == *key && last.event == Event::RenameTo) {
            // Its version was answered already, and what it was is nowhere but here.
            self.place(key, recast, renamed.event);
            if let Some(effect) = self.effects.last_mut() {
                (effect.created, effect.edited) = (renamed.created, None);
            }
            return Ok(Outcome::Done);
        }
        let version = self.next_version(key, record.home, record.version);
        self.place(key, Record { version, written: self.stamp, ..recast }, told_as(&record));
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        command::{Command, Condition, Expiry, Request},
        ids::RegionId,
        policy::Policy,
        samples::key,
        state::{Effect, State},
        stored_form::head,
    };

    const NOW: u64 = 1_800_000_000_000;

    struct Shard(State);

    impl Shard {
        fn run(&mut self, sequence: u64, id: &str, op: Op) -> Outcome {
            self.tell(sequence, id, op, &mut Vec::new())
        }

        fn tell(&mut self, sequence: u64, id: &str, op: Op, effects: &mut Vec<Effect>) -> Outcome {
            let request = Request { origin: 7, sequence, settled: 0 };
            let rules = Policy { size_bytes_max: 100, ..Policy::default() }.rules(false);
            self.0.apply(
                NOW,
                Command { request, key: key(id), rules, touched: None, based_on: Vec::new(), op },
                effects,
            )
        }

        fn version(&self, id: &str) -> Option<Version> {
            self.0.record(&key(id)).map(|record| record.version)
        }
    }

    fn hidden(plain_bytes: u32) -> Box<[u8]> {
        [&head(2, plain_bytes)[..], b"secret"].concat().into()
    }

    fn set(value: Box<[u8]>) -> Op {
        let (expiry, condition) = (Expiry::After { ms: 60_000 }, Condition::Always);
        Op::Set { value, expiry, condition, get: false, owner: None }
    }

    #[test]
    fn nothing_is_computed_from_what_cannot_be_read() {
        let mut shard = Shard(State::new(RegionId(0), 1));
        assert_eq!(shard.run(1, "a", set(hidden(6))), Outcome::Done);
        let refused = Outcome::Refused(Refusal::Unprepared);
        let append = || Op::Append { value: b"x".as_slice().into() };
        for op in [append(), Op::Increment { by: 1 }, Op::Rename { to: key("b"), replace: true }] {
            let all = Op::Exec { watched: Vec::new(), steps: vec![(key("c"), append()), (key("a"), op.clone())] };
            assert_eq!((shard.run(2, "a", op), shard.run(2, "a", all)), (refused.clone(), refused.clone()));
        }
        assert_eq!(shard.version("c"), None, "a transaction is refused as a whole");
        assert_eq!(shard.run(2, "a", Op::Destroy), Outcome::Count(1), "the refusals were not remembered");
    }

    #[test]
    fn what_looks_like_a_stored_value_comes_from_the_edge_alone() {
        let mut shard = Shard(State::new(RegionId(0), 1));
        let (refused, value) = (Outcome::Refused(Refusal::Unprepared), hidden(6));
        let mut append = |sequence, value: &[u8]| shard.run(sequence, "a", Op::Append { value: value.into() });
        assert_eq!(append(1, &value), refused);
        assert_eq!(append(2, &value[..5]), Outcome::Count(5));
        assert_eq!(append(3, &value[5..]), refused, "it would count as smaller than it is");
    }

    #[test]
    fn what_was_prepared_counts_only_for_the_version_that_was_read() {
        let mut shard = Shard(State::new(RegionId(0), 1));
        shard.run(1, "a", set(hidden(6)));
        let edit = |version, value: Box<[u8]>| {
            let recast = Op::Recast { fields: Fields::new() };
            let edit = Op::Edit { kind: Kind::String, set: Fields::value(value), remove: Vec::new() };
            Op::Prepared { seen: vec![(key("a"), version)], steps: vec![(key("a"), recast), (key("a"), edit)] }
        };
        let version = shard.version("a");
        let done = Outcome::Many(vec![Outcome::Done]);
        assert_eq!(shard.run(2, "a", edit(None, hidden(7))), Outcome::Refused(Refusal::Unprepared));
        assert_eq!(shard.run(2, "a", edit(version, hidden(7))), done);
        assert_eq!(shard.run(2, "a", edit(version, hidden(8))), done, "a repeated request");
        assert_ne!(shard.version("a"), version);
        let record = shard.0.record(&key("a")).expect("a session").clone();
        assert_eq!(record.idle_deadline, NOW + 60_000);
    }

    #[test]
    fn limits_count_what_was_sent() {
        let mut shard = Shard(State::new(RegionId(0), 1));
        let long: Box<[u8]> = [&head(2, 50)[..], &[1; 200]].concat().into();
        assert_eq!(shard.run(1, "a", set(long)), Outcome::Done);
        let refused = shard.run(2, "b", set(hidden(1_000)));
        assert!(
            matches!(refused, Outcome::Refused(Refusal::TooLarge { bytes: 1_002, bytes_max: 100, .. })),
            "{refused:?}"
        );
    }

    #[test]
    fn nobody_is_told_of_a_renamed_session_before_its_values_open() {
        let (mut shard, mut effects) = (Shard(State::new(RegionId(0), 1)), Vec::new());
        shard.run(1, "a", set(hidden(6)));
        let rename = (key("a"), Op::Rename { to: key("b"), replace: false });
        let steps = vec![rename, (key("b"), Op::Recast { fields: Fields::value(hidden(7)) })];
        let outcome = shard.tell(2, "a", Op::Prepared { seen: Vec::new(), steps }, &mut effects);
        assert_eq!(outcome, Outcome::Many(vec![Outcome::Count(1)]));
        let told: Vec<(Event, bool)> = effects.iter().map(|effect| (effect.event, effect.created)).collect();
        assert_eq!(told, [(Event::RenameFrom, false), (Event::RenameTo, true)]);
        let Body::Hot(fields) = &effects[1].record.body else { panic!("not in memory") };
        assert_eq!(fields, &Fields::value(hidden(7)));
    }

    #[test]
    fn another_form_moves_no_deadline() {
        let mut shard = Shard(State::new(RegionId(0), 1));
        shard.run(1, "a", set(b"plain".as_slice().into()));
        let before = shard.0.record(&key("a")).expect("a session").clone();
        assert_eq!(shard.run(2, "a", Op::Recast { fields: Fields::value(hidden(5)) }), Outcome::Done);
        let after = shard.0.record(&key("a")).expect("a session").clone();
        assert_eq!((after.idle_deadline, after.absolute_deadline), (before.idle_deadline, before.absolute_deadline));
        assert!(after.version > before.version && after.incarnation == before.incarnation);
        assert_eq!(shard.run(3, "b", Op::Recast { fields: Fields::new() }), Outcome::Refused(Refusal::Gone));
    }
}
