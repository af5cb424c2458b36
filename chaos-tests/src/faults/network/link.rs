//! What one direction of a link does to packets. Pure: time and chance are arguments.

use crate::faults::topology::Host;
use std::time::Duration;

/// The buffer in front of a slow link, as the time that it takes to drain.
const QUEUE_MAX: Duration = Duration::from_millis(200);

/// One direction of a link. A path between nodes takes precedence over that between their regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Path {
    Regions(usize, usize),
    Nodes(Host, Host),
}

impl Path {
    pub fn back(self) -> Self {
        match self {
            Self::Regions(from, to) => Self::Regions(to, from),
            Self::Nodes(from, to) => Self::Nodes(to, from),
        }
    }

    pub fn is_local(self) -> bool {
        matches!(self, Self::Nodes(from, to) if from.region == to.region)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Impairment {
    Cut,
    DelayMs(u64),
    /// The share of packets that is dropped.
    Loss(f64),
    Mbit(u64),
    /// Larger packets are dropped without an ICMP message.
    Mtu(usize),
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Link {
    pub is_cut: bool,
    pub delay: Duration,
    pub loss: f64,
    pub bytes_per_s: Option<u64>,
    pub mtu: Option<usize>,
}

impl Link {
    pub fn impair(&mut self, impairment: Impairment) {
        match impairment {
            Impairment::Cut => self.is_cut = true,
            Impairment::DelayMs(ms) => self.delay = Duration::from_millis(ms),
            Impairment::Loss(share) => self.loss = share,
            Impairment::Mbit(mbit) => self.bytes_per_s = Some(mbit * 125_000),
            Impairment::Mtu(bytes) => self.mtu = Some(bytes),
        }
    }

    /// When a packet arrives, unless it is dropped. `idle_at` is when the link has sent all earlier ones, and `chance` is in `0..1`.
    pub fn send(&self, idle_at: &mut Duration, now: Duration, bytes: usize, chance: f64) -> Option<Duration> {
        let start = now.max(*idle_at);
        if self.is_cut || chance < self.loss || self.mtu.is_some_and(|mtu| bytes > mtu) || start - now > QUEUE_MAX {
            return None;
        }
        *idle_at = start + Duration::from_nanos(self.bytes_per_s.map_or(0, |rate| bytes as u64 * 1_000_000_000 / rate));
        Some(*idle_at + self.delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arrivals_ms(impairment: Impairment, packets: &[(usize, f64)]) -> Vec<Option<u128>> {
        let (mut link, mut idle_at) = (Link::default(), Duration::ZERO);
        link.impair(Impairment::DelayMs(80));
        link.impair(impairment);
        let send = |&(bytes, chance): &(usize, f64)| link.send(&mut idle_at, Duration::ZERO, bytes, chance);
        packets.iter().map(send).map(|at| at.map(|at| at.as_millis())).collect()
    }

    #[test]
    fn a_slow_link_queues_packets_until_its_buffer_is_full() {
        let arrivals = arrivals_ms(Impairment::Mbit(1), &[(1250, 0.5); 22]);
        assert_eq!([arrivals[0], arrivals[1], arrivals[20], arrivals[21]], [Some(90), Some(100), Some(290), None]);
    }

    #[test]
    fn packets_are_dropped_by_size_chance_or_cut() {
        let packets = [(1200, 0.009), (1201, 0.01)];
        assert_eq!(arrivals_ms(Impairment::Mtu(1200), &packets), [Some(80), None]);
        assert_eq!(arrivals_ms(Impairment::Loss(0.01), &packets), [None, Some(80)]);
        assert_eq!(arrivals_ms(Impairment::Cut, &packets), [None, None]);
    }
}
