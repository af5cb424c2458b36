//! `sojourn region drain`: moves the sessions of a region to others, and says where they go.

use crate::cli::{
    client::Client,
    consent::{ConsentArgs, PlanArgs, or_why_not},
    follow::{FollowArgs, Progress},
    output,
};
use clap::Args;
use sojourn_admin::{
    api::{DrainRegion, Draining, Goes, RegionName, Regions, Stays},
    operations,
};

/// The arguments of `drain`.
#[derive(Debug, Args)]
pub struct DrainArgs {
    /// Region name
    name: String,
    /// Cancel the drain: the region keeps its remaining sessions and accepts new ones again
    #[arg(long, conflicts_with = "dry_run")]
    undo: bool,
    #[command(flatten)]
    plan: PlanArgs,
    #[command(flatten)]
    consent: ConsentArgs,
    #[command(flatten)]
    follow: FollowArgs,
}

/// Drains a region, or stops that.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(client: &Client, args: DrainArgs) -> anyhow::Result<()> {
    let DrainArgs { name, undo, plan, consent, follow } = args;
    let wanted = DrainRegion { region: name.clone(), draining: !undo };
    if undo {
        client.call(operations::drain_region(&wanted)).await?;
        return output::print(&format!(
            "Drain cancelled: {name} keeps its remaining sessions and accepts new ones again\n"
        ));
    }
    let what_if = RegionName { region: name.clone() };
    let homes = client.call(operations::plan_region_drain(&what_if)).await;
    if plan.dry_run {
        return plan.print(&homes?, |homes| foreseen(&name, homes));
    }
    let all = homes.as_ref().map_or(0, moving);
    let text = or_why_not(homes.map(|homes| foreseen(&name, &homes)))?;
    consent.ask(&format!("{text}New sessions will get other home regions. No user is logged out.\n"))?;
    client.call(operations::drain_region(&wanted)).await?;
    output::print(&format!(
        "Draining {name}: its sessions are moving to other regions; `sojourn region status` shows how many are left\n"
    ))?;
    follow
        .run(client, async |client: &Client| Ok(progress(&client.call(operations::get_regions()).await?, &name, all)))
        .await
}

/// How many sessions can move.
fn moving(draining: &Draining) -> u64 {
    draining.goes.iter().map(|goes| goes.sessions).sum()
}

fn progress(status: &Regions, name: &str, all: u64) -> Progress {
    let region = status.regions.iter().find(|region| region.region == name);
    match region.map(|region| (region.draining, region.drain.as_ref())) {
        Some((true, None)) => {
            let what = format!("the sessions of {name} cannot be counted right now");
            Progress::Going { done: 0, of: all, what }
        }
        Some((true, Some(homes))) if moving(homes) > 0 => {
            let (moving, what) = (moving(homes), left(name, homes).lines().next().unwrap_or_default().to_owned());
            Progress::Going { done: all.saturating_sub(moving), of: all.max(moving), what }
        }
        Some((true, Some(homes))) => Progress::Over(left(name, homes).trim_end().to_owned()),
        Some((false, _)) | None => Progress::Over(format!("{name} is no longer draining")),
    }
}

/// The progress of draining a region: how many sessions are left, and where they go.
pub fn left(name: &str, draining: &Draining) -> String {
    let homes = match draining.sessions() {
        0 if !draining.uncounted.is_empty() => return staying(name, draining, ["stays", "stay"]),
        0 => return format!("{name}: no sessions left to move\n"),
        1 => "1 session".to_owned(),
        count => format!("{count} sessions"),
    };
    let going = going(&draining.goes, "moves", "move").map(|going| format!(": {going}")).unwrap_or_default();
    format!("{name}: {homes} left{going}\n") + &staying(name, draining, ["stays", "stay"])
}

/// The forecast for a region: how many sessions would go where.
fn foreseen(name: &str, draining: &Draining) -> String {
    let going = going(&draining.goes, "would move", "would move").unwrap_or_else(|| "none would move".to_owned());
    let homes = output::counted(draining.sessions(), "session");
    format!("{name} is the home region of {homes}: {going}\n") + &staying(name, draining, ["would stay", "would stay"])
}

