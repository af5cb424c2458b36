//! Works out what comes of operations that compute with contents, and has the region write that.
//!
//! Only the encode stage can read the sessions. It opens them, applies the operation to a [`Draft`], and writes the new values instead of
//! the operation, as [`Op::Prepared`]: if a session has changed since it was read, nothing is written and all of it is done anew.
//! Everything but the values (deadlines, versions, who may create what) is decided by the region, as always.

use super::{contents::has_contents, envelope::EnvelopeError, forms::Forms};
use crate::drafting::Draft;
use sojourn_core::{
    Body, Command, Fields, Key, Kind, Op, Outcome, Projection, Record, RegionId, Request, Rules, Stamp, Version, View,
    answer_room::AnswerRoom, watch::is_of_missing,
};
use std::{collections::BTreeSet, sync::Arc};

/// A command as it is written.
#[derive(Debug)]
pub(in crate::pipeline) struct Plan {
    /// The sessions that it goes by, with their versions.
    pub seen: Vec<(Key, Option<Version>)>,
    /// What the region carries out.
    pub steps: Vec<(Key, Op)>,
    /// How many of these steps have an outcome.
    outcomes: usize,
    answers: Vec<Answered>,
    is_exec: bool,
    /// The home region of one of its sessions. A copy names it, and so stays in the same area.
    home: RegionId,
    has_changed: bool,
    /// Whether a client may repeat the request, which of all these operations happens to renames only. The region remembers
    /// the outcome then.
    is_repeatable: bool,
}

/// What a step of the client's command answers.
#[derive(Debug)]
struct Answered {
    /// The outcome here.
    drafted: Outcome,
    /// The step of the plan that stands for it, if there is one.
    step: Option<usize>,
    /// Whether that step has the new values, and the outcome here is the one that counts.
    is_computed: bool,
}

impl Plan {
    /// Works out a command from the sessions that it names, as clients know them, in the order of their keys. Those of `used` have ids
    /// that must not be used again.
    ///
    /// # Errors
    /// The key for the new values is missing.
    pub fn new(
        forms: &Forms<'_>,
        command: &Command,
        sessions: Vec<(Key, Option<Box<View>>)>,
        used: &BTreeSet<Key>,
        (region, now): (RegionId, Stamp),
    ) -> Result<Self, EnvelopeError> {
        let version = |(key, view): &(Key, Option<Box<View>>)| (key.clone(), view.as_ref().map(|view| view.version));
        let seen: Vec<(Key, Option<Version>)> = sessions.iter().map(version).collect();
        let mut plan = Self {
            seen,
            steps: Vec::new(),
            outcomes: 0,
            answers: Vec::new(),
            is_exec: false,
            home: sessions.iter().find_map(|(_, view)| Some(view.as_ref()?.home)).unwrap_or(region),
            has_changed: false,
            is_repeatable: command.request != Request::default(),
        };
        let mut draft = Draft::new(region, now);
        for (key, view) in sessions {
            match view {
                None if used.contains(&key) => draft.put_used(&key, command.rules),
                view => draft.put(key, view),
            }
        }
        let has_changed = |(key, version): &(Key, Option<Version>)| {
            plan.seen.binary_search(&(key.clone(), version.filter(|_| !is_of_missing(*version)))).is_err()
        };
        let steps = match &command.op {
            Op::Exec { watched, .. } if watched.iter().any(has_changed) => {
                plan.answers.push(Answered { drafted: Outcome::Nothing, step: None, is_computed: true });
                return Ok(plan);
            }
            Op::Exec { steps, watched } => {
                // Only the shard has their tombstones.
                plan.seen.extend(watched.iter().filter(|(_, version)| is_of_missing(*version)).cloned());
                plan.is_exec = true;
                steps.clone()
            }
            op => vec![(command.key.clone(), op.clone())],
        };
        let mut room = AnswerRoom::default();
        for (key, op) in steps {
            match room.check(&op) {
                Ok(()) => plan.add(forms, &mut draft, command.rules, key, op)?,
                Err(refusal) => {
                    let drafted = Outcome::Refused(refusal);
                    plan.answers.push(Answered { drafted, step: None, is_computed: true });
                }
            }
            if let Some(answer) = plan.answers.last() {
                room.take(&answer.drafted);
            }
        }
        // Nobody comes to life there.
        plan.seen.retain(|(key, version)| version.is_some() || !used.contains(key));
        Ok(plan)
    }

