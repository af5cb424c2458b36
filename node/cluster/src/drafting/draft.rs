//! The sessions that a script or the encode stage works on, with its changes, none of which are written yet.
//!
//! They lie in a state like that of a shard, so that whoever works on them is told exactly what the region will do.

use sojourn_core::{
    Answer, Body, Command, Condition, Expiry, Key, Life, Op, Outcome, Query, Record, RegionId, Rules, Stamp, State,
    Version, View, command::MintedIds,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// See the module's documentation.
pub struct Draft {
    state: State,
    region: RegionId,
    now: Stamp,
    /// All sessions that are here, with their versions in the region.
    versions: BTreeMap<Key, Option<Version>>,
    /// Those that were used.
    used: BTreeSet<Key>,
    /// Those of which a script has asked whether they exist.
    checked: BTreeSet<Key>,
    steps: Vec<(Key, Op)>,
    /// Whether a delete is written even if it finds nothing: a silent region may have the session, or lack an earlier attempt.
    pub keeps_deletes: bool,
}

/// What was changed, and what that went by.
pub struct Changes {
    /// The sessions that were used, with their versions; `None` where there was none.
    pub read: Vec<(Key, Option<Version>)>,
    /// The operations that have changed something.
    pub steps: Vec<(Key, Op)>,
}

impl Draft {
    /// A draft without sessions, in which it stays `now`.
    pub fn new(region: RegionId, now: Stamp) -> Self {
        let state = State::transient(region, []);
        Self {
            state,
            region,
            now,
            versions: BTreeMap::new(),
            used: BTreeSet::new(),
            checked: BTreeSet::new(),
            steps: Vec::new(),
            keeps_deletes: false,
        }
    }

    /// Adds a session as the region has it, or that there is none. What is here already stays.
    pub fn put(&mut self, key: Key, view: Option<Box<View>>) {
        if self.has(&key) {
            return;
        }
        self.versions.insert(key.clone(), view.as_ref().map(|view| view.version));
        if let Some(view) = view {
            self.state.add_transient(key, record(*view, self.region, self.now));
        }
    }

    /// Adds that an id was used before and must not be used again.
    pub fn put_used(&mut self, key: &Key, rules: Rules) {
        let rules = Rules { refuse_after_destroy: false, minted_ids: MintedIds::AsOthers, ..rules };
        let (value, expiry, condition) = (Box::default(), Expiry::Never, Condition::Always);
        for op in [Op::Set { value, expiry, condition, get: false, owner: None }, Op::Destroy] {
            self.apply(Command::new(key.clone(), rules, op));
        }
    }

    /// Whether it is known what the region has under a key.
    pub fn has(&self, key: &Key) -> bool {
        self.versions.contains_key(key)
    }

    /// How many sessions are known to be here or not.
    pub fn session_count(&self) -> usize {
        self.versions.len()
    }

    /// The number of operations that have changed something.
    pub fn step_count(&self) -> usize {
        self.steps.len()
    }

    /// Notes that a script asks whether a key exists. If it goes on to create it, it means `SET NX`, and takes a lock or fills a cache.
    pub fn note_checked(&mut self, key: &Key) {
        self.checked.insert(key.clone());
    }

    /// Changes sessions that are here.
    pub fn write(&mut self, mut command: Command) -> Outcome {
        if let Op::Set { condition: condition @ Condition::Always, .. } = &mut command.op
            && self.checked.contains(&command.key)
            && self.session(&command.key).is_none()
        {
            *condition = Condition::IfAbsent;
        }
        let mut keys = Vec::new();
        command.push_keys(&mut keys);
        self.used.extend(keys.into_iter().cloned());
        let (key, op) = (command.key.clone(), command.op.clone());
        let (outcome, has_changed) = self.apply(command);
        match op {
            Op::Destroy if self.keeps_deletes => self.steps.push((key, op)),
            _ if !has_changed => {}
            Op::Exec { steps, .. } => self.steps.extend(steps),
            op => self.steps.push((key, op)),
        }
        outcome
    }

    /// The same without noting it down. Also tells whether anything has changed.
    pub fn apply(&mut self, command: Command) -> (Outcome, bool) {
        let mut effects = Vec::new();
        let outcome = self.state.apply(self.now, command, &mut effects);
        (outcome, !effects.is_empty())
    }

    /// A live session as it is here by now.
    pub fn session(&self, key: &Key) -> Option<Arc<Record>> {
        self.state.record(key).filter(|record| record.is_live(self.now))
    }

    /// Reads a session that is here.
    pub fn read(&mut self, query: &Query) -> Answer {
        self.used.extend(query.key().cloned());
        self.state.query(self.now, &|_, _| None, query).0
    }

    /// What was done.
    pub fn into_changes(self) -> Changes {
        let Self { versions, used, steps, .. } = self;
        let with_version = |key: Key| {
            let version = versions.get(&key).copied().flatten();
            (key, version)
        };
        Changes { read: used.into_iter().map(with_version).collect(), steps }
    }
}

/// A session as the region has told it. It lives, whatever the clock of this node says.
fn record(view: View, region: RegionId, now: Stamp) -> Record {
    let View { kind, incarnation, version, home: _, written, idle_timeout_ms, .. } = view;
    let View { idle_deadline, absolute_deadline, owner, field_count: _, bytes: _, fields, .. } = view;
    let later = now.saturating_add(1);
    Record {
        incarnation,
        version,
        home: region,
        kind,
        life: Life::Live.into(),
        written,
        idle_timeout_ms,
        idle_deadline: idle_deadline.max(later),
        absolute_deadline: absolute_deadline.max(later),
        ban: None,
        owner,
        body: Body::Hot(fields),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::Projection;

    const NOW: Stamp = 1_000_000;

    fn key(id: &str) -> Key {
        Key::new(sojourn_core::NamespaceId(1), id.as_bytes()).unwrap()
    }

    fn command(id: &str, op: Op) -> Command {
        Command::internal(key(id), op)
    }

    fn set(value: &str, condition: Condition) -> Op {
        Op::Set { value: value.as_bytes().into(), expiry: Expiry::Default, condition, get: false, owner: None }
    }

    #[test]
    fn a_script_sees_its_writes_and_what_changes_nothing_is_not_written() {
        let mut draft = Draft::new(RegionId(0), NOW);
        draft.put(key("a"), None);
        draft.put(key("unused"), None);
        assert_eq!(draft.write(command("a", set("1", Condition::IfAbsent))), Outcome::Done);
        assert_eq!(draft.write(command("a", set("2", Condition::IfAbsent))), Outcome::Nothing);
        assert_eq!(draft.write(command("a", Op::Increment { by: 4 })), Outcome::Count(5));
        let query = Query::Get { key: key("a"), projection: Projection::Whole };
        let Answer::Record(Some(view)) = draft.read(&query) else { panic!("no session") };
        assert_eq!(view.fields.get(b""), Some(b"5".as_slice()));
        let Changes { read, steps } = draft.into_changes();
        assert_eq!(read, [(key("a"), None)]);
        assert_eq!(steps, [(key("a"), set("1", Condition::IfAbsent)), (key("a"), Op::Increment { by: 4 })]);
    }

    #[test]
    fn what_the_region_has_shown_lives_although_this_clock_is_ahead() {
        let mut elsewhere = Draft::new(RegionId(0), NOW);
        elsewhere.put(key("a"), None);
        elsewhere.write(command("a", set("1", Condition::Always)));
        elsewhere.write(command("a", Op::GetExpire { expiry: Expiry::After { ms: 5 } }));
        let query = Query::Get { key: key("a"), projection: Projection::Whole };
        let Answer::Record(view) = elsewhere.read(&query) else { panic!("no session") };
        let mut draft = Draft::new(RegionId(0), NOW + 60_000);
        draft.put(key("a"), view);
        assert!(matches!(draft.read(&query), Answer::Record(Some(_))));
    }
}
