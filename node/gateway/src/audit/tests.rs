//! The log on a disk that becomes full, loses power, or is written to by others.

use super::{chain::BYTES_MAX, *};
use sojourn_storage::env::simulated::{ManualClock, SimulatedDisk, VirtualEnv};
use std::{collections::BTreeSet, net::IpAddr};

const DIRECTORY: &str = "/data/audit";

struct Node {
    disk: SimulatedDisk,
    clock: Arc<ManualClock>,
    log: Audit,
}

impl Node {
    fn start(bytes_max: u64) -> Self {
        let clock = Arc::new(ManualClock::default());
        clock.pass(1_798_761_599_123);
        Self::on(SimulatedDisk::new(7), clock, bytes_max)
    }

    fn on(disk: SimulatedDisk, clock: Arc<ManualClock>, bytes_max: u64) -> Self {
        let env = Env { clock: clock.clone(), ..VirtualEnv::on(&disk) };
        let options = AuditOptions { bytes_max, ..AuditOptions::new(DIRECTORY.into(), "na-0".to_owned()) };
        Self { disk, clock, log: Audit::open(&env, options) }
    }

    /// Cuts the power and starts it again.
    fn restart(self) -> Self {
        Self::on(self.disk.crash(), self.clock, BYTES_MAX)
    }

    async fn lines(&self) -> Vec<Line> {
        let page = self.log.page(Wanted { limit: Some(usize::MAX), ..Wanted::default() }).await.expect("a page");
        page.lines.iter().map(|line| serde_json::from_str(line).expect("a line")).collect()
    }

    async fn flaw(&self) -> Option<String> {
        self.log.verify().await.expect("a report").flaw
    }

    /// The files, oldest first.
    fn files(&self) -> Vec<PathBuf> {
        let files = chain::files(&self.disk, Path::new(DIRECTORY)).expect("a directory");
        files.into_iter().map(|(_, path)| path).collect()
    }
}

fn entry(name: &str) -> Entry {
    Entry {
        who: Who { name: name.to_owned(), role: "admin".to_owned(), address: IpAddr::from([10, 0, 0, 7]) },
        action: "session.revoke",
        target: Target::from([("namespace".to_owned(), "shop".to_owned())]),
        outcome: Outcome::Begun,
        reason: String::new(),
    }
}

#[tokio::test]
async fn a_line_says_who_did_what_from_where_and_leads_to_the_one_before() {
    let node = Node::start(BYTES_MAX);
    assert_eq!(node.log.record(entry("amy")).await, Ok(1));
    node.clock.pass(1);
    node.log.conclude(1, Entry { outcome: Outcome::Refused, reason: "no such user".to_owned(), ..entry("amy") });
    let text = |line| {
        let content = node.disk.content(&node.files()[0]).expect("a file");
        String::from_utf8(content).expect("text").split_inclusive('\n').nth(line).expect("a line").to_owned()
    };
    assert_eq!(node.flaw().await, None);
    let first = format!(
        r#"{{"time":"2026-12-31T23:59:59.123Z","at":1798761599123,"seq":1,"node":"na-0","who":"amy","role":"admin","from":"10.0.0.7","action":"session.revoke","target":{{"namespace":"shop"}},"outcome":"begun","before":"{}"}}"#,
        "0".repeat(64)
    );
    assert_eq!(text(0), first + "\n");
    let end = format!(
        r#""outcome":"refused","reason":"no such user","begun":1,"before":"{}"}}"#,
        line::Link::of(1, text(0).as_bytes()).hash
    );
    assert!(text(1).trim_end().ends_with(&end), "{}", text(1));
}

#[tokio::test]
async fn those_who_come_together_share_a_sync() {
    let node = Node::start(BYTES_MAX);
    let names: Vec<String> = (0..200).map(|number| number.to_string()).collect();
    let numbers = futures::future::join_all(names.iter().map(|name| node.log.record(entry(name)))).await;
    let numbers: BTreeSet<u64> = numbers.into_iter().map(|number| number.expect("recorded")).collect();
    assert_eq!(numbers, (1..=200).collect());
    assert!(node.disk.counts().syncs < 40, "{:?}", node.disk.counts());
    assert_eq!(node.flaw().await, None);
}

