//! `sojourn region areas`: which regions may hold each other's sessions, where these stay.

use crate::cli::{
    client::Client,
    consent::{ConsentArgs, or_why_not},
    output::{self, table},
    residency::{WaitArgs, lone_areas},
    watch::Shown,
};
use clap::{Args, Subcommand};
use sojourn_admin::{
    api::{Areas, Regions, SetAreas, Stage},
    operations,
};
use std::collections::BTreeMap;

/// The arguments of `areas`.
#[derive(Debug, Args)]
pub struct AreasArgs {
    #[command(flatten)]
    shown: Shown,
    #[command(subcommand)]
    act: Option<Act>,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Assign every region to an area
    Set {
        /// An area and its regions, such as europe=eu-west,eu-north
        #[arg(required = true, value_name = "AREA=REGION,...", value_parser = area)]
        areas: Vec<(String, Vec<String>)>,
        /// Allow a region to change area even if that takes pinned sessions out of their area
        #[arg(long)]
        leave_area: bool,
        #[command(flatten)]
        consent: ConsentArgs,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Remove all areas; fails while any namespace uses data residency
    Clear,
}

fn area(text: &str) -> Result<(String, Vec<String>), String> {
    let parts = text.split_once('=').filter(|(_, regions)| !regions.split(',').any(str::is_empty));
    let (area, regions) = parts.ok_or("expected an area and its regions, such as europe=eu-west,eu-north")?;
    Ok((area.to_owned(), regions.split(',').map(str::to_owned).collect()))
}

/// Shows the areas, or names them.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(client: &Client, AreasArgs { shown, act }: AreasArgs) -> anyhow::Result<()> {
    match act {
        None => shown.run(client, async |client: &Client| client.call(operations::get_areas()).await, page).await,
        Some(Act::Clear) => {
            client.call(operations::set_areas(&SetAreas { areas: BTreeMap::new(), leave_area: false })).await?;
            output::print("All areas were removed.\n")
        }
        Some(Act::Set { areas: given, leave_area, consent, wait }) => {
            let mut areas = BTreeMap::<_, Vec<_>>::new();
            given.into_iter().for_each(|(area, regions)| areas.entry(area).or_default().extend(regions));
            let wanted = SetAreas { areas, leave_area };
            let now = client.call(operations::get_areas()).await;
            let is_idle = now.as_ref().is_ok_and(|now| now.staying.is_empty());
            if !is_idle {
                consent.ask(&or_why_not(now.map(|now| foreseen(&now, &wanted)))?)?;
            }
            client.call(operations::set_areas(&wanted)).await?;
            if is_idle {
                return output::print(&page(&client.call(operations::get_areas()).await?));
            }
            let done = "The areas are set, and each region now stores only the sessions that it is allowed to.";
            wait.run(client, |status| is_named(status, &wanted), done).await
        }
    }
}

fn is_named(status: &Regions, wanted: &SetAreas) -> bool {
    let mut members = status.regions.iter().filter(|region| region.phase != "forgotten");
    members.all(|region| {
        let area = region.residency.area.as_ref().and_then(|area| wanted.areas.get(area));
        area.is_some_and(|regions| regions.contains(&region.region))
    })
}

/// What the change means while sessions stay.
pub fn foreseen(now: &Areas, wanted: &SetAreas) -> String {
    let staying = now.staying.join(", ");
    let mut text = format!(
        "Each region will replicate the sessions of {staying} whose home region is in its area, and erase the \
         others.\n"
    );
    for (area, regions) in &wanted.areas {
        for (before, members) in now.areas.iter().filter(|(before, _)| *before != area) {
            let leaving = regions.iter().filter(|region| members.contains(region));
            text.extend(leaving.map(|region| {
                format!("{region} will move from area {before} to area {area}, together with its sessions.\n")
            }));
        }
    }
    text + &lone_areas(&wanted.areas)
}

fn page(Areas { areas, others, staying, stage }: &Areas) -> String {
    if areas.is_empty() {
        return "No areas are defined: every region stores all sessions. Define them with `sojourn region areas set`.\n"
            .to_owned();
    }
    let others = (!others.is_empty()).then(|| vec!["-".to_owned(), others.join(", ")]);
    let rows = areas.iter().map(|(area, regions)| vec![area.clone(), regions.join(", ")]).chain(others);
    let staying = match (staying.join(", "), stage) {
        (none, _) if none.is_empty() => "No namespace uses data residency. Enable it with `sojourn namespace set NAME \
                                         --residency area`."
            .to_owned(),
        (names, Stage::Done) => format!("Sessions of {names} are pinned to their area."),
        (names, _) => {
            format!("Sessions of {names} are being pinned to their area; `sojourn region status` shows the progress.")
        }
    };
    format!("{}\n{staying}\n{}", table(&["AREA", "REGIONS"], rows), lone_areas(areas))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::residency::tests::staying;

    #[test]
    fn who_changes_its_area_is_said_before() {
        let now = Areas::of(&staying().state.expect("a world"));
        let areas = ["americas=na,uk", "europe=eu"].map(|text| area(text).expect("an area")).into();
        let text = foreseen(&now, &SetAreas { areas, leave_area: true });
        assert!(
            text.contains(
                "\nuk will move from area europe to area americas, together with its sessions.\n\
                 Area europe has only eu"
            ),
            "{text}"
        );
        assert!(["europe", "europe=", "europe=eu,"].iter().all(|text| area(text).is_err()));
    }
}
