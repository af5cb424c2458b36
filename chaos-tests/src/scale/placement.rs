//! Where a region's sessions are, and how many a step has copied.

use sojourn_admin::api::Group;
use sojourn_core::ids::SLOTS;

/// What parts of all sessions the node with the fewest and the one with the most have, in percent. Reckoned from slots, which
/// have about as many sessions each.
pub(super) fn parts<'a>(
    groups: &[Group],
    nodes: impl IntoIterator<Item = &'a str>,
    has: impl Fn(&Group, &str) -> bool,
) -> [f64; 2] {
    let slots = |node: &str| groups.iter().filter(|group| has(group, node)).filter_map(|group| group.slots).sum();
    let slots: Vec<u32> = nodes.into_iter().map(slots).collect();
    [slots.iter().min(), slots.iter().max()].map(|slots| 100.0 * f64::from(*slots.unwrap_or(&0)) / f64::from(SLOTS))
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
        assert_eq!(parts(&groups, ["a", "b", "c", "d"], has), [50.0, 100.0]);
        assert_eq!(parts(&groups, ["a", "e"], has), [0.0, 100.0]);
    }
}
