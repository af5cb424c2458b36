//! The output of `sojourn namespace where`.

use crate::cli::output::{joined, or_dash, table};
use sojourn_admin::api::{Stage, Whereabouts};

/// The verdict, then each region, then what crosses borders.
pub fn page(known: &Whereabouts) -> String {
    let rows = known.regions.iter().map(|keeper| {
        vec![
            keeper.region.clone(),
            or_dash(keeper.area.as_ref()),
            keeper.stage.map_or("forgotten", Stage::name).to_owned(),
            if keeper.successors.is_empty() { "none".to_owned() } else { joined(&keeper.successors, " or ") },
            keeper.keeps.clone(),
        ]
    });
    let regions = table(&["REGION", "AREA", "STAGE", "FAILOVER TO", "STORES"], rows);
    let mut text = format!("{}\n{regions}\n{}", verdict(known), held(known));
    if known.stays {
        text += "\nData that crosses between areas:\n";
        text.extend(known.crosses.iter().map(|what| format!("- {what}\n")));
        text += "\nBackups and exports are not affected: those made before data residency was enabled contain \
                 sessions of all areas.\n";
    }
    text
}

fn verdict(Whereabouts { namespace, stays, stage, here, is_current, held_here, regions, .. }: &Whereabouts) -> String {
    let own =
        regions.iter().find(|keeper| keeper.region == *here).and_then(|keeper| keeper.area.as_ref()).unwrap_or(here);
    let has_strays = held_here.iter().flatten().any(|(area, count)| area != own && *count > 0);
    let is_whole = regions.iter().all(|keeper| keeper.stage.is_some());
    let verdict = match (stays, stage) {
        (true, Stage::Done) if has_strays => format!(
            "Sessions of {namespace} are pinned to the area of their home region. {here} still holds some that were \
             just moved to another area."
        ),
        (true, Stage::Done) => {
            let but = if is_whole { "" } else { ", except possibly in removed regions" };
            format!(
                "Sessions of {namespace} are pinned to the area of their home region. Their contents have been erased \
                 elsewhere{but}."
            )
        }
        (true, Stage::Sorting | Stage::Erasing) => format!(
            "Sessions of {namespace} are being pinned to the area of their home region. Not all regions have \
             finished, so contents may still exist elsewhere."
        ),
        (false, _) => format!(
            "Sessions of {namespace} are stored in every region, including their contents and user ids (stay = \
             anywhere)."
        ),
    };
    match is_current {
        true => format!("{verdict}\n"),
        false => format!("No control group leader is reachable; showing the last state known to {here}.\n{verdict}\n"),
    }
}

fn held(Whereabouts { here, held_here, stays, .. }: &Whereabouts) -> String {
    let Some(held) = held_here else { return format!("The sessions in {here} cannot be counted right now.\n") };
    let counts: Vec<String> = held.iter().map(|(area, count)| format!("{count} with their home in {area}")).collect();
    let counts = if counts.is_empty() { "none".to_owned() } else { counts.join(", ") };
    let others = if *stays { " For the count in another region, query a node there with --node." } else { "" };
    format!("Sessions in {here}: {counts}.{others}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::residency::tests::{comply, staying};
    use sojourn_cluster::control::View;
    use sojourn_core::{RegionId, control::Stage, policy::Namespace};

    fn said(view: &View, name: &str) -> String {
        let known = view.state.as_ref().expect("a world").namespace(name).expect("a namespace");
        let namespace = Namespace { id: known.id, name: name.to_owned(), policy: known.policy.clone() };
        let homes = [1, 2].map(|home| (RegionId(home), [(known.id, 3)].into())).into();
        let text = page(&Whereabouts::new(&namespace, "eu", Some(view), Some(&homes)));
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect()
    }

    #[test]
    fn nothing_is_called_gone_before_all_regions_are_done() {
        let mut view = staying();
        for (region, stage) in [(0, Stage::Done), (1, Stage::Done), (2, Stage::Erasing), (2, Stage::Done)] {
            assert!(!said(&view, "shop").contains("have been erased"));
            comply(&mut view, region, stage);
        }
        let text = said(&view, "shop");
        let parts = [
            "have been erased elsewhere.",
            "na americas done none sessions whose home region is in its area (na)",
            "eu europe done uk sessions whose home region is in its area (eu, uk)",
            "Sessions in eu: 6 with their home in europe.",
        ];
        assert!(parts.iter().all(|part| text.contains(part)), "{text}");
    }

    #[test]
    fn a_namespace_that_does_not_stay_is_everywhere() {
        let text = said(&staying(), "default");
        assert!(text.contains("stored in every region") && !text.contains("crosses between areas"), "{text}");
        assert!(text.contains("na americas sorting eu or uk all sessions"), "{text}");
    }
}
