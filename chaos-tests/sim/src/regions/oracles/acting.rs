//! One region acts: for each home, slot and epoch nobody orders a write but whom the world agreed on, and under leases nobody
//! acknowledges what was asked after somebody else had begun to act.

use super::{Evidence, Findings};
use crate::{plan::Losses, regions::hands::By};
use sojourn_core::{Outcome, RegionId, control::EPOCH_ALONE};
use std::{collections::BTreeMap, time::Duration};

/// Looks through what all regions ordered, and at what clients were told of it.
pub fn check(evidence: &Evidence<'_>, findings: &mut Findings) {
    let hands = &evidence.reference.hands;
    for (key, history) in &evidence.reference.histories {
        for change in history.iter().filter(|change| !change.settled) {
            let by = &change.by;
            let acts = hands.acting(by.home, key.slot(), by.epoch);
            if acts != Some(by.region) {
                findings.report(format!("{key:?}: ordered by {by:?}, but {acts:?} acts under this epoch"));
            }
            if by.region != by.home {
                findings.coverage.count("changes ordered for another region");
            }
        }
    }
    if evidence.regions.plan.losses() == Losses::Automatic {
        check_leases(evidence, findings);
    }
    count(evidence, findings);
}

/// When a region began to act, by home, epoch and region.
type Begun = BTreeMap<(RegionId, u32, RegionId), Duration>;

fn check_leases(evidence: &Evidence<'_>, findings: &mut Findings) {
    let mut begun = Begun::new();
    for assumed in &evidence.reference.assumed {
        let at = begun.entry((assumed.by.home, assumed.by.epoch, assumed.by.region)).or_insert(assumed.by.at);
        *at = assumed.by.at.min(*at);
    }
    for (number, call, command, told) in evidence.told().filter(|(.., told)| !matches!(told, Outcome::Refused(_))) {
        let all @ [_, ..] = evidence.reference.applied(command) else { continue };
        // Whoever else was asked may have answered.
        let answers = all.iter().filter(|applied| applied.outcome == *told);
        let late: Vec<_> = answers.map(|applied| later(&begun, applied.by.as_ref()?, call.invoked.at)).collect();
        if let Some((by, (epoch, at))) = late.iter().flatten().next()
            && late.iter().all(Option::is_some)
            && !evidence.met_isolation(by.region, call)
        {
            findings.report(format!(
                "call {number} in region {}, asked at {:?}, was acknowledged by {by:?}, although epoch {epoch} had begun at \
                 {at:?}",
                call.region, call.invoked.at
            ));
        }
        findings.coverage.count("writes acknowledged under leases");
    }
}

/// Who answered, and the epoch that had begun before that was asked for.
fn later<'a>(begun: &Begun, by: &'a By, asked_at: Duration) -> Option<(&'a By, (u32, Duration))> {
    let since = begun.iter().filter(|((home, epoch, _), _)| *home == by.home && *epoch > by.epoch);
    // The shards of a region that joins the cluster take its first epoch one by one, and need no lease until then.
    let rivals = since.filter(|((.., region), _)| by.epoch != EPOCH_ALONE || *region != by.region);
    let ((_, epoch, _), at) = rivals.min_by_key(|(_, at)| **at)?;
    (*at < asked_at).then_some((by, (*epoch, *at)))
}

fn count(evidence: &Evidence<'_>, findings: &mut Findings) {
    let hands = &evidence.reference.hands;
    for (cause, times) in &hands.fences {
        findings.coverage.add(*cause, *times);
    }
    for opening in &hands.openings {
        let back = opening.acting.contains(&opening.home);
        let what = if back { "homes that are acted for by themselves again" } else { "homes acted for by others" };
        findings.coverage.count(what);
        if !opening.former.is_subset(&opening.answered) {
            findings.coverage.count("changes of hands with a cut");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::ShardId;

    #[test]
    fn joining_the_cluster_is_no_change_of_primary() {
        let (home, other, second) = (RegionId(1), RegionId(2), Duration::from_secs);
        let begun =
            Begun::from([((home, 4, home), second(1)), ((home, 5, other), second(3)), ((home, 6, home), second(5))]);
        let superseded_by = |region, epoch, asked_at| {
            let by = By { region, shard: ShardId(1), home, epoch, stamp: 0, index: 0, at: second(asked_at) };
            later(&begun, &by, by.at).map(|(_, (epoch, _))| epoch)
        };
        assert_eq!([2, 4].map(|asked_at| superseded_by(home, EPOCH_ALONE, asked_at)), [None, Some(5)]);
        assert_eq!(superseded_by(home, 3, 2), Some(4));
        assert_eq!([4, 6].map(|asked_at| superseded_by(other, 5, asked_at)), [None, Some(6)]);
    }
}
