//! Who writes a region's sessions, and what became of the writes that others may lack, in JSON.

use super::{RegionResidency, control::name_of, region_drain::Draining};
use serde::{Deserialize, Serialize};
use sojourn_cluster::control::Figures;
use sojourn_core::{
    RegionId,
    control::{Cause, ControlState, Phase, Region, Successors, WayBack},
    ids::SLOTS,
    reconciliation::Tally,
};

/// A region and the state of the sessions whose home it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Region"))]
pub struct RegionStatus {
    /// Region id.
    pub id: u16,
    /// Region name.
    pub region: String,
    /// `serving`: it is primary for its sessions. `fenced`, `gathering`, `catching_up`: ownership is being transferred and there is no
    /// primary. `open`: failed over. `returning`: failed over, and reconciling its old writes. `forgotten`: permanently removed.
    #[cfg_attr(test, schemars(with = "crate::openapi::RegionPhase"))]
    pub phase: String,
    /// Present if a region in phase `serving` is not serving, or the control group cannot tell, or one in phase `returning` is unreachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "crate::openapi::RegionCondition"))]
    pub condition: Option<String>,
    /// The epoch under which its sessions are written.
    pub epoch: u32,
    /// The primary region by slot range. Empty during a transfer.
    pub acting: Vec<Acts>,
    /// Cause of the transfer in progress.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::RegionCause>"))]
    pub cause: Option<String>,
    /// When that transfer began.
    #[cfg_attr(test, schemars(with = "Option<crate::openapi::UnixMs>"))]
    pub since_ms: Option<u64>,
    /// Regions that have reported their replication position for the transfer.
    pub answered: Vec<String>,
    /// Whether it needs a lease to write.
    pub leased: bool,
    /// Whether it was fenced and has not returned.
    pub away: bool,
    /// How long it has to be healthy before it is failed back automatically. Null if it will not be.
    pub failback_after_ms: Option<u64>,
    /// Whether its last writes still have to be reconciled with those of the acting primary.
    pub diverged: bool,
    /// Whether it was away so long that others may have dropped tombstones. It then needs a full resync.
    #[serde(default)]
    pub outlasted: bool,
    /// Whether its nodes have started with empty data directories, so that it cannot rejoin.
    #[serde(default)]
    pub without_data: bool,
    /// How it can rejoin. `merge`: with its data. `copy`: by full resync; its unreplicated writes go to the conflict log. `copying`: resync
    /// in progress. `never`: it was forgotten.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "crate::openapi::RegionWayBack"))]
    pub way_back: String,
    /// How many tombstones another region held for it when a full resync was decided.
    pub tombstones: Option<u64>,
    /// Whether its sessions are being moved to other regions.
    pub draining: bool,
    /// Time since the leader of the control group last heard from it. Without a leader: since it stopped answering this node.
    pub silent_ms: Option<u64>,
    /// Id of its voter in the control group.
    pub voter: Option<u64>,
    /// Name of that node, if known.
    pub voter_name: Option<String>,
    /// Regions that did not report before the takeover. Writes acknowledged with `ack = geo` may exist only there.
    pub unheard: Vec<String>,
    /// Writes that may be missing since the region was lost.
    pub cut: Vec<Cut>,
    /// What happened to its unreplicated writes when it last returned.
    pub orphans: Option<Orphans>,
    /// Regions that were lost while acting as its primary.
    #[serde(default)]
    pub strays: Vec<Stray>,
    /// Sessions whose home it is, excluding those pinned to another area than the answering node's. Null if a shard did not respond within
    /// 1 s.
    pub homes: Option<u64>,
    /// Where its sessions will go, while it is draining.
    pub drain: Option<Draining>,
    /// What areas mean for it.
    #[serde(default)]
    pub residency: RegionResidency,
}

/// The primary region for a slot range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ActingPrimary"))]
pub struct Acts {
    /// Region name.
    pub region: String,
    /// First slot.
    pub first: u16,
    /// Last slot, inclusive.
    pub last: u16,
}

/// A region that was lost while acting as primary for another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "LostActingPrimary"))]
pub struct Stray {
    /// Region name.
    pub region: String,
    /// Null until its writes are reconciled.
    pub orphans: Option<Orphans>,
}

/// The writes of one shard that may be missing after a failover (the RPO).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "LossWindow"))]
pub struct Cut {
    /// The region that the shard belongs to.
    pub region: String,
    /// Shard number.
    pub shard: u32,
    /// The region that received the most from it.
    pub at: String,
    /// Log entries known to be missing.
    pub entries: u64,
    /// Length of the period before the failover from which writes may be missing.
    pub ms: u64,
    /// For how much of that the region was unreachable. It wrote nothing then, unless it was cut off and still running.
    #[serde(default)]
    pub silent_ms: u64,
    /// Time of the last replicated change, by the shard's clock; 0 if there is none.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub since_ms: u64,
}

/// The outcome of reconciling unreplicated writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Reconciled"))]
pub struct Orphans {
    /// Writes that had been replicated after all.
    pub already_applied: u64,
    /// Writes merged with later ones.
    pub merged: u64,
    /// Writes applied as they were, because the session had not changed since.
    pub fast_forwarded: u64,
    /// Conflicting writes. Both values are in the conflict log.
    pub journaled: u64,
}

/// After this time without a word, in ms, a region is shown as unreachable.
pub(super) const UNREACHABLE_AFTER_MS: u64 = 5_000;

