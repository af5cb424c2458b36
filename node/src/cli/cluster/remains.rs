//! What nodes that are being drained still have, and what that waits for.

use super::{SILENT_MS_MAX, group_label};
use sojourn_admin::api::{Group, Replica, Status};

/// One line for each node that is being drained and still votes somewhere.
pub(super) fn lines(status: &Status) -> String {
    let drained = status.members.iter().filter(|member| member.draining);
    let remains = drained.map(|member| (&member.node, of(status, &member.node, |_| true)));
    let line = |(node, remains): (&String, String)| format!("{node} is draining and still has {remains}\n");
    remains.filter(|(_, remains)| !remains.is_empty()).map(line).collect()
}

/// The groups in which a node still has a vote, of those that count, each with what it waits for:
/// `shard 1 (copying to na-0); shard 3, shard 4 (queued)`. Empty if there are none.
pub(super) fn of(status: &Status, node: &str, counts: impl Fn(&str) -> bool) -> String {
    let has = |group: &&Group| group.replicas.iter().any(|replica| replica.votes && replica.node == node);
    let mut by_reason: Vec<(String, Vec<String>)> = Vec::new();
    for group in status.groups.iter().filter(has).filter(|group| counts(&group.group)) {
        let (reason, label) = (reason(status, group), group_label(&group.group));
        match by_reason.iter_mut().find(|(other, _)| *other == reason) {
            Some((_, labels)) => labels.push(label),
            None => by_reason.push((reason, vec![label])),
        }
    }
    let part = |(reason, labels): &(String, Vec<String>)| format!("{} ({reason})", labels.join(", "));
    by_reason.iter().map(part).collect::<Vec<_>>().join("; ")
}

/// Why a replica is still on a node that is being drained.
fn reason(status: &Status, group: &Group) -> String {
    let stays = |node: &str| status.members.iter().any(|member| member.node == node && !member.draining);
    // All nodes without a vote have a replica of the system group, so none has to be copied.
    let is_taker = |replica: &&Replica| group.group != "system" && !replica.votes && stays(&replica.node);
    let can_take = |node: &str| stays(node) && !group.replicas.iter().any(|one| one.votes && one.node == node);
    match group.replicas.iter().find(is_taker) {
        _ if group.leader.is_none() => "no leader".to_owned(),
        Some(Replica { node, silent_ms: Some(..=SILENT_MS_MAX), .. }) => format!("copying to {node}"),
        Some(Replica { node, .. }) => format!("target {node} is unreachable"),
        None if group.changing => "membership change in progress".to_owned(),
        None if status.members.iter().any(|member| can_take(&member.node)) => "queued".to_owned(),
        None => "no other node can take it".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    /// Four nodes, of which `na-2` is being drained. `na-3` has nothing yet.
    fn region() -> Status {
        let mut status = healthy::world().regions[0].status.clone();
        let mut fourth = status.members[2].clone();
        "na-3".clone_into(&mut fourth.node);
        status.members[2].draining = true;
        status.members.push(fourth);
        status
    }

    #[test]
    fn each_replica_that_is_left_says_what_it_waits_for() {
        let mut status = region();
        let all = "system, shard 0, shard 1 (queued)";
        assert_eq!(lines(&status), format!("na-2 is draining and still has {all}\n"));
        let coming = Replica { node: "na-3".to_owned(), votes: false, ..status.groups[1].replicas[0].clone() };
        status.groups[1].replicas.push(coming.clone());
        status.groups[2].replicas.push(Replica { silent_ms: None, ..coming });
        status.groups[0].changing = true;
        let each = "system (membership change in progress); shard 0 (copying to na-3); shard 1 (target na-3 is \
                    unreachable)";
        assert_eq!(of(&status, "na-2", |_| true), each);
        status.groups[1].leader = None;
        assert_eq!(of(&status, "na-2", |group| group == "0"), "shard 0 (no leader)");
    }

    #[test]
    fn what_nobody_can_take_is_said_once() {
        let mut status = region();
        status.members.pop();
        assert_eq!(of(&status, "na-2", |_| true), "system, shard 0, shard 1 (no other node can take it)");
        status.members[2].draining = false;
        assert_eq!(lines(&status), "");
    }
}
