//! `--stay`: what it means that a namespace begins or ends to stay in its area.

use crate::cli::{
    client::Client,
    residency::{WaitArgs, lone_areas},
};
use sojourn_admin::api::{Areas, Regions};
use std::collections::BTreeMap;

/// Whether these settings let sessions stay in their area; `None` if they do not say.
pub fn wanted(settings: &BTreeMap<String, String>) -> Option<bool> {
    match settings.get("stay")?.as_str() {
        "area" => Some(true),
        "anywhere" => Some(false),
        _ => None,
    }
}

/// What it means that sessions begin to stay; `None` if the node will refuse it for want of areas, and say so.
pub fn tightening(name: &str, areas: &Areas) -> Option<String> {
    areas.others.is_empty().then(|| {
        let lone = lone_areas(&areas.areas);
        format!(
            "Sessions of {name} will be stored only in the area of their home region, and erased elsewhere.\n{lone}"
        )
    })
}

/// What it means that they no longer do, in a namespace with this `ack`.
pub fn loosening(name: &str, ack: Option<&String>) -> String {
    let mut text = format!("Sessions of {name} will be replicated to all regions, in every area.\n");
    if let Some(ack) = ack.filter(|ack| !["local", "0"].contains(&ack.as_str())) {
        text += &format!(
            "The namespace has ack = {ack}: writes that wait for other regions will fail until the resync is \
             complete.\n"
        );
    }
    text
}

/// Waits until all regions hold what they may.
pub async fn wait(client: &Client, wait: WaitArgs, name: &str, stays: bool) -> anyhow::Result<()> {
    let done = match stays {
        true => {
            format!(
                "Sessions of {name} are pinned to their area: their contents have been erased from memory and disk \
                 elsewhere."
            )
        }
        false => format!("Every region now stores all sessions of {name}."),
    };
    wait.run(client, |status: &Regions| status.staying.iter().any(|staying| staying == name) == stays, &done).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::residency::tests::staying;

    #[test]
    fn an_area_of_one_region_and_writes_that_will_fail_are_said_before() {
        let text = tightening("blog", &Areas::of(&staying().state.expect("a world"))).expect("all are in areas");
        assert!(text.contains("Area americas has only na") && !text.contains("europe"), "{text}");
        let with = |ack: &str| loosening("shop", Some(&ack.to_owned()));
        assert!(with("geo").contains("fail until the resync is complete") && !with("local").contains("fail"));
    }
}
