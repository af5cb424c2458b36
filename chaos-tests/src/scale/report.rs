//! What came of each step, as a table.

use crate::{figures::table, load::Delays};
use sojourn_admin::api::Group;
use sojourn_core::ids::SLOTS;
use sojourn_test_kit::workload::Counts;
use std::fmt;

/// One step.
#[derive(Clone, Debug)]
pub struct Row {
    /// What was done.
    pub step: String,
    /// How many nodes there were after it.
    pub nodes: usize,
    /// How long it took until all was where it belongs.
    pub seconds: f64,
    /// How many replicas came to nodes that had none of that shard.
    pub moved: usize,
    /// How many sessions were copied, each as often as it was. Reckoned from the slots that moved.
    pub copied: f64,
    /// What part of the sessions nodes led after it.
    pub led: Parts,
    /// What part of the sessions nodes had a replica of.
    pub held: Parts,
    /// How long the visits took that began meanwhile, with all tries.
    pub visits: Delays,
    /// What users saw, until all of them had gone on after it.
    pub counts: Counts,
}

/// What parts of all sessions the node with the fewest and the one with the most have, in percent. Reckoned from slots, which
/// have about as many sessions each.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Parts {
    /// The smallest part.
    pub least: f64,
    /// The largest part.
    pub most: f64,
}

impl Parts {
    /// The parts of these nodes, which have whatever is in the groups that `has` tells.
    pub(super) fn of<'a>(
        groups: &[Group],
        nodes: impl IntoIterator<Item = &'a str>,
        has: impl Fn(&Group, &str) -> bool,
    ) -> Self {
        let slots =
            |node: &str| groups.iter().filter(|group| has(group, node)).filter_map(|group| group.slots).sum::<u32>();
        let (least, most) = nodes
            .into_iter()
            .map(slots)
            .fold((u32::from(SLOTS), 0_u32), |(least, most), slots| (least.min(slots), most.max(slots)));
        let [least, most] = [least, most].map(|slots| 100.0 * f64::from(slots) / f64::from(SLOTS));
        Self { least, most }
    }
}

impl fmt::Display for Parts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:.0} to {:.0}", self.least, self.most)
    }
}

impl fmt::Display for Row {
    /// What matters most to whoever watches.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seconds, moved, visits, counts, .. } = self;
        write!(
            out,
            "{seconds:.1} s, {moved} replicas moved; {} visits, p99 {:.1} ms, at most {} ms, {} requests failed",
            counts.visits, visits.p99_ms, counts.longest_ms, counts.failures
        )
    }
}

/// All steps.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// In order.
    pub rows: Vec<Row>,
    /// The size of each session.
    pub session_bytes: usize,
    /// What the creation of one took of each node's log.
    pub log_bytes: f64,
}

impl Report {
    /// Checks that no promise was broken: whatever failed was answered at the next try, and nothing was lost.
    ///
    /// # Errors
    /// One was.
    pub fn check(&self) -> anyhow::Result<()> {
        let all = self.rows.iter().map(|row| row.counts).fold(Counts::default(), Counts::plus);
        let Counts { lost, revived, logged_out, failures_in_a_row, .. } = all;
        anyhow::ensure!(
            all.broken() + failures_in_a_row == 0,
            "promises were broken: {lost} visits were lost, {revived} sessions came back after their end, {logged_out} users \
             were logged out, {failures_in_a_row} requests failed at the second try"
        );
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let head = [
            "step",
            "nodes",
            "s",
            "replicas moved",
            "sessions copied",
            "% led by a node",
            "% on a node",
            "visits",
            "p50 ms",
            "p99 ms",
            "longest ms",
            "failed once",
            "failed again",
            "lost",
            "revived",
            "logged out",
        ];
        let mut table = table(&head, 1);
        for Row { step, nodes, seconds, moved, copied, led, held, visits, counts } in &self.rows {
            let Counts { visits: all, failures, failures_in_a_row, lost, revived, logged_out, longest_ms } = counts;
            table.add_row([
                step.clone(),
                nodes.to_string(),
                format!("{seconds:.1}"),
                moved.to_string(),
                format!("{copied:.0}"),
                led.to_string(),
                held.to_string(),
                all.to_string(),
                format!("{:.1}", visits.p50_ms),
                format!("{:.1}", visits.p99_ms),
                longest_ms.to_string(),
                failures.saturating_sub(*failures_in_a_row).to_string(),
                failures_in_a_row.to_string(),
                lost.to_string(),
                revived.to_string(),
                logged_out.to_string(),
            ]);
        }

        let Self { session_bytes, log_bytes, .. } = self;
        writeln!(out, "{table}\n\nA session of {session_bytes} bytes took {log_bytes:.0} bytes of each node's log.")
    }
}

