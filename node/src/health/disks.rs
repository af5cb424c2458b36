//! Disks and logs that are full or will be.

use super::{
    kinds, remedy,
    thresholds::{Levels, Thresholds},
};
use crate::address::remote_host;
use sojourn_admin::{Seen, SeenNode};
use sojourn_gateway::{
    health::{Figures, Finding, Severity},
    notation::about_bytes,
};
use std::collections::BTreeMap;

/// The size of a log's files.
const SEGMENT_BYTES: u64 = 64 << 20;

/// Whatever the share, nobody has to make room on a disk with so many bytes left.
const ENOUGH_BYTES: f64 = (20_u64 << 30) as f64;

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let members = seen.regions.iter().flat_map(|region| &region.status.members);
    let full = members.filter(|member| member.log.is_some_and(|log| log.space_refused)).map(|member| {
        let told = seen.nodes.iter().find(|node| node.node == member.node);
        let figures = told.map_or_else(Figures::default, |node| node.figures.clone());
        full_log(&member.node, &member.addresses.http, &figures, thresholds.disk_free)
    });
    let mut findings: Vec<Finding> = full.collect();
    let disks = disks(&seen.nodes);
    let is_known = !seen.regions.is_empty() || !disks.is_empty();
    // Of a disk that keeps a node from writing, more is said already.
    let is_new =
        |on_it: &&Vec<&SeenNode>| !on_it.iter().any(|node| findings.iter().any(|finding| finding.about == node.node));
    let others = disks.iter().filter(is_new).filter_map(|on_it| filling(on_it, thresholds.disk_free));
    let others: Vec<Finding> = others.collect();
    findings.extend(others);
    is_known.then_some(findings)
}

/// The nodes on each disk. Those of `sojourn dev` share one.
fn disks(nodes: &[SeenNode]) -> Vec<Vec<&SeenNode>> {
    let mut disks = BTreeMap::<_, Vec<&SeenNode>>::new();
    for node in nodes.iter().filter(|node| Disk::of(&node.figures).is_some()) {
        disks.entry(place(node)).or_default().push(node);
    }
    disks.into_values().collect()
}

/// The machine of a node, and where its disk is mounted there.
fn place(node: &SeenNode) -> (Option<&str>, Option<&str>) {
    (remote_host(&node.http), places(&node.figures).map(|(_data, mounted_on)| mounted_on))
}

/// A disk that has little room left, with the nodes on it.
fn filling(on_it: &[&SeenNode], levels: Levels) -> Option<Finding> {
    let first = on_it.first()?;
    let disk = Disk::of(&first.figures)?;
    let severity = disk.severity(levels)?;
    let names: Vec<&str> = on_it.iter().map(|node| node.node.as_str()).collect();
    let stays = match on_it {
        [only] => what_must_stay(&only.figures),
        _ => " Free up disk space, but do not delete files in their data directories.".to_owned(),
    };
    let left = format!("{} free ({:.0}%)", about_bytes(disk.free as u64), disk.percent());
    let problem = format!("The disk of {} has {left}.{stays}", names.join(", "));
    Some(kinds::DISK_FILLS.found(severity, &first.node, problem, what_takes_room(&first.http, &first.figures)))
}

/// How much of a disk is free, in bytes.
struct Disk {
    free: f64,
    all: f64,
}

impl Disk {
    fn of(figures: &Figures) -> Option<Self> {
        Some(Self { free: figures.sum("sojourn_disk_free_bytes")?, all: figures.sum("sojourn_disk_bytes")? })
    }

    fn percent(&self) -> f64 {
        100.0 * self.free / self.all.max(1.0)
    }

    fn severity(&self, levels: Levels) -> Option<Severity> {
        levels.worst(|level| self.free < ENOUGH_BYTES && self.percent() < level as f64)
    }
}