#[tokio::test]
async fn a_full_disk_refuses_and_leaves_no_trace() {
    let node = Node::start(BYTES_MAX);
    node.log.record(entry("amy")).await.expect("recorded");
    node.disk.set_capacity_bytes(node.disk.used_bytes() + 50);
    assert_eq!(node.log.record(entry("bob")).await, Err(AuditError::Full(DIRECTORY.into())));
    assert_eq!(node.lines().await.len(), 1, "what is there can be read");
    node.disk.clear_faults();
    node.disk.fail_sync(1);
    assert!(matches!(node.log.record(entry("bob")).await, Err(AuditError::Disk { .. })));
    assert_eq!(node.log.record(entry("eve")).await, Ok(2));
    let node = node.restart();
    let names: Vec<String> = node.lines().await.into_iter().map(|line| line.who).collect();
    assert_eq!((names, node.flaw().await), (vec!["amy".to_owned(), "eve".to_owned()], None));
}

#[tokio::test]
async fn a_disk_that_is_full_at_the_start_is_used_as_soon_as_it_can() {
    let disk = SimulatedDisk::new(7);
    disk.set_capacity_bytes(0);
    let node = Node::on(disk, Arc::default(), BYTES_MAX);
    assert!(node.log.record(entry("amy")).await.is_err());
    node.disk.clear_faults();
    assert_eq!(node.log.record(entry("amy")).await, Ok(1));
}

#[tokio::test]
async fn a_torn_line_is_cut_off_and_told() {
    let mut node = Node::start(BYTES_MAX);
    for torn in [&b"{\"time\":\"20"[..], b"\0\0\0\0\n", b"{\"seq\":3}"] {
        node.log.record(entry("amy")).await.expect("recorded");
        node.disk.tamper(&node.files()[0], |bytes| bytes.extend(torn)).expect("a file");
        node = node.restart();
        node.log.record(entry("bob")).await.expect("recorded");
        let lines = node.lines().await;
        let [.., mended, last] = &lines[..] else { panic!("{lines:?}") };
        assert_eq!((mended.action.as_str(), last.who.as_str()), (chain::MEND, "bob"));
        assert_eq!(mended.target["bytes"], torn.len().to_string());
        assert_eq!(node.flaw().await, None);
    }
}

#[tokio::test]
async fn what_was_recorded_survives_a_power_cut() {
    let mut torn = 0;
    for seed in 0..50 {
        let node = Node::on(SimulatedDisk::new(seed), Arc::default(), BYTES_MAX);
        for _ in 0..5 {
            // So that the sectors end elsewhere each time.
            node.log.record(entry(&"a".repeat(10 * seed as usize))).await.expect("recorded");
        }
        // The next line is written, and the power fails before it is durable.
        node.disk.set_sync_delay(Some(Arc::new(|_| Box::pin(std::future::pending::<()>()))));
        node.log.conclude(1, entry("bob"));
        tokio::task::yield_now().await;
        let disk = node.disk.crash();
        disk.clear_faults();
        let node = Node::on(disk, node.clock, BYTES_MAX);
        let number = node.log.record(entry("eve")).await.expect("recorded");
        assert_eq!(node.flaw().await, None, "seed {seed}");
        let lines = node.lines().await;
        assert_eq!((number, lines.len()), (lines.len() as u64, lines.last().expect("a line").seq as usize));
        assert!(lines[..5].iter().all(|line| !["bob", "eve", "node"].contains(&line.who.as_str())), "seed {seed}");
        torn += usize::from(lines.iter().any(|line| line.action == chain::MEND));
    }
    assert!(torn > 0, "no line was torn");
}

#[tokio::test]
async fn whoever_changes_a_line_or_takes_one_away_is_found_out() {
    let node = Node::start(BYTES_MAX);
    for name in ["amy", "bob", "eve"] {
        node.log.record(entry(name)).await.expect("recorded");
    }
    let file = node.files().remove(0);
    let whole = node.disk.content(&file).expect("a file");
    let text = String::from_utf8(whole.clone()).expect("text");
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    for (damaged, flaw) in [
        (text.replace("bob", "bop"), ":3: line 2 was modified"),
        (text.replace("eve", "eva"), "line 3 was modified"),
        ([lines[0], lines[2]].concat(), ":2: line 3 follows line 1"),
        ([lines[0], lines[1]].concat(), "the lines after 2 are missing: the node has written up to line 3"),
        ([lines[1], lines[2]].concat(), "the lines before 2 are missing"),
        ([lines[0], "hello\n", lines[1], lines[2]].concat(), ":2: the line is not a valid audit record"),
    ] {
        node.disk.tamper(&file, |bytes| *bytes = damaged.clone().into_bytes()).expect("a file");
        let found = node.flaw().await.expect("a flaw");
        assert!(found.contains(flaw), "{flaw}: {found}");
    }
    node.disk.tamper(&file, |bytes| bytes.clone_from(&whole)).expect("a file");
    assert_eq!(node.flaw().await, None);
}