/// Whether a node has a replica of a group.
pub(super) fn has(group: &Group, node: &str) -> bool {
    group.replicas.iter().any(|replica| replica.node == node)
}

/// How many replicas of shards are on nodes that had none.
pub(super) fn moved(before: &[Group], after: &[Group]) -> usize {
    let had =
        |group: &Group, node: &str| before.iter().any(|earlier| earlier.group == group.group && has(earlier, node));
    let shards = after.iter().filter(|group| group.slots.is_some());
    let came = |group: &Group| group.replicas.iter().filter(|replica| !had(group, &replica.node)).count();
    shards.map(came).sum()
}

/// How much of all sessions was copied, and how often: 1 if a node got all of them, or each of two got half.
pub(super) fn copied(before: &[Group], after: &[Group]) -> f64 {
    let slots_copied = after.iter().map(|group| {
        let earlier = before.iter().find(|earlier| earlier.group == group.group);
        let had = |node: &str| earlier.is_some_and(|group| has(group, node));
        let (now, then) = (group.slots.unwrap_or(0), earlier.and_then(|group| group.slots).unwrap_or(0));
        let copied = |node: &str| if had(node) { now.saturating_sub(then) } else { now };
        group.replicas.iter().map(|replica| u64::from(copied(&replica.node))).sum::<u64>()
    });
    slots_copied.sum::<u64>() as f64 / f64::from(SLOTS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_admin::api::Replica;

    fn shard(number: u32, slots: u32, nodes: [&str; 3]) -> Group {
        let replica = |node: &str| Replica {
            node: node.to_owned(),
            votes: true,
            applied: None,
            behind_entries: None,
            silent_ms: None,
        };
        Group {
            group: number.to_string(),
            leader: None,
            term: 1,
            last: None,
            changing: false,
            slots: Some(slots),
            replicas: nodes.map(replica).to_vec(),
        }
    }

    #[test]
    fn what_a_node_had_is_not_copied() {
        let all = u32::from(SLOTS);
        let before = [shard(0, all, ["a", "b", "c"]), shard(1, 0, ["a", "b", "d"])];
        assert_eq!(copied(&before, &before), 0.0);
        assert_eq!(copied(&before, &[shard(0, all, ["b", "c", "d"])]), 1.0);
        // Half of the slots go to another shard, and with them to all of its nodes.
        let spread = [shard(0, all / 2, ["a", "b", "c"]), shard(1, all / 2, ["a", "b", "d"])];
        assert_eq!(copied(&before, &spread), 1.5);
        assert_eq!(moved(&before, &spread), 0);
        assert_eq!(moved(&before, &[shard(0, all, ["b", "c", "d"]), shard(1, 0, ["a", "b", "c"])]), 2);
    }

    #[test]
    fn the_fewest_and_the_most_sessions_of_a_node_are_told() {
        let half = u32::from(SLOTS) / 2;
        let groups = [shard(0, half, ["a", "b", "c"]), shard(1, half, ["a", "b", "d"])];
        assert_eq!(Parts::of(&groups, ["a", "b", "c", "d"], has), Parts { least: 50.0, most: 100.0 });
        assert_eq!(Parts::of(&groups, ["a", "e"], has).to_string(), "0 to 100");
    }
}
