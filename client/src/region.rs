//! One region as a client knows it: its nodes, how far it is, and when to ask it for its topology.

use crate::{answering::Answering, map::Map};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// The age at which a region's topology is refreshed, and how often a region is asked that does not answer any more.
pub(crate) const MAP_AGE_MAX: Duration = Duration::from_secs(5);
const RETURN_CHECK_EVERY: Duration = Duration::from_secs(1);

/// How often [`MAP_AGE_MAX`] doubles for a region that has never answered: up to ten minutes. Its nodes may be in a network that
/// cannot be reached from here.
const DOUBLED_MAX: u32 = 7;

/// How many nodes of a region are asked at a time that has never answered.
const TRIED_IN_VAIN: usize = 2;

#[derive(Default)]
pub(crate) struct Region {
    pub name: String,
    pub map: Map,
    /// Configured addresses under which its nodes answer, but which it does not list.
    pub entrances: BTreeSet<String>,
    /// Where its nodes listen, as other regions tell.
    pub told: Vec<String>,
    /// Whether it has ever answered.
    pub is_met: bool,
    pub round_trip: Option<Duration>,
    pub put_off_until: Option<Instant>,
    /// Until when it comes first, because it is reconnecting to the others.
    pub stay_until: Option<Instant>,
    pub contact: Contact,
}

/// When a region or an address was asked for the topology.
#[derive(Default)]
pub(crate) struct Contact {
    pub asked_at: Option<Instant>,
    pub is_asking: bool,
    /// How often it was asked.
    asked: u32,
}

impl Contact {
    /// Nobody may ask until this is replaced.
    pub fn closed() -> Self {
        Self { is_asking: true, ..Self::default() }
    }

    /// Whether it is time to ask, which begins then.
    pub fn begin(&mut self, every: Duration) -> bool {
        let is_due = !self.is_asking && self.asked_at.is_none_or(|at| at.elapsed() > every);
        self.is_asking |= is_due;
        is_due
    }

    pub fn end(&mut self) {
        *self = Self { asked_at: Some(Instant::now()), is_asking: false, asked: self.asked.saturating_add(1) };
    }

    /// `every`, doubled with each time that it was asked, up to `times_max` times.
    pub fn doubled(&self, every: Duration, times_max: u32) -> Duration {
        every * 2_u32.pow(self.asked.min(times_max))
    }
}

impl Region {
    pub fn has(&self, address: &str) -> bool {
        self.entrances.contains(address) || self.map.addresses().any(|node| node == address)
    }

    /// The addresses of its nodes, starting with another one each `turn`.
    pub fn addresses(&self, turn: usize) -> Vec<String> {
        let mut addresses = self.map.in_turn(turn);
        addresses.extend(self.entrances.iter().cloned());
        addresses
    }

    /// The addresses to ask for its topology.
    pub fn asked(&self, turn: usize, answering: &Answering) -> Vec<String> {
        let mut asked = self.addresses(turn);
        asked.sort_by_key(|node| !answering.is_heard(node));
        if self.is_away(answering) {
            // Its nodes may be others by now.
            let turn = turn.checked_rem(self.told.len()).unwrap_or(0);
            let told = self.told.iter().cycle().skip(turn).take(self.told.len().min(TRIED_IN_VAIN));
            asked.extend(told.filter(|address| !self.has(address)).cloned());
        }
        asked
    }

    /// Whether nobody answers there, or another region did lately what it did not do.
    pub fn is_away(&self, answering: &Answering) -> bool {
        let mut known = self.map.addresses().chain(self.entrances.iter().map(String::as_str));
        let is_put_off = self.put_off_until.is_some_and(|until| Instant::now() < until);
        !self.is_met || is_put_off || !known.any(|address| answering.is_heard(address))
    }

    pub fn keeps_clients(&self, answering: &Answering) -> bool {
        self.stay_until.is_some_and(|until| Instant::now() < until) && !self.is_away(answering)
    }

    /// How long to wait before it is asked for its topology again.
    pub fn asked_every(&self, answering: &Answering) -> Duration {
        match self.is_met {
            false => self.contact.doubled(MAP_AGE_MAX, DOUBLED_MAX),
            true if self.is_away(answering) => RETURN_CHECK_EVERY,
            true => MAP_AGE_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_that_never_answers_is_asked_less_and_less_often() {
        let mut answering = Answering::default();
        let told = ["a", "b", "c"].map(str::to_owned).into();
        let mut region = Region { told, ..Region::default() };
        let mut every = Vec::new();
        for turn in 0..9 {
            assert_eq!(region.asked(turn, &answering).len(), TRIED_IN_VAIN);
            region.contact.end();
            every.push(region.asked_every(&answering).as_secs());
        }
        assert_eq!(every, [10, 20, 40, 80, 160, 320, 640, 640, 640]);
        region.is_met = true;
        region.entrances = ["c", "d"].map(str::to_owned).into();
        assert_eq!(region.asked_every(&answering), RETURN_CHECK_EVERY);
        answering.on_word("d");
        assert_eq!(region.asked_every(&answering), MAP_AGE_MAX);
        assert_eq!(region.asked(0, &answering), ["d", "c"], "whoever answers first, and nobody else");
    }
}