    fn add(
        &mut self,
        forms: &Forms<'_>,
        draft: &mut Draft,
        rules: Rules,
        key: Key,
        op: Op,
    ) -> Result<(), EnvelopeError> {
        let before = draft.session(&key);
        let (drafted, has_changed) = draft.apply(Command::new(key.clone(), rules, op.clone()));
        // Whoever meets a session whose time is over ends it, though what was asked is refused. The region does that by itself,
        // and would carry out nothing after a refusal. Only a login is refused after its own changes, if they end the session.
        let has_changed = has_changed && (!matches!(drafted, Outcome::Refused(_)) || matches!(op, Op::Login { .. }));
        self.has_changed |= has_changed;
        // The region tells the versions of what is read, and what came of a rename when it was asked for first.
        let is_rename = matches!(op, Op::Rename { .. } | Op::Login { .. });
        let is_asked = matches!(op, Op::Read { .. }) || (self.is_repeatable && is_rename);
        if !has_changed && !is_asked {
            self.answers.push(Answered { drafted, step: None, is_computed: true });
            return Ok(());
        }
        let (mut is_computed, begin) = (true, self.steps.len());
        match op {
            Op::CompareDelete { .. } => self.steps.push((key, Op::Destroy)),
            Op::CompareExpire { expiry, .. } => self.steps.push((key, Op::GetExpire { expiry })),
            Op::ListMove { to, end, to_end } => {
                if let Outcome::Bytes(element) = &drafted {
                    // Nothing is taken away if the other list refuses the element.
                    let elements = vec![element.clone()];
                    self.push(forms, to, Op::ListPush { elements, end: to_end, only_existing: false })?;
                    self.steps.push((key, Op::ListPop { count: 1, end }));
                }
            }
            Op::Rename { to, replace } => {
                is_computed = false;
                self.steps.push((key, Op::Rename { to: to.clone(), replace }));
                self.recast(forms, draft, to, has_changed)?;
            }
            Op::Login { to, set, remove, if_version, expiry, owner } => {
                is_computed = false;
                let set = forms.stored(&key, Kind::Hash, set)?;
                self.steps.push((key, Op::Login { to: to.clone(), set, remove, if_version, expiry, owner }));
                self.recast(forms, draft, to, has_changed)?;
            }
            Op::Copy { to, replace } => {
                is_computed = false;
                if let Some(mut view) = copied(before) {
                    view.home = self.home;
                    self.push(forms, to, Op::CopyIn { view, replace })?;
                }
            }
            op if op.computes() => {
                let op = edit(forms, &key, before.as_deref(), draft.session(&key).as_deref())?;
                self.steps.push((key, op));
            }
            op => {
                is_computed = false;
                self.push(forms, key, op)?;
            }
        }
        // A copy of what has just ended is no step.
        let outcomes = answering(&self.steps[begin..]).len();
        self.outcomes += outcomes;
        let step = (outcomes > 0).then(|| self.outcomes - 1);
        self.answers.push(Answered { drafted, step, is_computed });
        Ok(())
    }

    /// Adds the step that lets the values of a session open under the id that the step before has given it.
    fn recast(&mut self, forms: &Forms<'_>, draft: &Draft, to: Key, has_changed: bool) -> Result<(), EnvelopeError> {
        if let Some(record) = draft.session(&to).filter(|record| has_changed && has_contents(record.kind)) {
            let fields = forms.stored(&to, record.kind, fields_of(&record))?;
            self.steps.push((to, Op::Recast { fields }));
        }
        Ok(())
    }

    /// Adds a step that needs nothing but that its values are hidden.
    fn push(&mut self, forms: &Forms<'_>, key: Key, mut op: Op) -> Result<(), EnvelopeError> {
        forms.cover(&key, &mut op)?;
        self.steps.push((key, op));
        Ok(())
    }

    /// Whether the region has to do something. What was read at different times must have been there at the same time, which
    /// the region confirms.
    pub fn must_be_written(&self) -> bool {
        self.has_changed || self.is_repeatable || (self.seen.len() > 1 && self.is_exec)
    }

    /// The outcome of the command, given those of the plan's steps as clients know them; none if nothing had to be written.
    pub fn outcome(self, logged: &[Outcome]) -> Outcome {
        let is_refused = |outcome: &&Outcome| matches!(outcome, Outcome::Refused(_));
        let refused = logged.iter().find(is_refused);
        let mut answers = self.answers.into_iter().map(|Answered { drafted, step, is_computed }| {
            let Some(step) = step.filter(|_| !logged.is_empty()) else { return drafted };
            match logged.get(step) {
                Some(outcome) if !is_computed || is_refused(&outcome) => outcome.clone(),
                Some(_) => drafted,
                // After a refusal nothing was carried out.
                None => refused.cloned().unwrap_or(drafted),
            }
        });
        if self.is_exec { Outcome::Many(answers.collect()) } else { answers.next().unwrap_or(Outcome::Nothing) }
    }
}

/// The sessions of those steps that have an outcome.
pub(super) fn answering(steps: &[(Key, Op)]) -> Vec<Key> {
    let answering = steps.iter().filter(|(_, op)| !matches!(op, Op::Recast { .. }));
    answering.map(|(key, _)| key.clone()).collect()
}

/// The operation that turns a session into what it is after another one, as far as its fields are concerned.
fn edit(forms: &Forms<'_>, key: &Key, before: Option<&Record>, after: Option<&Record>) -> Result<Op, EnvelopeError> {
    let Some(record) = after else { return Ok(Op::Destroy) };
    let (before, after) = (before.map(fields_of).unwrap_or_default(), fields_of(record));
    let changed = after.iter().filter(|(name, value)| before.get(name) != Some(*value)).collect();
    let gone = before.iter().map(|(name, _)| name).filter(|name| after.get(name).is_none());
    let remove = gone.map(Box::from).collect();
    let set = forms.stored(key, record.kind, Fields::from_slices(changed))?;
    Ok(Op::Edit { kind: record.kind, set, remove })
}

/// The fields of a session in a draft, where all of them are in memory.
fn fields_of(record: &Record) -> Fields {
    match &record.body {
        Body::Hot(fields) => fields.clone(),
        Body::Cold { .. } => Fields::new(),
    }
}

fn copied(record: Option<Arc<Record>>) -> Option<Box<View>> {
    let record = record?;
    View::of(&record, &Projection::Whole, record.idle_deadline).ok().map(Box::new)
}
