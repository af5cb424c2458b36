//! Who writes a region's sessions, and what became of the writes that others may lack, in JSON.

use super::{RegionResidency, control::name_of, region_drain::Draining};
use serde::{Deserialize, Serialize};
use sojourn_cluster::world::control::Figures;
use sojourn_core::{
    RegionId,
    control::{Cause, ControlState, Phase, Region, Successors, WayBack},
    ids::SLOTS,
    reconciliation::Tally,
};

/// A region.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegionStatus {
    /// Its number.
    pub id: u16,
    /// Its name.
    pub region: String,
    /// Who writes its sessions: `serving` (the region itself), `fenced`, `gathering`, `catching_up` (nobody yet),
    /// `open` (other regions), `returning` (still other regions, while this one settles its old writes), `forgotten`
    /// (other regions, for good).
    pub phase: String,
    /// Why a region in phase `serving` may not be serving: `unreachable` (the control group does not hear from it), `no_lease` (it
    /// is the answering region, and its lease has expired) or `unknown` (the control group has no leader that could tell).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<String>,
    /// The epoch under which its sessions are written.
    pub epoch: u32,
    /// Which region writes its sessions, by ranges of slots. Empty while that is being decided.
    pub acting: Vec<Acts>,
    /// Why that is being decided, if it is: `lost`, `operator`, `operator_force` or `failback`.
    pub cause: Option<String>,
    /// When the handover began, in ms since the Unix epoch.
    pub since_ms: Option<u64>,
    /// During a handover: the regions that have reported how much of the data they have.
    pub answered: Vec<String>,
    /// Whether it needs a lease to write.
    pub leased: bool,
    /// Whether it was fenced and has not come back.
    pub away: bool,
    /// Whether other regions have written its sessions since, and its own last writes are not yet reconciled with
    /// theirs.
    pub diverged: bool,
    /// Whether it has been away so long that other regions may have dropped tombstones it has not seen. Then it
    /// returns by copy.
    #[serde(default)]
    pub outlasted: bool,
    /// How it may come back: `merge` (with its data), `copy` (with a copy of what the others have; what only it had
    /// written goes to the journal), `copying` (it is doing that), or `never` (it was forgotten).
    #[serde(default)]
    pub way_back: String,
    /// If it returns by copy: how many ended sessions another region remembered for it when that was decided.
    pub tombstones: Option<u64>,
    /// Whether its sessions are being moved to other regions.
    pub draining: bool,
    /// How long ago the leader of the control group last heard from it, in ms; `None` if unknown.
    pub silent_ms: Option<u64>,
    /// The number of the node that votes for it in the control group.
    pub voter: Option<u64>,
    /// Its name, if the answering node knows it.
    pub voter_name: Option<String>,
    /// Regions that did not report before other regions took over. Writes that were acknowledged with `ack = geo` may
    /// exist only there.
    pub unheard: Vec<String>,
    /// The data that may be missing since the region was lost.
    pub cut: Vec<Cut>,
    /// What happened to writes that only this region had, when it last returned.
    pub orphans: Option<Orphans>,
    /// Regions that were writing its sessions when they were lost themselves, and what happened to their last writes.
    #[serde(default)]
    pub strays: Vec<Stray>,
    /// How many sessions have it as their home region, as counted in the answering region: without those that stay in another area.
    /// `None` if not all shards answer in time.
    pub homes: Option<u64>,
    /// Where its sessions will go, if it is being drained and they could be counted.
    pub drain: Option<Draining>,
    /// What areas mean for it.
    #[serde(default)]
    pub residency: RegionResidency,
}

/// A range of slots and the region that writes its sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Acts {
    /// The region that writes.
    pub region: String,
    /// The first slot.
    pub first: u16,
    /// The last.
    pub last: u16,
}

/// A region that was writing another region's sessions when it was lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stray {
    /// Which.
    pub region: String,
    /// What happened to the writes that only it had; `None` until that is settled.
    pub orphans: Option<Orphans>,
}

/// The writes of one shard that may be missing after a failover.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The region whose shard it is.
    pub region: String,
    /// The shard.
    pub shard: u32,
    /// The region that has the most of them.
    pub at: String,
    /// The number of log entries that are known to be missing.
    pub entries: u64,
    /// The length of the period from which entries may be missing, in ms.
    pub ms: u64,
    /// When the last change that another region has was written, by the shard's clock, in ms since the Unix epoch; 0
    /// if there is none.
    #[serde(default)]
    pub since_ms: u64,
}

/// What happened to the writes that only one region had when it was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Orphans {
    /// Writes that the other regions had received after all.
    pub already_applied: u64,
    /// Writes that were merged with what was written since.
    pub merged: u64,
    /// Writes that were applied as they were, since the session had not changed in the meantime.
    pub fast_forwarded: u64,
    /// Writes that conflicted with what was written since. Both values are in the journal.
    pub journaled: u64,
}

/// After this time without a word, in ms, a region is shown as unreachable.
const UNREACHABLE_AFTER_MS: u64 = 5_000;

/// What the agreed phase of another region does not say.
fn condition(region: &Region, here: RegionId, figures: Option<&Figures>) -> Option<&'static str> {
    if region.id == here || phase_name(region) != "serving" {
        return None;
    }
    let Some(figures) = figures else { return Some("unknown") };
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
            diverged: region.diverged && !region.is_forgotten(),
            outlasted: false,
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
