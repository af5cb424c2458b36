//! Turns rows and a seed into drills. Pure, so every binary gets the same ones.

use super::{
    apps::App,
    contract::Contract,
    fault::{Abilities, Fault, Links, Nodes},
    network::{Disconnect, Impairment},
    rows::{Row, Target},
    topology::{Host, Place, REGIONS, Sizes, WITNESS},
};
use rand::RngExt;
use std::time::Duration;

#[derive(Clone, Debug, PartialEq)]
pub struct Drill {
    pub name: String,
    pub text: String,
    /// At least one. They run concurrently.
    pub steps: Vec<Step>,
    pub target: Target,
    pub contract: Contract,
    pub is_grown: bool,
    /// Whether it has only a fifth of the run's users and pages.
    pub has_few_users: bool,
    pub apps: &'static [App],
    /// For the users' arrivals.
    pub seed: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Step {
    pub fault: Fault,
    pub at: Place,
    pub after: Duration,
    pub length: Duration,
}

impl Drill {
    pub fn of(row: &Row, nodes: usize, random: &mut impl RngExt) -> Self {
        let (at, length) = (Place::draw(random, nodes), Duration::from_secs(row.seconds));
        Self {
            name: row.name.to_owned(),
            text: row.text.to_owned(),
            steps: row.faults.iter().map(|&fault| Step { fault, at, after: Duration::ZERO, length }).collect(),
            target: row.target,
            contract: row.contract,
            is_grown: row.is_grown,
            has_few_users: false,
            apps: row.apps,
            seed: random.random(),
        }
    }

    /// One fault, or two. The second begins during the first or during the recovery from it.
    pub fn draw(number: usize, abilities: Abilities, random: &mut impl RngExt) -> Self {
        let mut steps = vec![draw_step(abilities, random)];
        if random.random() {
            let after = random.random_range(Duration::ZERO..steps[0].length + Duration::from_secs(4));
            steps.push(Step { after, ..draw_step(abilities, random) });
        }
        let texts = steps.iter().map(|Step { fault, at, after, length }| {
            let (after, length) = (after.as_secs_f64(), length.as_secs_f64());
            format!("{fault:?} at {} (towards {}) from {after:.1} s for {length:.1} s", at.host, REGIONS[at.other])
        });
        let (name, text) = (format!("random-{number}"), Vec::from_iter(texts).join(", and "));
        let (target, contract, seed) = (Target::Drawn, Contract::SAFETY, random.random());
        Self { name, text, steps, target, contract, is_grown: false, has_few_users: false, apps: App::MIX, seed }
    }

    /// The drill at each of two regions and, if it hits a whole site, at their witness. No user may notice that.
    pub fn at_each_site(&self) -> Vec<Self> {
        let hits_site = |step: &Step| match step.fault {
            Fault::Kill(nodes) | Fault::Freeze(nodes) => nodes == Nodes::Region,
            fault => matches!(fault, Fault::Impair(Links::Region | Links::Inbound, _)),
        };
        let at_site = |region: usize| {
            let at = Place { host: Host { region, node: 0 }, other: usize::from(region == 0) };
            let (site, target, contract) = if at.host == WITNESS {
                ("the witness", Target::Drawn, Contract::UNNOTICED)
            } else {
                (REGIONS[region], Target::ShardLeader, self.contract)
            };
            let steps = self.steps.iter().map(|step| Step { at, ..*step }).collect();
            let name = if at.host == WITNESS { format!("{}-witness", self.name) } else { self.name.clone() };
            Self { name, text: format!("{}, at {site}", self.text), steps, target, contract, ..self.clone() }
        };
        (0..WITNESS.region + usize::from(self.steps.iter().all(hits_site))).map(at_site).collect()
    }

    pub fn move_to_first_region(&mut self) {
        self.target = Target::ShardLeader;
        for Step { at, .. } in &mut self.steps {
            *at = Place { host: Host { region: 0, ..at.host }, other: at.other.max(1) };
        }
    }