/// A log that has no room, because the disk has none or because the log is as large as it may become.
fn full_log(node: &str, http: &str, figures: &Figures, levels: Levels) -> Finding {
    let is_disk_well = Disk::of(figures).is_some_and(|disk| disk.severity(levels).is_none());
    if let Some(segments) = figures.sum("sojourn_log_segments").filter(|_| is_disk_well) {
        let more = (2 * segments as u64 * SEGMENT_BYTES).next_power_of_two();
        let problem = format!("{node} is rejecting writes: its log has reached limits.log_bytes_max.");
        let raise = format!(
            "sudo systemctl set-environment SOJOURN_LIMITS_LOG_BYTES_MAX={more} && sudo systemctl restart sojourn"
        );
        return kinds::DISK_FULL.critical(node, problem, remedy::on_machine(http, &raise));
    }
    let problem = format!("{node} is rejecting writes: it has no disk space for its log.{}", what_must_stay(figures));
    kinds::DISK_FULL.critical(node, problem, what_takes_room(http, figures))
}

/// Where the node keeps its data, and where the disk is mounted that holds it.
fn places(figures: &Figures) -> Option<(&str, &str)> {
    figures.named("sojourn_data_directory").next().map(|place| (place.label("path"), place.label("mounted_on")))
}

fn what_must_stay(figures: &Figures) -> String {
    places(figures)
        .map_or_else(String::new, |(data, _)| format!(" Free up disk space, but do not delete files in {data}."))
}

/// Lists the large files and directories of the disk.
fn what_takes_room(http: &str, figures: &Figures) -> String {
    let disk = places(figures).map_or("/", |(_, disk)| disk);
    remedy::on_machine(http, &format!("sudo du -ahx -t 100M {}", remedy::word(disk)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;

    fn disk(free: u64) -> Figures {
        Figures::parse(&format!(
            "sojourn_disk_free_bytes {free}\nsojourn_disk_bytes 1073741824\nsojourn_log_segments 60\n\
             sojourn_data_directory{{mounted_on=\"/var\",path=\"/var/lib/sojourn\"}} 1\n"
        ))
    }

    #[test]
    fn disks_are_judged_by_what_is_left() {
        const STAYS: &str = " Free up disk space, but do not delete files in /var/lib/sojourn.";
        let mut seen = healthy::world();
        for (node, free) in [107_374_182, 10_737_418, 0].into_iter().enumerate() {
            seen.nodes[node].figures = disk(free);
        }
        seen.regions[0].status.members[2].log.as_mut().expect("a log").space_refused = true;
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        let said: Vec<_> = found.iter().map(|finding| (finding.severity, finding.problem.as_str())).collect();
        let expected = [
            (Severity::Critical, format!("na-2 is rejecting writes: it has no disk space for its log.{STAYS}")),
            (Severity::Warning, format!("The disk of na-0 has 102.4 MiB free (10%).{STAYS}")),
            (Severity::Critical, format!("The disk of na-1 has 10.2 MiB free (1%).{STAYS}")),
        ];
        assert_eq!(said, expected.each_ref().map(|(severity, problem)| (*severity, problem.as_str())));
        assert_eq!(found[0].remedy, "ssh 10.0.0.3 'sudo du -ahx -t 100M /var'");
    }

    #[test]
    fn a_disk_is_named_once_and_not_while_it_has_much_room() {
        let mut seen = healthy::world();
        for node in &mut seen.nodes {
            (node.http, node.figures) = ("127.0.0.1:7402".to_owned(), disk(107_374_182));
        }
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert!(found.len() == 1 && found[0].problem.starts_with("The disk of na-0, na-1, na-2, eu-0, "), "{found:?}");
        assert!(found[0].problem.ends_with(" do not delete files in their data directories."), "{found:?}");
        seen.nodes.truncate(1);
        seen.nodes[0].figures = Figures::parse("sojourn_disk_free_bytes 1e11\nsojourn_disk_bytes 1e12\n");
        assert_eq!(judge(&seen, &Thresholds::usual()), Some(vec![]));
    }

    #[test]
    fn a_log_that_may_not_grow_on_a_disk_with_room_gets_a_higher_limit() {
        let mut seen = healthy::world();
        seen.nodes[0].figures = disk(800 << 20);
        seen.regions[0].status.members[0].log.as_mut().expect("a log").space_refused = true;
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert!(found[0].problem.contains("has reached limits.log_bytes_max"), "{found:?}");
        assert!(found[0].remedy.contains("SOJOURN_LIMITS_LOG_BYTES_MAX=8589934592 &&"), "{found:?}");
    }
}