#[tokio::test]
async fn a_file_that_somebody_removes_takes_no_later_lines_along() {
    let node = Node::start(BYTES_MAX);
    node.log.record(entry("amy")).await.expect("recorded");
    node.disk.remove(&node.files()[0]).expect("removed");
    assert_eq!(node.log.record(entry("bob")).await, Ok(2));
    assert_eq!(node.lines().await.len(), 1);
    assert!(node.flaw().await.is_some_and(|flaw| flaw.contains("the lines before 2 are missing")));
}

#[tokio::test]
async fn the_oldest_lines_make_room_and_the_log_says_so() {
    const BYTES: u64 = 64 << 10;
    let node = Node::start(BYTES);
    for _ in 0..500 {
        node.log.record(entry("amy")).await.expect("recorded");
    }
    assert!(node.disk.used_bytes() <= BYTES, "{}", node.disk.used_bytes());
    let report = node.log.verify().await.expect("a report");
    assert!(report.first > 100 && report.flaw.is_none() && report.is_begin_known, "{report:?}");
    node.disk.remove(&node.files()[0]).expect("removed");
    assert!(node.flaw().await.is_some_and(|flaw| flaw.contains("were not deleted by log retention")));
}

#[tokio::test]
async fn lines_are_found_page_by_page_across_files() {
    let node = Node::start(64 << 10);
    for number in 1..=100 {
        node.clock.pass(1_000);
        let name = if number % 10 == 0 { "amy" } else { "bob" };
        node.log.record(entry(name)).await.expect("recorded");
    }
    assert!(node.files().len() > 3);
    let found = async |wanted: Wanted| {
        let page = node.log.page(wanted).await.expect("a page");
        let line = |line: &String| serde_json::from_str::<Line>(line).expect("a line").seq;
        (page.lines.iter().map(line).collect::<Vec<u64>>(), page.last, page.more)
    };
    let (after, limit, who) = (Some(0), Some(4), Some("amy".to_owned()));
    let newest = Wanted { limit, who: who.clone(), ..Wanted::default() };
    assert_eq!(found(newest.clone()).await, (vec![70, 80, 90, 100], 100, false));
    assert_eq!(found(Wanted { after, limit, who, ..Wanted::default() }).await, (vec![10, 20, 30, 40], 40, true));
    assert_eq!(found(Wanted { after: Some(40), ..newest.clone() }).await, (vec![50, 60, 70, 80], 80, true));
    assert_eq!(found(Wanted { after: Some(80), ..newest.clone() }).await, (vec![90, 100], 100, false));
    assert_eq!(found(Wanted { after: Some(100), ..newest }).await, (vec![], 100, false));
    let since = 1_798_761_599_123 + 98_000;
    let late = Wanted { limit: Some(9), since: Some(since), ..Wanted::default() };
    assert_eq!(found(late.clone()).await, (vec![98, 99, 100], 100, false));
    assert_eq!(found(Wanted { action: Some("session.".to_owned()), ..late.clone() }).await.0.len(), 3);
    assert_eq!(found(Wanted { action: Some("region.".to_owned()), ..late }).await.0.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn what_comes_often_shares_lines() {
    let node = Node::start(BYTES_MAX);
    for _ in 0..1_000 {
        node.log.note(Entry::refused_login("redis", None, IpAddr::from([10, 0, 0, 9]), "wrong password"));
    }
    let page = entry("amy");
    assert_eq!(node.log.record_first(&page).await, Ok(Some(1)));
    assert_eq!(node.log.record_first(&page).await, Ok(None));
    node.log.note(Entry { outcome: Outcome::Done, ..page.clone() });
    tokio::time::sleep(TOGETHER * 2).await;
    let told = |line: Line| (line.who, line.outcome, line.count);
    let lines: Vec<_> = node.lines().await.into_iter().map(told).collect();
    assert_eq!(
        lines,
        [
            ("amy".to_owned(), Outcome::Begun, 1),
            ("unknown".to_owned(), Outcome::Refused, 1_000),
            ("amy".to_owned(), Outcome::Done, 1),
        ]
    );
    assert_eq!(node.log.record_first(&page).await, Ok(Some(4)), "after a while it needs a line again");
    node.log.note(page.clone());
    node.log.close().await;
    assert_eq!(node.log.record(page).await, Err(AuditError::Closed));
    assert_eq!(node.restart().lines().await.len(), 5, "what was counted is written on closing");
}