    /// The same drill for a machine that starved: on the smallest cluster that can show its fault or, if it ran on that, with few users.
    pub fn lighter(&self, abilities: Abilities, sizes: Sizes, has_witness: bool) -> Option<(Self, Sizes)> {
        let mut drill = self.clone();
        let fewer = if self.lacks(Abilities { nodes: 1, ..abilities }).is_none() {
            drill.steps.iter_mut().for_each(|step| step.at.host.node = 0);
            Sizes { first: 1, others: 1 }
        } else if self.target == Target::ShardLeader && !self.has(Fault::Upgrade) && !has_witness {
            drill.move_to_first_region();
            Sizes { others: 1, ..sizes }
        } else {
            // It needs the nodes of the other regions too.
            sizes
        };
        drill.has_few_users = fewer == sizes;
        (!self.has_few_users).then_some((drill, fewer))
    }

    pub fn has(&self, fault: Fault) -> bool {
        self.steps.iter().any(|step| step.fault == fault)
    }

    pub fn lacks(&self, abilities: Abilities) -> Option<&'static str> {
        self.steps.iter().find_map(|step| step.fault.lacks(abilities))
    }
}

fn draw_step(abilities: Abilities, random: &mut impl RngExt) -> Step {
    use Links::{Inbound, LocalPair, LocalPeers, Node, OneWay, Pair, Region, Wan};
    loop {
        let links = pick(random, &[Wan, Region, Region, Inbound, Pair, OneWay, LocalPair, LocalPeers, Node]);
        let nodes = pick(random, &[Nodes::One, Nodes::Majority, Nodes::Region]);
        let fault = match random.random_range(0..14) {
            0 => Fault::Impair(links, Impairment::Loss(pick(random, &[0.001, 0.01, 0.05, 0.2]))),
            1 => Fault::Impair(links, Impairment::DelayMs(random.random_range(100..800))),
            2 => Fault::Impair(links, Impairment::Mbit(random.random_range(1..10))),
            3 => Fault::Impair(links, Impairment::Mtu(random.random_range(576..1400))),
            4 => Fault::Drop(links, pick(random, &[Disconnect::Forget, Disconnect::Reset])),
            5 => pick(random, &[Fault::SlowDns, Fault::WrongClock]),
            6 | 7 => Fault::Kill(nodes),
            8 => Fault::Freeze(nodes),
            _ => Fault::Impair(links, Impairment::Cut),
        };
        if fault.lacks(abilities).is_none() {
            let length = Duration::from_millis(100 * random.random_range(5..=140));
            return Step { fault, at: Place::draw(random, abilities.nodes), after: Duration::ZERO, length };
        }
    }
}

fn pick<T: Copy>(random: &mut impl RngExt, choices: &[T]) -> T {
    choices[random.random_range(0..choices.len())]
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{SeedableRng, rngs::StdRng};

    #[test]
    fn a_seed_draws_the_same_single_and_paired_faults_that_can_all_run() {
        let few = Abilities { nodes: 1, real_tcp: false, dns: false, mounts: false, strace: false, old_release: false };
        let draw = || Vec::from_iter((0..50).map(|seed| Drill::draw(1, few, &mut StdRng::seed_from_u64(seed))));
        let drills = draw();
        assert_eq!(drills, draw());
        assert!(drills.iter().all(|drill| drill.lacks(few).is_none()));
        assert!([1, 2].iter().all(|count| drills.iter().any(|drill| drill.steps.len() == *count)));
    }

    #[test]
    fn repeats_drop_the_nodes_that_the_fault_does_not_need_and_then_users() {
        let all = Abilities { nodes: 3, real_tcp: true, dns: true, mounts: true, strace: true, old_release: true };
        let repeats = |name: &str, first, others| {
            let row = crate::faults::rows::all().find(|row| row.name == name).unwrap();
            let start = (Drill::of(row, first, &mut StdRng::seed_from_u64(1)), Sizes { first, others });
            let attempts = std::iter::successors(Some(start), |(drill, sizes)| drill.lighter(all, *sizes, false));
            Vec::from_iter(attempts.skip(1).take(3).map(|(drill, sizes)| {
                let host = drill.steps[0].at.host;
                assert!(host.node < if host.region == 0 { sizes.first } else { sizes.others });
                (sizes.first, sizes.others, drill.has_few_users)
            }))
        };
        assert_eq!(repeats("cut-5s", 3, 3), [(1, 1, false), (1, 1, true)]);
        assert_eq!(repeats("zone", 3, 3), [(3, 1, false), (3, 1, true)]);
        assert_eq!([repeats("upgrade", 3, 3), repeats("control-leader", 3, 3)], [[(3, 3, true)]; 2]);
    }
}
