//! Secrets from before, which nodes still accept.

use super::{kinds, remedy, thresholds::Thresholds};
use sojourn_admin::{Seen, SeenRegion};
use sojourn_core::policy::Policy;
use sojourn_gateway::{
    health::Finding,
    notation::{about, parse_duration},
};

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    seen.regions.first()?;
    Some(seen.regions.iter().filter_map(|region| of_region(region, seen.now_ms)).collect())
}

fn of_region(region: &SeenRegion, now_ms: u64) -> Option<Finding> {
    let name = region.name();
    let problem = if region.status.other_secret.as_deref()? == "next" {
        format!(
            "{name} still signs session ids with the old `world.secret`: the new secret is not on every node of every \
             region, or some nodes take it from a variable or flag and need a restart."
        )
    } else {
        let ended_at = region.status.secret_since.map(|since| since.saturating_add(lifetime_ms(region)));
        let until = match ended_at {
            Some(at) if at > now_ms => {
                format!("in {}, when all sessions signed with it have expired", about(at - now_ms))
            }
            Some(_) => "now, because all sessions signed with it have expired".to_owned(),
            None => "when all sessions signed with it have expired".to_owned(),
        };
        format!("{name} still accepts the old `world.secret`. Remove `world.secret_before` from its nodes {until}.")
    };
    Some(kinds::SECRET.warning(&format!("secret of {name}"), problem, remedy::sojourn("cluster members", region)))
}

/// How long a session with a minted id may live.
fn lifetime_ms(region: &SeenRegion) -> u64 {
    let namespaces = region.namespaces.iter().flatten();
    let said = namespaces.filter_map(|namespace| parse_duration(namespace.settings.get("absolute_timeout")?));
    said.max().unwrap_or(Policy::default().absolute_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    #[test]
    fn a_secret_from_before_is_named_until_it_is_removed() {
        const DAY_MS: u64 = 86_400_000;
        let mut seen = healthy::world();
        let status = &mut seen.regions[1].status;
        (status.other_secret, status.secret_since) = (Some("before".to_owned()), Some(seen.now_ms - 18 * DAY_MS));
        let judged = |seen: &Seen| judge(seen, &Thresholds::usual()).expect("known");
        let found = judged(&seen);
        assert!(found.len() == 1 && found[0].problem.contains("eu still accepts"), "{found:?}");
        assert!(found[0].problem.contains(" in 12d, "), "{found:?}");
        let settings = &mut seen.regions[1].namespaces.as_mut().expect("known")[0].settings;
        settings.insert("absolute_timeout".to_owned(), "7d".to_owned());
        assert!(judged(&seen)[0].problem.contains(" now, "));
        seen.regions[1].status.other_secret = Some("next".to_owned());
        assert!(judged(&seen)[0].problem.contains("not on every node"));
    }
}
