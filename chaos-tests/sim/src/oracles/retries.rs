//! A write that was asked for several times under one name happens once, and what was refused never happens later.

use super::{Evidence, Findings};
use crate::{
    ledger::{Asked, Told},
    workload::Nature,
};
use sojourn_core::{Answer, Key, Op, Outcome};
use std::collections::{BTreeMap, BTreeSet};

/// Adds up the counters, and looks for refusals that were not meant.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    counters(evidence, findings);
    refusals(evidence, findings);
    repeats(evidence, findings);
    let again = evidence.shards.values().flat_map(|shard| shard.requests.values()).filter(|steps| steps.len() > 1);
    findings.coverage.add("requests logged more than once", again.count() as u64);
}

/// Whoever asks again is told the same again.
fn repeats(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (number, again) in &evidence.book.repeats {
        let Asked::Write { commands, told: Told::Outcomes(outcomes) } = &evidence.book.calls[*number].asked else {
            continue;
        };
        for ((command, first), second) in commands.iter().zip(outcomes).zip(again) {
            if first != second {
                findings.report(format!("call {number}: {:?} was told {first:?}, and later {second:?}", command.op));
            }
            findings.coverage.count("answers given again");
        }
    }
}

/// The additions to counters. Each brings a number of its own, and the sum is what was acknowledged and at most what was asked.
#[derive(Default)]
pub struct Additions<'a>(BTreeMap<&'a Key, (BTreeSet<i64>, i64)>);

impl<'a> Additions<'a> {
    /// Takes in the addition at a position of the call with this number.
    pub fn add(&mut self, key: &'a Key, (number, position): (usize, usize), told: &Told, findings: &mut Findings) {
        let (sums, unknown) = self.0.entry(key).or_default();
        match told {
            Told::Outcomes(outcomes) => match outcomes.get(position) {
                Some(Outcome::Count(sum)) if sums.insert(*sum) => {}
                other => findings.report(format!("call {number}: an addition was told {other:?}, or another was too")),
            },
            Told::Unknown => *unknown += 1,
            Told::Nothing(_) => {}
        }
    }

    /// Judges the sum that a counter has at some place in the end.
    pub fn judge(&self, key: &Key, place: &str, sum: i64, findings: &mut Findings) {
        let (acknowledged, unknown) = self.0.get(key).map_or((0, 0), |(sums, unknown)| (sums.len() as i64, *unknown));
        if sum < acknowledged || sum > acknowledged + unknown {
            findings.report(format!("{place}: {key:?} is {sum} after {acknowledged} additions and {unknown} in doubt"));
        }
    }
}

fn counters(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut additions = Additions::default();
    let counters = evidence.cells.iter().filter(|cell| cell.nature == Nature::Counter).flat_map(|cell| &cell.keys);
    let counters = BTreeSet::from_iter(counters);
    for (number, call) in evidence.book.calls.iter().enumerate() {
        let Asked::Write { commands, told } = &call.asked else { continue };
        for (position, command) in commands.iter().enumerate() {
            if counters.contains(&command.key) && matches!(command.op, Op::Increment { .. }) {
                additions.add(&command.key, (number, position), told, findings);
            }
        }
    }
    for key in counters {
        for &number in evidence.holders(evidence.shard_of(key)) {
            additions.judge(key, &format!("node {number}"), value(evidence, number, key), findings);
        }
    }
}

fn value(evidence: &Evidence<'_>, node: usize, key: &Key) -> i64 {
    let Some(Answer::Record(Some(view))) = evidence.seen.views.get(&(node, key.clone())) else { return 0 };
    view.fields.get(b"").and_then(|text| std::str::from_utf8(text).ok()?.parse().ok()).unwrap_or(0)
}

fn refusals(evidence: &Evidence<'_>, findings: &mut Findings) {
    for (number, _, command, outcome) in evidence.told() {
        let Some(shard) = evidence.right(evidence.place_of(&command.key)) else { continue };
        let request = (command.request.origin, command.request.sequence);
        let steps = shard.requests.get(&request).into_iter().flatten();
        let happened =
            steps.map(|step| &shard.steps[*step].outcome).find(|other| !matches!(other, Outcome::Refused(_)));
        if let (Outcome::Refused(refusal), Some(happened)) = (outcome, happened) {
            findings
                .report(format!("call {number}: refused ({refusal}), but another copy of it answered {happened:?}"));
        }
    }
}