/// Formats `3 move to eu, 1 moves to apac`; `None` if no session goes anywhere.
fn going(goes: &[Goes], goes_one: &str, go: &str) -> Option<String> {
    let part = |Goes { region, sessions }: &Goes| {
        format!("{sessions} {} to {region}", if *sessions == 1 { goes_one } else { go })
    };
    let parts: Vec<String> = goes.iter().map(part).collect();
    (!parts.is_empty()).then(|| parts.join(", "))
}

fn staying(name: &str, draining: &Draining, [stays, stay]: [&str; 2]) -> String {
    let line = |Stays { namespace, sessions, why }: &Stays| {
        let verb = if *sessions == 1 { stays } else { stay };
        let why = match why.as_str() {
            "residency" => "data residency allows no other region".to_owned(),
            "not_acting" => format!("{name} is failed over, and an acting primary does not move its sessions"),
            _ => "no permitted region is accepting sessions".to_owned(),
        };
        format!("{name}: {sessions} in namespace {namespace} {verb}: {why}\n")
    };
    let uncounted = (!draining.uncounted.is_empty()).then(|| {
        let namespaces = draining.uncounted.join(", ");
        format!(
            "{name}: sessions of {namespaces} are pinned to its area and not counted here; query a node in that area \
             with --node\n"
        )
    });
    draining.stays.iter().map(line).chain(uncounted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draining(goes: &[(&str, u64)], stays: &[(&str, u64, &str)]) -> Draining {
        let goes = goes.iter().map(|(region, sessions)| Goes { region: (*region).to_owned(), sessions: *sessions });
        let stays = stays.iter().map(|(namespace, sessions, why)| Stays {
            namespace: (*namespace).to_owned(),
            sessions: *sessions,
            why: (*why).to_owned(),
        });
        Draining { goes: goes.collect(), stays: stays.collect(), uncounted: Vec::new() }
    }

    #[test]
    fn what_is_left_is_said_with_where_it_goes_and_why_it_stays() {
        assert_eq!(left("na", &Draining::default()), "na: no sessions left to move\n");
        let abroad = left("na", &Draining { uncounted: vec!["bank".to_owned()], ..Draining::default() });
        assert!(abroad.contains("not counted here") && !abroad.contains("no sessions left"), "{abroad}");
        let mixed = draining(&[("eu", 5), ("apac", 1)], &[("bank", 2, "residency"), ("shop", 1, "no_region")]);
        let expected = "\
na: 9 sessions left: 5 move to eu, 1 moves to apac
na: 2 in namespace bank stay: data residency allows no other region
na: 1 in namespace shop stays: no permitted region is accepting sessions
";
        assert_eq!(left("na", &mixed), expected);
        let stuck = left("na", &draining(&[], &[("bank", 1, "not_acting")]));
        assert_eq!(
            stuck,
            "na: 1 session left\n\
             na: 1 in namespace bank stays: na is failed over, and an acting primary does not move its sessions\n"
        );
    }

    #[test]
    fn draining_is_over_when_all_is_gone_that_can_go() {
        let known = Regions::new("na", sojourn_core::RegionId(0), None);
        let at = |draining: bool, homes: Option<Draining>| {
            let mut status = known.clone();
            (status.regions[0].draining, status.regions[0].drain) = (draining, homes);
            progress(&status, "na", 10)
        };
        let what = "na: 4 sessions left: 4 move to eu".to_owned();
        assert_eq!(at(true, Some(draining(&[("eu", 4)], &[]))), Progress::Going { done: 6, of: 10, what });
        let rest =
            "na: 2 sessions left\nna: 2 in namespace bank stay: data residency allows no other region".to_owned();
        assert_eq!(at(true, Some(draining(&[], &[("bank", 2, "residency")]))), Progress::Over(rest));
        assert_eq!(at(false, None), Progress::Over("na is no longer draining".to_owned()));
    }

    #[test]
    fn what_would_go_is_foreseen() {
        let text = foreseen("na", &draining(&[("eu", 5)], &[("bank", 1, "residency")]));
        let expected = "na is the home region of 6 sessions: 5 would move to eu\n\
                        na: 1 in namespace bank would stay: data residency allows no other region\n";
        assert_eq!(text, expected);
        assert_eq!(foreseen("na", &Draining::default()), "na is the home region of 0 sessions: none would move\n");
    }
}
