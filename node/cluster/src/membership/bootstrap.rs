//! Bootstraps a region: its initial members (founders) log the first entry of its system group.
//!
//! A founder with an empty directory cannot tell whether the region is new or whether its own disk was lost. So it
//! asks the other founders. If one of them knows the region, the node is admitted only if the region has never seen
//! another disk of it. If a majority is as empty as the node itself, no quorum of an older region can be left to
//! contradict them, and they found the region. Founders that decide so at the same time found the same groups.
//!
//! If a majority of the founders lost their disks and nobody else answers, the region is founded anew as another
//! world; nodes that kept their disks refuse it.

use super::{
    identity::NodeIdentity,
    join::{ASK_AGAIN_EVERY, JoinError, as_member, ask},
};
use crate::{
    controller::{Controller, Next, Schedule, StepResult},
    host::Host,
    rpc::messages::join::{JoinAnswer, JoinQuestion},
};
use bytes::Bytes;
use futures::future::join_all;
use sojourn_consensus::{peers::Enquiry, raft::encode_change};
use sojourn_core::{
    NodeId, RegionId,
    minted_ids::{MINT_KEY_BYTES, MintKey},
    region::{Member, NamespaceDefaults, RegionCommand},
};
use sojourn_proto::wire::{decode_all, encode};
use sojourn_storage::env::Env;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// How long founders wait for the rest once a majority is known to be empty.
const MAJORITY_GRACE: Duration = Duration::from_secs(2);

/// How often a founder checks whether it leads the system group and has to found the region.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// What a founder with an empty data directory should do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Found,
    AskForAdmission,
    Wait,
}

/// Decides by the answers of the founders: how many founders there are, how many are empty (including the one that
/// asks), whether one of them knows the region, and whether [`MAJORITY_GRACE`] is over.
fn judge(founders: usize, empty: usize, founded: bool, grace_is_over: bool) -> Verdict {
    if founded {
        Verdict::AskForAdmission
    } else if empty == founders || (empty > founders / 2 && grace_is_over) {
        Verdict::Found
    } else {
        Verdict::Wait
    }
}

/// Enters the region as a founder: founds it with the others, or is admitted if they did so without this node.
/// Meanwhile [`NotJoinedYet`](super::join::NotJoinedYet) must answer the other founders' questions to this node.
///
/// # Errors
/// The region exists and has seen another disk of this node.
pub async fn enter_as_founder(
    enquiry: &dyn Enquiry,
    founders: &[Member],
    region: (RegionId, &str),
    node: NodeId,
    disk: u128,
) -> Result<(NodeIdentity, Vec<Member>), JoinError> {
    let others: Vec<&Member> = founders.iter().filter(|member| member.id != node).collect();
    let mut majority_since = None;
    let mut told = false;
    loop {
        let question = Bytes::from(encode(&JoinQuestion::Who { region: region.1.to_owned() }));
        let asked = others.iter().map(|member| enquiry.ask(member.addresses.peers.clone(), question.clone()));
        let answers = join_all(asked).await;
        let answers = answers.iter().map(|answer| answer.as_ref().ok().and_then(|bytes| decode_all(bytes).ok()));
        let answers: Vec<(&Member, Option<JoinAnswer>)> = others.iter().copied().zip(answers).collect();
        let founded = answers.iter().find(|(_, answer)| *answer == Some(JoinAnswer::Founded));
        let empty = 1 + answers.iter().filter(|(_, answer)| *answer == Some(JoinAnswer::Unfounded)).count();
        if let Some((member, Some(JoinAnswer::Refused { reason }))) =
            answers.iter().find(|(_, answer)| matches!(answer, Some(JoinAnswer::Refused { .. })))
        {
            return Err(JoinError::Refused { region: member.name.clone(), reason: reason.clone() });
        }
        if empty > founders.len() / 2 {
            majority_since.get_or_insert_with(Instant::now);
        }
        let grace_is_over = majority_since.is_some_and(|since: Instant| since.elapsed() >= MAJORITY_GRACE);
        match judge(founders.len(), empty, founded.is_some(), grace_is_over) {
            Verdict::Found => {
                let member = as_member(node, disk, 0, (region.0, region.1.to_owned()));
                return Ok((NodeIdentity { founder: true, ..member }, founders.to_vec()));
            }
            Verdict::AskForAdmission => {
                let Some((member, _)) = founded else { continue };
                let question = JoinQuestion::Admit { region: region.1.to_owned(), node, disk };
                // If that member has failed meanwhile, the next round finds another one that knows the region.
                match ask(enquiry, &member.addresses.peers, &question).await {
                    Ok(JoinAnswer::Welcome { world, region, members, .. }) => {
                        return Ok((as_member(node, disk, world, region), members));
                    }
                    Ok(JoinAnswer::Refused { reason }) => {
                        return Err(JoinError::Refused { region: format!("region {:?}", region.1), reason });
                    }
                    Ok(_) | Err(_) => {}
                }
            }
            Verdict::Wait => {}
        }
        if !told {
            told = true;
            tracing::info!(founders = founders.len(), empty, "waiting for a majority of the initial members");
        }
        tokio::time::sleep(ASK_AGAIN_EVERY).await;
    }
}

/// Logs the founding of the region, once, at the founder that leads the system group first.
pub(crate) struct Bootstrap {
    pub host: Arc<Host>,
}

impl Controller for Bootstrap {
    const NAME: &'static str = "bootstrap";

    fn schedule(&self) -> Schedule {
        Schedule::every(LOOK_EVERY)
    }

    async fn wake(&mut self) {
        self.host.region_changed().await;
    }

    async fn step(&mut self) -> StepResult {
        if self.host.region().world != 0 {
            return Ok(Next::Done);
        }
        if self.host.system.raft().is_leader() {
            let options = &self.host.options;
            let found = RegionCommand::Found {
                world: options.world,
                region: options.region,
                name: options.region_name.clone(),
                mint_key: options.mint_key.clone().unwrap_or_else(|| draw_mint_key(&self.host.env)),
                shard_count: options.shard_count,
                spread: options.spread,
                replicas: options.replicas,
                members: options.founders.clone(),
                // With other regions, the control group has the defaults.
                defaults: if options.has_neighbours {
                    NamespaceDefaults::default()
                } else {
                    NamespaceDefaults::NEW_CLUSTER
                },
            };
            // The agreed state shows whether this succeeded. A region that is founded now begins with the version of this build.
            if let Ok(found) = encode_change(self.host.written().now(), &found) {
                let _again = self.host.system.propose(found).await;
            }
        }
        Ok(Next::Scheduled)
    }
}

fn draw_mint_key(env: &Env) -> MintKey {
    let mut bytes = [0; MINT_KEY_BYTES];
    for chunk in bytes.chunks_mut(size_of::<u64>()) {
        chunk.copy_from_slice(&env.random.next_u64().to_le_bytes());
    }
    MintKey::new(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_founder_founds_only_with_a_majority_of_empty_ones() {
        assert_eq!(judge(1, 1, false, false), Verdict::Found);
        assert_eq!(judge(3, 3, false, false), Verdict::Found);
        assert_eq!(judge(3, 2, false, false), Verdict::Wait, "the third may know more");
        assert_eq!(judge(3, 2, false, true), Verdict::Found, "the third is down");
        assert_eq!(judge(3, 1, false, true), Verdict::Wait);
        assert_eq!(judge(4, 2, false, true), Verdict::Wait);
        assert_eq!(judge(3, 2, true, true), Verdict::AskForAdmission);
    }
}
