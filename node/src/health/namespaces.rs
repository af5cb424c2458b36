//! Namespaces at their limits: too many sessions, or too large ones.

use super::{kinds, remedy, thresholds::Thresholds, topic::by_stats};
use sojourn_admin::{
    Seen, SeenRegion,
    api::{
        Namespace,
        stats::{NamespaceStats, Stats},
    },
};
use sojourn_core::policy::{Policy, Stay};
use sojourn_gateway::{
    health::{Finding, RefusedSave, Severity},
    notation::{about_bytes, change, show_size},
};

/// No setting lets a Redis client save more in one value.
const VALUE_BYTES_MAX: u64 = 1 << 20;

/// Of fewer sessions, the average says nothing.
const SESSIONS_MIN: u64 = 100;

/// Sessions that are smaller may double.
const GROWTH_BYTES_MIN: f64 = 4_096.0;

pub fn judge(seen: &Seen, _: &Thresholds) -> Option<Vec<Finding>> {
    let mut findings = by_stats(seen, |region, stats| {
        let mut findings = Vec::from_iter(doubled(region, stats));
        for namespace in region.namespaces.iter().flatten() {
            let (name, policy) = (namespace.namespace.as_str(), policy(namespace));
            let held = stats.namespaces.get(name).copied().unwrap_or_default();
            let saves = stats.troubles.values().filter_map(|troubles| troubles.refused_save.as_ref());
            // What was refused before the limit was raised would be taken now.
            let saves =
                saves.filter(|save| save.namespace == name && save.bytes > policy.size_bytes_max.min(VALUE_BYTES_MAX));
            findings.extend(full(region, name, &policy, held));
            findings.extend(saves.max_by_key(|save| save.bytes).map(|save| refused(region, save, &policy)));
            findings.extend(large(region, name, &policy, held));
        }
        findings
    })?;
    // Regions find the same, unless sessions stay in their area. Then the worst counts.
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let mut said = std::collections::BTreeSet::new();
    findings.retain(|finding| said.insert((finding.kind.clone(), finding.about.clone())));
    Some(findings)
}

/// The policy that a namespace's settings stand for.
pub fn policy(namespace: &Namespace) -> Policy {
    let mut policy = Policy::default();
    for (setting, value) in &namespace.settings {
        // A setting that this build does not know contradicts none that it knows.
        let _unknown = change(&mut policy, setting, value);
    }
    policy
}

fn full(region: &SeenRegion, name: &str, policy: &Policy, held: NamespaceStats) -> Option<Finding> {
    let is_near = |held: u64, most: u64| most > 0 && held >= most - most / 10;
    let NamespaceStats { sessions, bytes, .. } = held;
    let Policy { sessions_max, bytes_max, .. } = *policy;
    let limits = [
        is_near(sessions, sessions_max).then(|| {
            let more = format!("--max-sessions {}", 2 * sessions.max(sessions_max));
            (sessions >= sessions_max, format!("{sessions} of at most {sessions_max} sessions"), more)
        }),
        is_near(bytes, bytes_max).then(|| {
            let more = format!("--max-bytes {}", show_size((2 * bytes.max(bytes_max)).next_power_of_two()));
            (bytes >= bytes_max, format!("{} of at most {}", about_bytes(bytes), about_bytes(bytes_max)), more)
        }),
    ];
    let (is_full, has, more) = limits.into_iter().flatten().max_by_key(|(is_full, ..)| *is_full)?;
    let remedy = remedy::sojourn(&format!("namespace set {name} {more}"), region);
    let (severity, state) = if is_full {
        (Severity::Critical, "is full and rejects new sessions")
    } else {
        (Severity::Warning, "is almost full and will soon reject new sessions")
    };
    let place = if policy.stay == Stay::Area { format!(" in {}", region.name()) } else { String::new() };
    Some(kinds::NAMESPACE_FULL.found(
        severity,
        name,
        format!("Namespace {name}{place} {state}: it holds {has}."),
        remedy,
    ))
}