/// What the agreed phase of another region does not say.
fn condition(region: &Region, here: RegionId, figures: Option<&Figures>) -> Option<&'static str> {
    if region.id == here || !matches!(region.phase, Phase::Serving | Phase::Returning(_)) {
        return None;
    }
    let Some(figures) = figures else { return (region.phase == Phase::Serving).then_some("unknown") };
    (*figures.silent_ms.get(&region.id)? > UNREACHABLE_AFTER_MS).then_some("unreachable")
}

impl RegionStatus {
    /// Its condition if it has one, or else its phase.
    pub fn state(&self) -> &str {
        self.condition.as_deref().unwrap_or(&self.phase)
    }

    /// The status of the only region of a world.
    pub(super) fn alone(name: &str, id: RegionId) -> Self {
        let acting = Acts { region: name.to_owned(), first: 0, last: SLOTS - 1 };
        Self {
            id: id.0,
            region: name.to_owned(),
            phase: "serving".to_owned(),
            epoch: sojourn_core::control::EPOCH_ALONE,
            acting: vec![acting],
            way_back: way_name(WayBack::Merge).to_owned(),
            ..Self::default()
        }
    }

    /// The status of a region of a world, as a node of region `here` tells it.
    pub(super) fn new(state: &ControlState, region: &Region, here: RegionId, figures: Option<&Figures>) -> Self {
        let name = |region: RegionId| name_of(state, region);
        let handover = region.handover();
        let cut = region.cut.iter().map(|((of, shard), gap)| Cut {
            region: name(*of),
            shard: shard.0,
            at: name(gap.at),
            entries: gap.entries,
            ms: gap.ms,
            silent_ms: state.open_incident(*of).map_or(0, |incident| incident.diagnosis.silent_ms.min(gap.ms)),
            since_ms: gap.stamp,
        });
        Self {
            id: region.id.0,
            region: region.name.clone(),
            phase: phase_name(region).to_owned(),
            condition: condition(region, here, figures).map(str::to_owned),
            epoch: region.epoch,
            acting: acting(state, region),
            cause: handover.map(|handover| cause_name(handover.cause).to_owned()),
            since_ms: handover.map(|handover| handover.since),
            answered: handover.iter().flat_map(|handover| handover.reports.keys().map(|at| name(*at))).collect(),
            leased: state.is_leased(region.id),
            away: region.away,
            failback_after_ms: state.failback_hold_off_ms(region),
            diverged: region.diverged && !region.is_forgotten(),
            outlasted: false,
            without_data: !region.is_forgotten() && figures.is_some_and(|it| it.without_data.contains(&region.id)),
            way_back: way_name(region.way_back).to_owned(),
            tombstones: match region.way_back {
                WayBack::Copy { tombstones, .. } if tombstones > 0 => Some(tombstones),
                WayBack::Copy { .. } | WayBack::Merge | WayBack::Copying | WayBack::Never { .. } => None,
            },
            draining: region.draining,
            silent_ms: figures
                .filter(|_| !region.is_forgotten())
                .and_then(|figures| figures.silent_ms.get(&region.id).copied()),
            voter: region.voter.map(|voter| voter.0),
            voter_name: None,
            unheard: region.unheard.iter().map(|unheard| name(*unheard)).collect(),
            cut: cut.collect(),
            orphans: region.orphans.map(Orphans::from),
            strays: region
                .lost_successors
                .iter()
                .map(|(stray, tally)| Stray { region: name(*stray), orphans: tally.map(Orphans::from) })
                .collect(),
            homes: None,
            drain: None,
            residency: RegionResidency::new(state, region, here),
        }
    }
}

impl From<Tally> for Orphans {
    fn from(Tally { already_applied, merged, fast_forwarded, journaled }: Tally) -> Self {
        Self { already_applied, merged, fast_forwarded, journaled }
    }
}

fn acting(state: &ControlState, region: &Region) -> Vec<Acts> {
    let one = Successors::one(region.id);
    let successors = match &region.phase {
        Phase::Serving => &one,
        Phase::Open(successors) | Phase::Returning(successors) => successors,
        Phase::Fenced(_) | Phase::Gathering(_) | Phase::CatchingUp { .. } => return Vec::new(),
    };
    let mut first = 0;
    let acts = successors.ranges().into_iter().map(|(last, region)| {
        let acts = Acts { region: name_of(state, region), first, last: last.number() };
        first = last.number() + 1;
        acts
    });
    acts.collect()
}

fn way_name(way_back: WayBack) -> &'static str {
    match way_back {
        WayBack::Merge => "merge",
        WayBack::Copy { .. } => "copy",
        WayBack::Copying => "copying",
        WayBack::Never { .. } => "never",
    }
}

fn phase_name(region: &Region) -> &'static str {
    match &region.phase {
        Phase::Open(_) if region.is_forgotten() => "forgotten",
        Phase::Serving => "serving",
        Phase::Fenced(_) => "fenced",
        Phase::Gathering(_) => "gathering",
        Phase::CatchingUp { .. } => "catching_up",
        Phase::Open(_) => "open",
        Phase::Returning(_) => "returning",
    }
}

fn cause_name(cause: Cause) -> &'static str {
    match cause {
        Cause::Lost => "lost",
        Cause::Operator { force: false } => "operator",
        Cause::Operator { force: true } => "operator_force",
        Cause::Failback => "failback",
    }
}
