//! The part of a store migration that a shard applies: see [`crate::migration`].

use super::{
    Event, State,
    apply_context::{ApplyContext, Contents},
    deduplication::needs_record,
};
use crate::{
    command::{Expiry, Outcome, Refusal, Request, Rules},
    ids::Key,
    migration::Note,
    query::View,
    session::{Fields, Kind, Life, Version},
};

impl State {
    /// What a repeated request would be answered; `None` if it is new here, or failed with a conflict and may be decided again.
    pub fn remembered(&self, request: Request) -> Option<Outcome> {
        let sender = self.answers.known().origins.get(&request.origin)?;
        match sender.answers.get(&request.sequence) {
            Some(known) if known.footprint.as_ref().is_some_and(|it| it.region != self.region) => None,
            Some(known) => Some(known.outcome.clone()).filter(|outcome| !needs_record(outcome)),
            None => (request.sequence < sender.settled).then_some(Outcome::Refused(Refusal::Gone)),
        }
    }

    /// Refuses a migration's command for a new key, unless this shard is the primary of the home region that the key would get.
    pub(super) fn fences_migration(&self, key: &Key, rules: &Rules) -> Option<Refusal> {
        let home = rules.migration_home.filter(|_| !self.records.contains_key(key))?;
        self.acts_for(home).is_none().then(|| Refusal::Fenced { home, epoch: self.promised(home) })
    }
}

impl ApplyContext<'_> {
    /// Whether a migration's copy is the next version of the live session under `key`, not another session. Only formats from 12 on
    /// mark a migration's commands.
    pub(super) fn is_migration_update(&self, key: &Key, copy: &View) -> bool {
        let record = self.state.records.get(key).filter(|_| self.command_rules.migration_home.is_some());
        record.is_some_and(|record| record.life == Life::Live && record.incarnation == copy.incarnation)
    }

    pub(super) fn note(&mut self, key: &Key, token: u64) -> Result<Outcome, Refusal> {
        let home = self.state.records.get(key).map_or_else(|| self.home_of(key), |record| Ok(record.home))?;
        let Note { at, value, .. } = Note::about(key, Some(home), token).ok_or(Refusal::WrongKind)?;
        let old = self.state.records.get(&at).map_or_else(Version::default, |old| old.version);
        // Each write is a new incarnation, so that a former primary's removal of an earlier one does not end it.
        let (incarnation, version) = (self.next_incarnation(&at), self.next_version(&at, home, old));
        let contents = Contents { kind: Kind::String, fields: Fields::value(value), owner: None };
        let note = self.live_record(incarnation, version, home, contents, self.times(Expiry::Never, None));
        self.place(&at, note, Event::Changed("set"));
        Ok(Outcome::Count(home.0.into()))
    }
}