fn refused(
    region: &SeenRegion,
    RefusedSave { namespace, user, bytes, largest }: &RefusedSave,
    policy: &Policy,
) -> Finding {
    let whose = user.as_ref().map_or_else(|| "A save".to_owned(), |user| format!("A save for user {user}"));
    let fields: Vec<String> =
        largest.iter().take(3).map(|(name, bytes)| format!("{name} ({})", about_bytes(*bytes))).collect();
    let fields = if fields.is_empty() { String::new() } else { format!(" Largest fields: {}.", fields.join(", ")) };
    let (size, most) = (about_bytes(*bytes), about_bytes(policy.size_bytes_max.min(VALUE_BYTES_MAX)));
    let mut problem = format!(
        "{whose} in namespace {namespace} was rejected: its size of {size} exceeds the limit of {most}.{fields}"
    );
    let act = if *bytes <= VALUE_BYTES_MAX {
        format!("namespace set {namespace} --size-max {}", show_size(bytes.next_power_of_two()))
    } else {
        problem += " The application must store less data in the session.";
        let user = user.as_ref().map(|user| format!(" --user={}", remedy::word(user)));
        format!("session list --namespace {namespace}{}", user.unwrap_or_default())
    };
    kinds::SAVES_REFUSED.warning(namespace, problem, remedy::sojourn(&act, region))
}

fn large(region: &SeenRegion, name: &str, policy: &Policy, held: NamespaceStats) -> Option<Finding> {
    let bytes = held.average_bytes.filter(|bytes| *bytes > policy.size_warn_bytes && held.sessions >= SESSIONS_MIN)?;
    let problem =
        format!("The average session size in namespace {name} is {}, which exceeds its size_warn.", about_bytes(bytes));
    let remedy = remedy::sojourn(&format!("session list --namespace {name} --limit 20"), region);
    Some(kinds::GROWTH.warning(&format!("sessions of {name}"), problem, remedy))
}

fn doubled(region: &SeenRegion, stats: &Stats) -> Option<Finding> {
    let now = stats.average_bytes? as f64;
    let usual = stats.usual.average_bytes.filter(|usual| now > GROWTH_BYTES_MIN && now > 2.0 * usual)?;
    let [now, usual] = [now, usual].map(|bytes| about_bytes(bytes as u64));
    let problem = format!("The average session size has grown to {now}, from {usual} over the last day.");
    Some(kinds::GROWTH.warning("sessions", problem, remedy::sojourn("session stats", region)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    fn found(mut seen: Seen, setting: &str, value: &str) -> Vec<Finding> {
        for region in &mut seen.regions {
            region.namespaces.as_mut().expect("known")[0].settings.insert(setting.to_owned(), value.to_owned());
        }
        judge(&seen, &Thresholds::usual()).expect("known")
    }

    #[test]
    fn a_namespace_is_said_before_it_is_full_and_once() {
        let found = |most| found(healthy::world(), "max_sessions", most);
        assert!(found("100000").is_empty() && found("85000")[0].severity == Severity::Warning);
        let [full] = &found("80000")[..] else { panic!("{:?}", found("80000")) };
        assert_eq!(
            full.problem,
            "Namespace shop is full and rejects new sessions: it holds 80000 of at most 80000 sessions."
        );
        assert_eq!(full.remedy, "sojourn namespace set shop --max-sessions 160000 --node 10.0.0.1:7402");
    }

    #[test]
    fn a_refused_save_is_said_until_it_would_be_taken() {
        let refused = |bytes, size_max| {
            let (mut seen, user) = (healthy::world(), Some("it's".to_owned()));
            let save =
                RefusedSave { namespace: "shop".to_owned(), user, bytes, largest: vec![("cart".to_owned(), bytes)] };
            healthy::stats(&mut seen).troubles.entry("na-1".to_owned()).or_default().refused_save = Some(save);
            found(seen, "size_max", size_max).pop()
        };
        assert!(refused(300_000, "200KiB").expect("found").remedy.contains(" --size-max 512KiB "));
        assert_eq!(refused(300_000, "512KiB"), None);
        let huge = refused(3 << 20, "8MiB").expect("found");
        assert!(
            huge.problem.starts_with("A save for user it's in namespace shop was rejected: its size of 3.0 MiB "),
            "{huge:?}"
        );
        assert!(huge.problem.contains("cart (3.0 MiB)") && huge.remedy.contains(r"--user='it'\''s' "), "{huge:?}");
    }

    #[test]
    fn sessions_that_grow_are_said() {
        assert_eq!(found(healthy::world(), "size_warn", "500B")[0].about, "sessions of shop");
        let mut seen = healthy::world();
        let stats = healthy::stats(&mut seen);
        (stats.average_bytes, stats.usual.average_bytes) = (Some(9_000), Some(4_000.0));
        assert!(
            found(seen, "size_warn", "50KiB")[0].problem.starts_with("The average session size has grown to 8.8 KiB")
        );
    }
}
