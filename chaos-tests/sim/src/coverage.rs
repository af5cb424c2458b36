//! What a run reached: a fault that never fired and an answer that never came prove nothing.

use super::exemptions::Exemption;
use std::collections::BTreeMap;

/// How often each thing happened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    pub(crate) events: BTreeMap<String, u64>,
    pub(crate) exemptions: BTreeMap<Exemption, u64>,
}

impl Coverage {
    /// Counts one.
    pub fn count(&mut self, what: impl Into<String>) {
        self.add(what, 1);
    }

    /// Counts several.
    pub fn add(&mut self, what: impl Into<String>, times: u64) {
        *self.events.entry(what.into()).or_default() += times;
    }

    /// Counts one use of an exemption.
    pub(crate) fn exempt(&mut self, exemption: Exemption) {
        *self.exemptions.entry(exemption).or_default() += 1;
    }

    /// Takes in what another run reached.
    pub fn merge(&mut self, other: &Self) {
        other.events.iter().for_each(|(what, times)| self.add(what.clone(), *times));
        other.exemptions.iter().for_each(|(exemption, uses)| *self.exemptions.entry(*exemption).or_default() += uses);
    }

    /// How often `what` happened.
    pub fn times(&self, what: &str) -> u64 {
        self.events.get(what).copied().unwrap_or(0)
    }
}
