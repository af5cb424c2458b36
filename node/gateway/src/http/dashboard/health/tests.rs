use super::*;
use crate::{
    access::Guesses,
    http::{
        api::{
            Acts, Advice, RegionStatus, Regions,
            stats::{NodeStats, OperationStats},
        },
        dashboard::picture::{CertificateEnd, Load, ShardLine},
    },
};
use serde_json::json;
use sojourn_core::RegionId;

const NOW: u64 = 1_700_000_000_000;

/// A region of five nodes that is well.
fn well() -> Picture {
    let node = |number: u8| {
        let http = format!("10.0.0.{number}:7402");
        (format!("na-{number}"), NodeLine { state: "ready".to_owned(), http, ..NodeLine::default() })
    };
    let shard = |name: &str, slots| {
        (name.to_owned(), ShardLine { leader: Some("na-1".to_owned()), slots, ..ShardLine::default() })
    };
    Picture {
        at: NOW,
        node: "na-1".to_owned(),
        nodes: (1..=5).map(node).collect(),
        shards: [shard("0", 8_192), shard("1", 8_192), shard("system", 0)].into(),
        world: Some(Regions::new("na", RegionId(0), None)),
        ..Picture::default()
    }
}

/// What is found once something has changed, as `severity kind: what | mend`.
fn after(change: impl FnOnce(&mut Picture)) -> Vec<String> {
    let mut picture = well();
    change(&mut picture);
    let usual = Usual { created_per_s: Some(20.0), average_bytes: Some(3_000.0) };
    let line = |Finding { severity, kind, what, mend, .. }: Finding| format!("{severity:?} {kind}: {what} | {mend}");
    findings(&picture, &usual).into_iter().map(line).collect()
}

fn node<'a>(picture: &'a mut Picture, name: &str) -> &'a mut NodeLine {
    picture.nodes.get_mut(name).expect("a node")
}

fn other_region(picture: &mut Picture, phase: &str, silent_ms: Option<u64>) {
    let world = picture.world.as_mut().expect("a world");
    let (mut eu, phase) = (world.regions[0].clone(), phase.to_owned());
    eu.acting = vec![Acts { region: "na".to_owned(), first: 0, last: SLOTS - 1 }];
    world.regions.push(RegionStatus { region: "eu".to_owned(), phase, silent_ms, ..eu });
}

#[test]
fn a_region_that_is_well_has_no_findings() {
    assert_eq!(after(|_| ()), [""; 0]);
    assert!(findings(&Picture::default(), &Usual::default()).is_empty(), "nothing is known yet");
}

#[test]
fn few_nodes_are_named_with_a_command_each_and_many_counted() {
    let down = |picture: &mut Picture, count: u8| {
        (1..=count).for_each(|number| "down".clone_into(&mut node(picture, &format!("na-{number}")).state));
    };
    assert_eq!(
        after(|picture| down(picture, 1)),
        ["Warning node_down: No answer from na-1. | ssh 10.0.0.1 sudo systemctl start sojourn"]
    );
    assert_eq!(
        after(|picture| down(picture, 5)),
        ["Warning node_down: No answer from 5 nodes (na-1, na-2 and 3 more). | sojourn cluster members"]
    );
    let here = after(|picture| {
        down(picture, 1);
        "127.0.0.1:7402".clone_into(&mut node(picture, "na-1").http);
    });
    assert_eq!(here, ["Warning node_down: No answer from na-1. | sojourn dev start na-1"]);
}

#[test]
fn nodes_that_cannot_do_their_part_are_found() {
    let found = after(|picture| {
        node(picture, "na-2").is_full = Some(true);
        node(picture, "na-3").clock_ahead_ms = Some(-7_000);
        node(picture, "na-4").clock_ahead_ms = Some(900);
        *node(picture, "na-5") = NodeLine { up_minutes: Some(2), state: "starting".to_owned(), ..NodeLine::default() };
        picture.disk = Some(DiskUse { used_percent: 96, free_mib: 2_048 });
    });
    let kinds: Vec<&str> = found.iter().filter_map(|line| line.split(':').next()).collect();
    assert_eq!(kinds, ["Warning node_starting", "Critical disk_full", "Warning clock_off", "Critical disk_fills"]);
    assert!(found[3].ends_with("96 % full; 2.0 GiB are left. | ssh 10.0.0.1 df -h"), "{found:?}");
}

#[test]
fn shards_without_a_leader_say_how_many_sessions_that_concerns() {
    let found = after(|picture| picture.shards.get_mut("1").expect("a shard").leader = None);
    let expected =
        "Critical no_leader: Shard 1 has no leader: 50 % of the sessions cannot be used. | sojourn cluster status";
    assert_eq!(found, [expected]);
    let found = after(|picture| {
        picture.shards.values_mut().for_each(|shard| shard.leader = None);
        picture.unleased = vec![0, 1];
    });
    assert!(found[0].contains("Shards 0 and 1 have no leader: 100 %") && found.len() == 3, "{found:?}");
    assert!(found[2].contains("No valid lease for shards 0 and 1: their sessions cannot be used"), "{found:?}");
    let found = after(|picture| {
        let shard = picture.shards.get_mut("1").expect("a shard");
        shard.behind = [("na-2".to_owned(), 2_000), ("na-3".to_owned(), 90_000)].into();
    });
    assert!(found[0].contains("na-3 lacks 90000 entries of shard 1") && found.len() == 1, "{found:?}");
}

