//! Circumstances that everyday faults do not bring about. Each has a scene of its own, which is played beside those faults.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

/// What happens beside the usual faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scene {
    /// For moments, a shard logs more than a thousand entries a second.
    Rush,
    /// A machine's clock is wrong when its node starts, and is corrected later.
    WrongClock,
    /// A machine is suspended while its node waits for an answer.
    Suspend,
    /// Users come back just before the deadline that they were told, after whoever told them was lost.
    LateUsers,
    /// Clients of Redis write to ids whose sessions were destroyed, by any command.
    UsedIds,
    /// Sessions are destroyed while they are renamed to ids that refuse them.
    RefusedRenames,
    /// Some answers are large.
    LargeAnswers,
    /// A leader that was deposed is told late what was true before.
    LateAnswers,
    /// Users are revoked while regions are cut off.
    RevocationsAmidCuts,
    /// Slots go to other shards while pages of them are on their way to other regions.
    OvertakenPages,
    /// Regions are up to 400 ms apart, and frames are lost on the way.
    FarWays,
    /// A region is away for weeks.
    WeeksAway,
    /// Others act for a region whose users come back just before the deadline that they were told.
    LateUsersOfLostRegions,
    /// A region that is cut off writes to sessions and gives them away before it is lost.
    LostGifts,
    /// There are two regions only, one is lost, and a person decides.
    TwoRegions,
    /// All nodes are down. Two come back, one of them with a wrong clock, and later the others.
    TwoComeBack,
    /// A session is destroyed on one side of a cut and used on the other, for longer than its absolute timeout.
    LongCut,
    /// A region is down while others act for another one and give its sessions back.
    MissedFailback,
    /// A leader is deposed while a write that it has forwarded to another region is on its way.
    DeposedForwarder,
    /// One link between two regions is cut for longer than a lease, and nothing else happens.
    OneLink,
    /// A region gets its sessions back while they are used, and nothing else happens.
    Failback,
    /// A region reads a session, is partitioned away, and reads it again after its home region has changed it.
    StaleReplica,
}

/// The worlds in which a scene can be played.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// A region that is alone.
    Region,
    /// Several regions.
    World,
    /// Several regions that are lost for so long that others act for them.
    Losses,
    /// Several regions in areas, whether some are lost or not.
    Areas,
}

impl Stage {
    /// That of so many regions, some of which are lost for long if `losses`, and which are in areas if `areas`.
    pub fn of(regions: u16, losses: bool, areas: bool) -> Self {
        match regions {
            1 => Self::Region,
            _several if areas => Self::Areas,
            _several if losses => Self::Losses,
            _several => Self::World,
        }
    }
}

/// Every scene with the fault that it brings out, by name, and where it is played.
pub const SCENES: [(&str, Scene, Stage); 26] = [
    ("stamps-run-ahead", Scene::Rush, Stage::Region),
    ("wrong-clock-leads", Scene::WrongClock, Stage::Region),
    ("tries-outlive-suspends", Scene::Suspend, Stage::Region),
    ("writes-end-grace", Scene::LateUsers, Stage::Region),
    ("other-ways-revive", Scene::UsedIds, Stage::Region),
    ("destroy-misses-departures", Scene::RefusedRenames, Stage::Region),
    ("answers-share-room", Scene::LargeAnswers, Stage::Region),
    ("reads-confirmed-by-position", Scene::LateAnswers, Stage::Region),
    ("revocations-reach-present-regions", Scene::RevocationsAmidCuts, Stage::World),
    ("late-pages-drop", Scene::OvertakenPages, Stage::World),
    ("far-ways", Scene::FarWays, Stage::World),
    ("weeks-away", Scene::WeeksAway, Stage::World),
    ("heirs-give-no-grace", Scene::LateUsersOfLostRegions, Stage::Losses),
    ("moves-without-witnesses", Scene::LostGifts, Stage::Losses),
    ("no-outbox", Scene::LostGifts, Stage::Losses),
    ("drops-orphans", Scene::LostGifts, Stage::Losses),
    ("two-regions", Scene::TwoRegions, Stage::Losses),
    ("time-jumps-ahead", Scene::TwoComeBack, Stage::Region),
    ("tombstones-by-deadline", Scene::LongCut, Stage::World),
    ("missed-failbacks-unnoticed", Scene::MissedFailback, Stage::Losses),
    ("answers-when-deposed", Scene::DeposedForwarder, Stage::World),
    ("no-detours", Scene::OneLink, Stage::Losses),
    ("failbacks-refuse", Scene::Failback, Stage::Losses),
    ("stale-copies-answer", Scene::StaleReplica, Stage::World),
    ("leases-are-not-recalled", Scene::StaleReplica, Stage::World),
    ("leases-are-not-inherited", Scene::StaleReplica, Stage::World),
];

/// Keeps what is drawn here apart from everything else that follows from a seed.
const OWN_SEED: u64 = 0x5ce9_e5ce_9e5c_e9e5;

/// The scene that brings out the fault called `name`, and where it is played.
pub fn of(name: &str) -> Option<(Scene, Stage)> {
    SCENES.into_iter().find(|(fault, ..)| *fault == name).map(|(_, scene, stage)| (scene, stage))
}

/// One in so many runs in which no bug is looked for has a scene.
const DRAWN_ONE_IN: u32 = 3;

/// The scene of a run in which no bug is looked for, if it has one.
pub fn drawn(seed: u64, stage: Stage) -> Option<Scene> {
    // It takes a gigabyte and several seconds.
    let is_heavy = |scene: Scene| scene == Scene::LargeAnswers;
    let fitting = SCENES.into_iter().filter(|(_, scene, of)| *of == stage && !is_heavy(*scene));
    let mut fitting: Vec<Scene> = fitting.map(|(_, scene, _)| scene).collect();
    fitting.dedup();
    let mut rng = StdRng::seed_from_u64(seed ^ OWN_SEED);
    fitting.choose(&mut rng).copied().filter(|_| rng.random_ratio(1, DRAWN_ONE_IN))
}
