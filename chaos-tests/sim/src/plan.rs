//! What one run is made of: a seed and the few things that are not drawn from it.

use super::{
    availability::{Fault, prove::PLANTED},
    bugs,
    scene::{self, Scene, Stage},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sojourn_core::{Bug, PlantedBugs, policy::Consistency};
use std::{fmt, time::Duration};

/// Who has others act for a region that is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Losses {
    /// Nobody, and none is away for long.
    Unmet,
    /// The regions by themselves, under leases.
    Automatic,
    /// Somebody who says so, whether the region is down or not.
    Person,
}

/// When sessions stay in their area.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Staying {
    /// There are no areas.
    Never,
    /// From before the first session is made.
    FromTheStart,
    /// Somebody turns it on and off while all goes on.
    OnAndOff,
}

/// One run of the simulation. The same plan gives the same trace.
#[derive(Clone, Debug, clap::Args)]
pub struct Plan {
    /// Everything else is drawn from it.
    #[arg(skip)]
    pub seed: u64,
    /// Nodes of the region, where it is alone.
    #[arg(skip)]
    pub nodes: u64,
    /// How long faults go on, in virtual time.
    #[arg(skip)]
    pub faults: Duration,
    /// The planted bug, by name.
    #[arg(skip)]
    pub plant: Option<&'static str>,
    /// The bug whose circumstances are looked for, by name, whether it is planted or not.
    #[arg(skip)]
    pub stress: Option<&'static str>,
    /// Regions of the world: 1 to 5.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=i64::from(REGIONS_MAX)))]
    pub regions: u16,
    /// Loses whole regions of a world for so long that others take over.
    #[arg(long)]
    pub losses: bool,
    /// Puts the regions into areas of two, in which sessions stay: from the start, or now and then.
    #[arg(long, requires = "regions")]
    pub areas: bool,
    /// The consistency: strong, bounded or local. By default each seed draws one.
    #[arg(long, requires = "regions", value_parser = consistency)]
    pub consistency: Option<Consistency>,
    /// Whether Redis clients of all regions race on a few keys, in runs that can check them. By default each seed draws that.
    #[arg(long, requires = "regions")]
    pub race: Option<bool>,
    /// Migrates a namespace from a simulated store and back, while users in all regions log in, save and log out.
    #[arg(long = "migration", requires = "regions", conflicts_with_all = ["race", "areas"])]
    pub migrates: bool,
    /// Checks that users are served: three regions, Redis clients that never retry, and one fault or none.
    #[arg(long, conflicts_with_all = ["regions", "losses", "nodes", "stress", "seconds"])]
    pub availability: bool,
    /// Checks forecasts in one to three regions: predicts the outcome of a loss, injects it, and compares.
    #[arg(long, conflicts_with_all = ["availability", "regions", "losses", "nodes", "stress", "seconds", "plant", "prove"])]
    pub forecasts: bool,
    /// The fault of availability runs. By default each seed draws one.
    #[arg(long, requires = "availability")]
    pub fault: Option<Fault>,
    /// Prints every event of the run.
    #[arg(long = "trace")]
    pub print: bool,
}

/// The consistency settings by name.
const CONSISTENCIES: [(&str, Consistency); 3] =
    [("strong", Consistency::Strong), ("bounded", Consistency::Bounded), ("local", Consistency::Local)];

fn consistency(name: &str) -> Result<Consistency, &'static str> {
    let known = CONSISTENCIES.into_iter().find(|(known, _)| *known == name);
    known.map(|(_, setting)| setting).ok_or("use strong, bounded or local")
}

/// The most regions of a world under simulation.
pub const REGIONS_MAX: u16 = 5;

/// See [`Plan::has_large_sessions`].
pub const PART_BYTES: usize = 2 << 10;

