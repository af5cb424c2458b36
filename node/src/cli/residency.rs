//! Waits until all regions have followed a change of where sessions stay.

use super::{
    client::Client,
    follow::{FollowArgs, Progress},
    output,
};
use clap::Args;
use sojourn_admin::{
    api::{RegionStatus, Regions, Stage},
    operations,
};
use std::time::{Duration, Instant};

/// Whether to wait. Scripts wait, too: what they do next may rely on where sessions are.
#[derive(Clone, Copy, Debug, Args)]
pub struct WaitArgs {
    /// Return without waiting for all regions to apply a data residency change
    #[arg(long)]
    no_wait: bool,
}

/// A change that takes longer than this waits for something.
const USUAL: Duration = Duration::from_secs(30);

/// A region that was silent for longer is named as the reason.
const SILENT_MS_MAX: u64 = 5_000;

impl WaitArgs {
    /// Says `done` once a node knows of the change, by `is_made`, and all regions have followed it.
    ///
    /// # Errors
    /// No node has answered for minutes.
    pub async fn run(self, client: &Client, is_made: impl Fn(&Regions) -> bool, done: &str) -> anyhow::Result<()> {
        if self.no_wait {
            return output::print(
                "The regions apply the change in the background; `sojourn region status` shows the progress.\n",
            );
        }
        let began = Instant::now();
        let look = async |client: &Client| {
            let status = client.call(operations::get_regions()).await?;
            Ok(progress(&status, is_made(&status), began.elapsed() > USUAL, done))
        };
        FollowArgs::WAITING.run(client, look).await
    }
}

fn progress(status: &Regions, is_made: bool, is_slow: bool, done: &str) -> Progress {
    let all = status.regions.iter();
    let of = 2 * all.len() as u64;
    if !is_made {
        let what = format!("{} has not received the change yet, or the change was reverted", status.here);
        return Progress::Going { done: 0, of, what };
    }
    let at = |stage| all.clone().filter(move |region| region.residency.stage == stage);
    let parts =
        [(Stage::Sorting, "redistributing sessions in"), (Stage::Erasing, "erasing files in")].map(|(stage, doing)| {
            let names: Vec<&str> = at(stage).map(|region| region.region.as_str()).collect();
            (!names.is_empty()).then(|| format!("{doing} {}", names.join(", ")))
        });
    let mut parts: Vec<String> = parts.into_iter().flatten().collect();
    if parts.is_empty() {
        return Progress::Over(done.to_owned());
    }
    parts.extend(obstacle(status, is_slow));
    let done = at(Stage::Erasing).count() + 2 * at(Stage::Done).count();
    Progress::Going { done: done as u64, of, what: parts.join("; ") }
}

/// What a change waits for, if anything.
fn obstacle(status: &Regions, is_slow: bool) -> Option<String> {
    if status.control.is_none() {
        return Some("waiting for a control group leader".to_owned());
    }
    let is_missing = |region: &&RegionStatus| region.away || region.silent_ms.is_some_and(|ms| ms > SILENT_MS_MAX);
    match status.regions.iter().filter(|region| region.phase != "forgotten").find(is_missing) {
        Some(region) => Some(format!("waiting for {}, which is unreachable", region.region)),
        None => is_slow.then(|| {
            "the change needs every node of every region: `sojourn doctor` shows whether one is down".to_owned()
        }),
    }
}

/// What it means that areas have one region, for those that have.
pub fn lone_areas<'a>(areas: impl IntoIterator<Item = (&'a String, &'a Vec<String>)>) -> String {
    let line = |(area, regions): (&String, &Vec<String>)| match regions.as_slice() {
        [one] => Some(format!(
            "Area {area} has only {one}: if that region fails, its pinned sessions are unavailable until it is back.\n"
        )),
        _ => None,
    };
    areas.into_iter().filter_map(line).collect()
}

#[cfg(test)]
pub mod tests {
    use super::*;
    use sojourn_cluster::control::{Figures, View};
    use sojourn_core::{
        RegionId,
        control::{ControlCommand, ControlState, sample_world},
        policy::{Policy, Stay},
    };
    use std::sync::Arc;

    /// What `eu` sees right after `shop` was told to stay in `americas` (na) and `europe` (eu, uk).
    pub fn staying() -> View {
        let mut state = sample_world(ControlState::default(), &["na", "eu", "uk"], None);
        let areas = [(0, "americas"), (1, "europe"), (2, "europe")].map(|(id, area)| (RegionId(id), area.to_owned()));
        state.apply(ControlCommand::SetAreas { areas: areas.into(), key: 7, leaves_area: false });
        let policy = Box::new(Policy { stay: Stay::Area, ..Policy::default() });
        state.apply(ControlCommand::CreateNamespace { name: "shop".to_owned(), policy });
        View { here: RegionId(1), state: Some(Arc::new(state)), figures: Some(Figures::default()), complaint: None }
    }

    /// Has a region report a stage.
    pub fn comply(view: &mut View, region: u16, stage: sojourn_core::control::Stage) {
        let state = Arc::make_mut(view.state.as_mut().expect("a world"));
        state.apply(ControlCommand::Comply { region: RegionId(region), version: state.residency.version, stage });
    }

    #[test]
    fn it_is_over_only_when_the_change_is_known_and_all_regions_are_done() {
        use sojourn_core::control::Stage::{Done, Erasing};
        let mut view = staying();
        let at = |view: &View, is_made| progress(&Regions::new("eu", RegionId(1), Some(view)), is_made, false, "gone");
        comply(&mut view, 1, Erasing);
        comply(&mut view, 2, Done);
        view.figures.as_mut().expect("a leader").silent_ms.insert(RegionId(0), 9_000);
        let what =
            "redistributing sessions in na; erasing files in eu; waiting for na, which is unreachable".to_owned();
        assert_eq!(at(&view, true), Progress::Going { done: 3, of: 6, what });
        comply(&mut view, 0, Done);
        comply(&mut view, 1, Done);
        assert_eq!(at(&view, true), Progress::Over("gone".to_owned()));
        assert!(matches!(at(&view, false), Progress::Going { .. }));
    }
}