#[test]
fn regions_that_are_lost_or_back_come_with_the_command_that_decides() {
    for (phase, silent_ms, expected) in [
        ("serving", Some(200), None),
        (
            "serving",
            Some(60_000),
            Some(
                "Critical region_silent: eu has not been heard for 1m: nobody else may write its sessions yet. | sojourn region failover eu",
            ),
        ),
        (
            "catching_up",
            None,
            Some(
                "Critical region_changes: The sessions of eu are changing hands: until that is done nobody may write them. | sojourn region status --watch",
            ),
        ),
        ("open", Some(60_000), Some("Warning region_away: eu is away; na writes its sessions. | sojourn doctor")),
        (
            "returning",
            None,
            Some("Warning region_back: eu is back; na still writes its sessions. | sojourn region failback eu"),
        ),
    ] {
        let found = after(|picture| other_region(picture, phase, silent_ms));
        assert_eq!(found, expected.into_iter().collect::<Vec<_>>());
    }
}

#[test]
fn a_region_that_was_cut_off_says_so_itself() {
    let found = after(|picture| {
        let here = &mut picture.world.as_mut().expect("a world").regions[0];
        "open".clone_into(&mut here.phase);
        here.acting = vec![Acts { region: "eu".to_owned(), first: 0, last: SLOTS - 1 }];
    });
    assert_eq!(found, ["Warning region_away: na is cut off from the others; eu writes its sessions. | sojourn doctor"]);
}

#[test]
fn old_copies_count_only_of_regions_that_are_there() {
    let lag = |silent_ms| {
        after(|picture| {
            other_region(picture, "serving", silent_ms);
            picture.lags_ms.insert("eu".to_owned(), 12_000);
        })
    };
    assert_eq!(lag(Some(0)), ["Warning lag: The copies of eu's sessions here are 12s old. | sojourn doctor"]);
    assert!(lag(Some(60_000)).iter().all(|found| !found.contains(" lag: ")));
}

#[test]
fn certificates_are_renewed_in_time() {
    let ends_in = |days| {
        let end = CertificateEnd { file: "node.pem".to_owned(), ends_at: NOW + days * DAY_MS, is_authority: false };
        after(|picture| picture.certificates = vec![end])
    };
    assert_eq!(ends_in(14), [""; 0]);
    assert!(ends_in(13)[0].starts_with("Warning certificate: The certificate node.pem of na-1 expires in 13d."));
    assert!(ends_in(1)[0].starts_with("Critical"));
    assert!(ends_in(0)[0].contains("has expired"));
}

#[test]
fn guessing_is_told_from_a_mistyped_password() {
    let refused = |count| {
        let guesses = Guesses { count, most_from: IpAddr::from([10, 0, 0, 9]) };
        after(|picture| picture.guesses = Some(guesses))
    };
    assert_eq!(refused(3), [""; 0]);
    let found = refused(30);
    assert!(
        found[0].starts_with("Warning guessing: na-1 refuses many logins, most of them from 10.0.0.9:"),
        "{found:?}"
    );
    assert!(found[0].ends_with("| sojourn audit show --all --action login --since 1h"), "{found:?}");
}

#[test]
fn what_is_unusual_is_compared_with_the_day_before() {
    let found = after(|picture| {
        picture.stats.turnover.created_per_s = 1_200.0;
        picture.stats.average_bytes = Some(9_000);
        let writes = OperationStats { per_s: 50.0, p99_ms: Some(420.0), ..OperationStats::default() };
        picture.stats.all = NodeStats { writes, ..NodeStats::default() };
        node(picture, "na-3").load = Some(Load { per_s: 50.0, p99_ms: Some(900.0) });
        let advice = Advice { wanted: 7, nodes: 5, reason: "busy".to_owned(), busy_percent: Some(81.0) };
        picture.advice = Some(advice);
    });
    let expected = [
        "1200 sessions begin each second, instead of 20 as usual",
        "grown to 8.8 KiB on average, from 2.9 KiB",
        "Writes are slow: one in a hundred takes more than 420 ms, at na-3 most of all",
        "81 % of their processors: 7 would do better than 5",
    ];
    assert!(found.len() == 4 && found.iter().zip(expected).all(|(found, part)| found.contains(part)), "{found:?}");
    assert_eq!(after(|picture| picture.stats.turnover.created_per_s = 60.0), [""; 0]);
}

#[test]
fn a_move_that_stands_still_is_found() {
    let moving = |paused: bool, minutes_ago: u64, trouble: Option<&str>| {
        let progress = json!({
            "phase_since": 0, "stage": 0, "cursor": null, "total": 100, "seen": 40, "copied": 40, "unreadable": 0, "reason": null,
            "began_at": 0, "saved_at": NOW - minutes_ago * 60_000, "trouble": trouble, "compared": 0, "different": 0, "compared_at": 0,
        });
        let status = json!({
            "namespace": "shop", "currentPhase": 3, "percentage": 100, "mode": "", "meaning": "", "since": 0, "returns_to": null,
            "blocked_by": [], "paused": paused, "is_copied": false, "store": {}, "trouble": {}, "behind": 0, "progress": progress,
        });
        after(|picture| picture.migrations = vec![serde_json::from_value(status).expect("a migration")])
    };
    assert_eq!(moving(false, 1, None), [""; 0]);
    let stuck =
        "Warning migration_stuck: The move of shop has been standing still for 15m. | sojourn migrate status shop";
    assert_eq!(moving(false, 15, None), [stuck]);
    assert_eq!(
        moving(true, 15, None),
        ["Warning migration_paused: The move of shop is paused. | sojourn migrate resume shop"]
    );
    assert!(moving(true, 15, Some("no route"))[0].contains("gives trouble: no route"));
}