impl Plan {
    /// Whether the run has a feature, which `some` out of `all` runs have. Features are drawn independently of each other, so
    /// that every combination occurs.
    fn draws(&self, feature: &str, some: u32, all: u32) -> bool {
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.seed.to_le_bytes());
        seed[8..].iter_mut().zip(feature.bytes()).for_each(|(byte, letter)| *byte = letter);
        StdRng::from_seed(seed).random_ratio(some, all)
    }

    /// The consistency of the workloads' namespaces: `strong`, the default of new clusters, in two runs out of three.
    pub fn consistency(&self) -> Consistency {
        match self.consistency.or_else(|| bugs::consistency(self.stress?)) {
            Some(forced) => forced,
            None if self.draws("strong", 2, 3) => Consistency::Strong,
            None if self.draws("bounded", 1, 2) => Consistency::Bounded,
            None => Consistency::Local,
        }
    }

    /// Whether Redis clients of all regions race on the keys of a namespace of their own.
    pub fn races(&self) -> bool {
        // `local` promises no order for new keys, and the model knows neither expiry nor changes of residency.
        let is_checkable =
            self.consistency() != Consistency::Local && !self.leaps() && self.staying() != Staying::OnAndOff;
        let drawn = self.stress.map_or_else(|| self.draws("races", 2, 5), |bug| bug == "reservations-are-shared");
        self.regions > 1 && !self.migrates && !self.loses_early() && is_checkable && self.race.unwrap_or(drawn)
    }

    /// The bugs that are planted.
    pub fn plants(&self) -> PlantedBugs {
        if self.availability {
            return PlantedBugs::of(PLANTED.into_iter().filter(|bug| self.plant == Some(bug.0)).map(|bug| bug.1));
        }
        let planted = bugs::BUGS.into_iter().filter(|(name, ..)| self.plant == Some(name)).map(|(.., bug)| bug);
        PlantedBugs::of(planted.chain((!self.has_detours()).then_some(Bug::NoDetours)))
    }

    /// Whether regions pass frames on for each other. Earlier builds do not, and two cuts leave no detour, so regions have to be safe
    /// without.
    fn has_detours(&self) -> bool {
        self.scene() == Some(Scene::OneLink) || (self.stress.is_none() && self.draws("detours", 3, 5))
    }

    /// What is played beside the usual faults.
    pub fn scene(&self) -> Option<Scene> {
        let stage = Stage::of(self.regions, self.losses, self.areas);
        match self.stress {
            _ if self.availability => None,
            Some(fault) => scene::of(fault).filter(|(_, of)| *of == stage).map(|(scene, _)| scene),
            None if self.migrates => None,
            // The other scenes need a third region.
            None if self.losses && self.regions == 2 => self.drawn_scene(stage).filter(|it| *it == Scene::TwoRegions),
            None => self.drawn_scene(stage),
        }
    }

    fn drawn_scene(&self, stage: Stage) -> Option<Scene> {
        scene::drawn(self.seed, stage).filter(|_| !self.losses || !self.draws("random losses", 1, 2))
    }

    /// Whether the run has to show that a fault with a scene of its own is mended: all have to, unless they look for another one.
    pub fn expects(&self, fault: &str) -> bool {
        self.stress.is_none_or(|stress| stress == fault)
    }

    /// Whether all machines are suspended now and then, for minutes or longer.
    pub fn leaps(&self) -> bool {
        use Scene::{LateUsers, LateUsersOfLostRegions, LongCut, Suspend, WeeksAway};
        matches!(self.scene(), Some(Suspend | LateUsers | LateUsersOfLostRegions | LongCut | WeeksAway))
    }

    /// Whether wall clocks jump by themselves. What somebody was told by a clock that is wrong need not hold.
    pub fn has_clock_jumps(&self) -> bool {
        !self.leaps()
            && !self.clears()
            && !matches!(self.scene(), Some(Scene::Rush | Scene::WrongClock | Scene::TwoComeBack))
    }

    /// Whether an operator changes who is in the region while all goes on.
    pub fn operated(&self) -> bool {
        self.regions == 1 && !self.forecasts && (self.seed.is_multiple_of(3) || self.moves_slots())
    }

    /// Whether the run is drawn freely, and not set up for a scenario, a bug or the availability oracle.
    fn is_unscripted(&self) -> bool {
        !self.availability && self.plant.is_none() && self.stress.is_none() && self.scene().is_none()
    }

    /// Whether nodes are in three zones. A region that is alone then loses one for a while.
    pub fn has_zones(&self) -> bool {
        (self.is_unscripted() || self.forecasts) && self.draws("zones", 1, 2)
    }

    /// Whether two regions have a witness, and so fail over automatically. Its number follows theirs.
    pub fn has_witness(&self) -> bool {
        if self.forecasts {
            return self.regions == 2 && self.draws("witness", 3, 5);
        }
        self.regions == 2 && self.losses && self.is_unscripted() && self.draws("witness", 4, 5)
    }

    /// How many regions there are, with the witness.
    pub fn sites(&self) -> usize {
        usize::from(self.regions) + usize::from(self.has_witness())
    }

    /// Whether the operator does nothing but move slots.
    pub fn moves_slots(&self) -> bool {
        self.stress == Some("both-owners-after-adopt")
    }

    /// Whether regions are apart for so long that they take each other for lost.
    pub fn is_long(&self) -> bool {
        self.regions > 1 && !self.losses && self.draws("long partitions", 1, 40) && self.scene().is_none()
    }

    /// Whether sessions get other homes while all goes on.
    pub fn travels(&self) -> bool {
        let preferred = self.stress == Some("epoch-lowered-by-travel");
        self.regions > 1 && (preferred || (self.draws("moves", 1, 2) && self.stress.is_none()))
    }

    /// Whether slots go from shard to shard in all regions while all goes on.
    pub fn shifts_slots(&self) -> bool {
        let sometimes = self.stress.is_none() && self.draws("slot moves", 1, 2);
        self.regions > 1 && (self.shifts_often() || sometimes)
    }

    /// Whether regions also get more shards meanwhile.
    pub fn adds_shards(&self) -> bool {
        self.is_unscripted() && self.shifts_slots() && self.draws("added shards", 2, 3)
    }

    /// Whether they do so all the time.
    pub fn shifts_often(&self) -> bool {
        matches!(self.stress, Some("turned-slots-stand" | "pieces-in-any-order"))
    }

    /// Whether all writes wait for another region.
    pub fn waits_for_others(&self) -> bool {
        let preferred = self.stress == Some("geo-opens-without-quorum");
        let sometimes = self.draws("ack = geo", 1, 3) && self.stress.is_none() && self.scene().is_none();
        // A region that is alone in its area has nobody to wait for.
        let has_others = !self.areas || self.regions.is_multiple_of(2);
        self.losses() != Losses::Unmet && has_others && (preferred || sometimes)
    }

    /// When sessions stay in their area.
    pub fn staying(&self) -> Staying {
        match self.areas {
            false => Staying::Never,
            true if self.draws("residency is fixed", 1, 2) || self.stress.is_some() || self.race == Some(true) => {
                Staying::FromTheStart
            }
            true => Staying::OnAndOff,
        }
    }

    /// Whether they stay when the first one is made. Amid faults a rule is seldom done, and only then have regions all to copy anew.
    pub fn stays_at_first(&self) -> bool {
        self.staying() == Staying::FromTheStart || self.draws("residency at first", 1, 2)
    }

    /// Whether some of those who move sessions say that these may leave their area.
    pub fn leaves_areas(&self) -> bool {
        self.areas && self.draws("leave area", 4, 7)
    }

    /// Whether requests for sessions that stay in another area are refused.
    pub fn refuses_abroad(&self) -> bool {
        self.draws("refuse abroad", 1, 11)
    }

    /// Whether the rule is turned once more when all is quiet.
    pub fn turns_in_the_end(&self) -> bool {
        self.areas
            && self.stress.is_none()
            && !self.races()
            && (self.staying() == Staying::OnAndOff || self.draws("residency at the end", 1, 2))
    }

    /// Whether whole regions are lost for so long that others act for them, and who sees to it.
    pub fn losses(&self) -> Losses {
        match self.stress {
            _ if self.regions < 2 || self.is_long() => Losses::Unmet,
            _ if matches!(self.scene(), Some(Scene::TwoRegions | Scene::MissedFailback)) => Losses::Person,
            _ if self.losses && self.scene().is_some() => Losses::Automatic,
            Some(bug) if bugs::needs_losses(bug) => Losses::Automatic,
            Some(_) => Losses::Unmet,
            None if !self.losses => Losses::Unmet,
            None if self.has_witness() => Losses::Automatic,
            None if self.regions > 2 && self.draws("automatic failover", 2, 3) => Losses::Automatic,
            None => Losses::Person,
        }
    }

    /// Whether a region is lost while the world is being founded, and clients do not wait until it is.
    pub fn loses_early(&self) -> bool {
        // That writes wait for others, and areas, are agreed on by a world that was founded.
        let may_begin =
            self.losses() == Losses::Automatic && !self.waits_for_others() && !self.areas && self.race != Some(true);
        may_begin
            && !self.has_witness()
            && !self.migrates
            && self.stress.is_none()
            && self.scene().is_none()
            && self.draws("early loss", 1, 4)
    }

    /// Whether hashes are so large that they are replicated as edits, and travel in pages and fragments of a few KiB.
    pub fn has_large_sessions(&self) -> bool {
        self.regions > 1 && self.is_unscripted() && self.draws("large sessions", 1, 3)
    }

    /// How many old stores a migration has. If several, the first regions have one each.
    pub fn old_stores(&self) -> usize {
        match (self.draws("several stores", 1, 2), self.draws("a store in each region", 1, 2)) {
            (false, _) => 1,
            (true, false) => 2,
            (true, true) => self.regions.into(),
        }
    }

    /// Whether a second namespace is used, and cleared now and then. A clear relies on clocks.
    pub fn clears(&self) -> bool {
        let sometimes = self.stress.is_none() && self.scene().is_none() && self.draws("clear", 1, 4);
        self.regions > 1 && !self.loses_early() && (sometimes || self.stress == Some("clears-are-forgotten"))
    }

    /// Whether each region has three nodes and loses one, which stays down until all regions have failed back.
    pub fn loses_nodes(&self) -> bool {
        // Bootstrap waits for the first delegate of every region.
        // With a witness, two regions do not survive that together with the loss of a site.
        let may = self.losses() != Losses::Unmet && !self.loses_early() && !self.has_witness();
        may && self.stress.is_none() && self.scene().is_none() && self.draws("node loss", 1, 6)
    }

    /// The region that is lost for good and forgotten at the end of the run, if any.
    pub fn forgotten_region(&self) -> Option<usize> {
        let may = self.losses() != Losses::Unmet && self.regions > 2 && !self.areas && self.stress.is_none();
        (may && self.draws("forget", 1, 5)).then(|| (self.seed % u64::from(self.regions)) as usize)
    }

    /// Whether two regions are lost at once.
    pub fn loses_two(&self) -> bool {
        let may = self.regions >= 5 && self.losses() == Losses::Automatic && self.stress.is_none();
        self.stress == Some("geo-opens-without-quorum") || may && self.draws("two regions", 1, 2)
    }

    /// Whether regions keep serving without a lease.
    pub fn keeps_serving(&self) -> bool {
        let may = self.losses() == Losses::Automatic && self.stress.is_none() && self.scene().is_none();
        may && !self.loses_early() && self.draws("keep serving", 2, 3)
    }

    /// Whether clients abandon slow requests. Otherwise all of them soon wait for an unreachable region, and write little.
    pub fn has_short_timeouts(&self) -> bool {
        self.stress.is_some_and(bugs::needs_losses)
    }

    /// Whether many a login is slow: the user is revoked before its session is there.
    pub fn logs_in_slowly(&self) -> bool {
        self.stress == Some("revokes-by-wall-clock")
    }
}

impl fmt::Display for Plan {
    /// The command that repeats the run.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, nodes, regions, faults, losses, areas, consistency, race, migrates, plant, stress, .. } = self;
        write!(f, "cargo sim --seed {seed} ")?;
        if self.forecasts {
            return f.write_str("--forecasts");
        }
        if self.availability {
            f.write_str("--availability")?;
            self.fault.map_or(Ok(()), |fault| write!(f, " --fault {fault}"))?;
            return plant.map_or(Ok(()), |plant| write!(f, " --plant {plant}"));
        }
        match regions {
            1 => write!(f, "--nodes {nodes}")?,
            _ => write!(f, "--regions {regions}")?,
        }
        write!(f, " --seconds {}{}", faults.as_secs(), if *losses { " --losses" } else { "" })?;
        write!(f, "{}", if *areas { " --areas" } else { "" })?;
        let forced = CONSISTENCIES.into_iter().find(|(_, setting)| Some(*setting) == *consistency);
        forced.map_or(Ok(()), |(name, _)| write!(f, " --consistency {name}"))?;
        race.map_or(Ok(()), |race| write!(f, " --race {race}"))?;
        write!(f, "{}", if *migrates { " --migration" } else { "" })?;
        plant.map_or(Ok(()), |plant| write!(f, " --plant {plant}"))?;
        let stress = stress.filter(|_| plant.is_none());
        stress.map_or(Ok(()), |stress| write!(f, " --stress {stress}"))
    }
}

/// Whether what is to be brought out happens in worlds of five regions only: where three regions have lost one, all others have
/// answered.
pub fn needs_five(stress: Option<&str>) -> bool {
    stress == Some("geo-opens-without-quorum")
}
