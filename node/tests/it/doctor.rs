//! `sojourn doctor` with a healthy world and an unwell one. A real Prometheus watches both with the alerts and the dashboard of `deploy`.

use serde_json::Value;
use sojourn_gateway::notation::parse_duration;
use sojourn_test_kit::{
    Attended, Launch, Said, cluster::Cluster, required, run, said, servers::Server, until, until_found, until_seen,
};
use std::{
    fs,
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// How many times as long alerts wait in earnest.
const HASTE: u64 = 12;

/// How full this machine's disk is, and how quick the machine, is not the question here.
const LENIENT: [&str; 2] = ["--disk-free=2,1", "--slow=1m"];

fn deploy(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy").join(file)
}

#[test]
fn alerts_fire_when_they_should() {
    let Some(promtool) = required("promtool") else { return };
    for arguments in [&["check", "config", "prometheus.yml"][..], &["test", "rules", "alerts.test.yml"]] {
        said(Command::new(&promtool).args(arguments).current_dir(deploy("prometheus"))).done();
    }
}

#[test]
fn every_alert_has_a_page_that_names_it() {
    let alerts = fs::read_to_string(deploy("prometheus/alerts.yml")).expect("the alerts");
    let pages = deploy("../docs/runbooks");
    let overview = fs::read_to_string(pages.join("README.md")).expect("a page");
    let mut count = 0;
    for alert in alerts.split("- alert: ").skip(1) {
        let name = alert.lines().next().expect("a name");
        let (_, file) = alert.split_once("docs/runbooks/").expect("a link to a page");
        let page = fs::read_to_string(pages.join(file.lines().next().expect("a file"))).expect(name);
        assert!(alert.contains("severity"), "{name} has no severity");
        assert!(page.contains(&format!("`{name}`")) && overview.contains(&format!("`{name}`")), "{name} is not named");
        for part in ["**Meaning.**", "**Impact.**", "**Diagnosis.**", "**Mitigation.**"] {
            assert!(page.contains(part), "the page of {name} lacks {part}");
        }
        count += 1;
    }
    assert!(count > 20, "{count} alerts");
}

#[test]
#[ignore = "nine nodes and twenty Prometheus scrapes: run by .ci/full"]
fn a_world_is_well_until_a_node_is_lost_and_mended_as_the_doctor_says() {
    let directory = tempfile::tempdir().expect("a directory");
    // Remedies are for who stands where `sojourn dev` was started.
    let data_dir = directory.path().join(".data/dev");
    let world = crate::spec("na,eu,apac", 3).directory(&data_dir).dev();
    let prometheus = Prometheus::start(world.base_port);

    nothing_is_said_of_a_healthy_world(&world);
    a_page_shows_the_world(&world);
    if let Some(prometheus) = &prometheus {
        no_alert_fires_and_every_panel_has_data(prometheus, &world);
    }
    let node = a_lost_node_is_said(&world);
    if let Some(prometheus) = &prometheus {
        until("the alert fires", || {
            firing(prometheus).contains(&format!(r#"about="{node}", alertname="SojournNodeDown""#))
        });
        until("two of three are a region", || !firing(prometheus).contains("SojournRegionDown"));
    }
    the_remedy_mends_it(&world, &node, directory.path());
    if let Some(prometheus) = &prometheus {
        until("the alert ends", || !firing(prometheus).contains("SojournNodeDown"));
    }
}

/// A few visits in each region.
fn visit(world: &Cluster) {
    for (number, port) in [1, 101, 201].into_iter().enumerate() {
        world.redis_at(port, &format!("SET sess:{number} value EX 3600"));
        world.redis_at(port, &format!("GET sess:{number}"));
    }
}

/// Waits until the doctor says this to people.
fn until_said(what: &str, arguments: &[&str], is_it: impl Fn(&Said) -> bool, world: &Cluster) {
    until_found(what, || world.run(&[&["doctor"][..], &LENIENT, arguments].concat()), is_it);
}

fn nothing_is_said_of_a_healthy_world(world: &Cluster) {
    // Regions that have just met may still compare their copies. It finds the other regions by itself.
    let is_well = |said: &Said| {
        let begins = said.out.starts_with("All checks passed: leaders, regions, nodes, ");
        said.code == 0 && begins && !said.out.contains("Not checked")
    };
    until_said("all is well", &[], is_well, world);
    let nobody = world.run(&["doctor", "--node", "127.0.0.1:1"]);
    assert!(nobody.code == 3 && nobody.out.starts_with("No region could be checked."), "{nobody:?}");
}

fn a_page_shows_the_world(world: &Cluster) {
    visit(world);
    until("sessions are counted", || world.done(&["session", "stats"]).out.contains("\ndefault  "));
    until("the page shows all nodes", || first_line_of_top(world).starts_with("3 regions, 9 of 9 nodes ready, "));
}

fn first_line_of_top(world: &Cluster) -> String {
    let mut top = Attended::start(crate::sojourn().args(["top", "--node", &world.at(2)]).stdout(Stdio::piped()));
    BufReader::new(top.0.stdout.take().expect("piped")).lines().next().expect("a line").expect("text")
}

fn no_alert_fires_and_every_panel_has_data(prometheus: &Prometheus, world: &Cluster) {
    until("Prometheus has looked twenty times", || {
        visit(world);
        !prometheus.ask("min(count_over_time(up[5m])) >= 20").is_empty()
    });
    // Whether this machine is quick enough is not the question here. If it stands still for some seconds, alerts in haste take that for
    // minutes, and end when it goes on.
    let fired = || prometheus.ask(r#"ALERTS{alertstate="firing", kind!~"slow|disk_fills"}"#);
    until_found("no alert fires", fired, String::is_empty);
    let dashboard = fs::read_to_string(deploy("grafana/sojourn.json")).expect("the dashboard");
    let dashboard: Value = serde_json::from_str(&dashboard).expect("JSON");
    let mut count = 0;
    for panel in dashboard["panels"].as_array().expect("panels") {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let query = target["expr"].as_str().expect("a query");
            let query = query.replace("$__rate_interval", "1m").replace("$node_region", ".*");
            until_seen("every panel has data", || {
                visit(world);
                let data = prometheus.ask(&query);
                let has_data = data.lines().any(|line| !line.contains("=> NaN"));
                if has_data { Ok(()) } else { Err(format!("{}: {query} gives {data:?}", panel["title"])) }
            });
            count += 1;
        }
    }
    assert!(count > 30, "{count} queries");
}

/// Kills a node that does not vote for its region, and returns its name.
fn a_lost_node_is_said(world: &Cluster) -> String {
    let status = world.json(&["region", "status"]);
    let node = if status["regions"][0]["voter"] == 2 { "na-2" } else { "na-1" };
    world.dev(&["kill", node]).done();
    let first = format!("SOJOURN WARNING - {node} is unreachable. Until it recovers, quorum depends on na-0 and ");
    let is_alone =
        |said: &Said| said.code == 1 && said.out.starts_with(&first) && said.out.contains(" | critical=0 warning=1\n");
    until_said("only the node is missed", &["-o", "nagios"], is_alone, world);
    node.to_owned()
}

fn the_remedy_mends_it(world: &Cluster, node: &str, directory: &Path) {
    let remedy = &format!("sojourn dev start {node}");
    let findings = || world.findings(&LENIENT).1;
    let is_first = |findings: &Vec<Value>| findings.first().is_some_and(|first| first["remedy"] == *remedy);
    until_found("the remedy is told first", findings, is_first);
    world.paste(remedy, directory).done();
    until_said("all is well again", &[], |said| said.code == 0, world);
}

fn firing(prometheus: &Prometheus) -> String {
    prometheus.ask("ALERTS{alertstate=\"firing\"}")
}

/// A Prometheus that watches a world of `sojourn dev`; it ends with this value.
struct Prometheus {
    server: Server,
    promtool: PathBuf,
}

impl Prometheus {
    /// Starts one with the configuration and the alerts of `deploy`, but in haste.
    fn start(base_port: u16) -> Option<Self> {
        let (program, promtool) = (required("prometheus")?, required("promtool")?);
        let read = |file: &str| fs::read_to_string(deploy("prometheus").join(file)).expect(file);
        let mut config =
            read("prometheus.yml").replace("interval: 5s", "interval: 2s").replace("interval: 15s", "interval: 1s");
        for port in (0..3).flat_map(|region| (0..3).map(move |node| 100 * region + 10 * node + 2)) {
            config = config.replace(&format!("127.0.0.1:{}", 7400 + port), &format!("127.0.0.1:{}", base_port + port));
        }
        let server = Server::start(|address, directory| {
            fs::write(directory.join("prometheus.yml"), config)?;
            fs::write(directory.join("alerts.yml"), read("alerts.yml").lines().map(in_haste).collect::<String>())?;
            Ok(Launch::new("prometheus", program, directory)
                .arguments(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
                .arguments([format!("--web.listen-address={address}")]))
        });
        let prometheus = Self { server: server.expect("it starts"), promtool };
        prometheus.ask("vector(1)");
        Some(prometheus)
    }

    /// The series that a query gives, one a line.
    fn ask(&self, query: &str) -> String {
        let url = format!("http://{}", self.server.address);
        let ask = || run(Command::new(&self.promtool).args(["query", "instant", &url, query]));
        until_seen(query, || ask().map_err(|error| error.to_string())).trim().to_owned()
    }
}

/// A line of the alerts, which wait for seconds in place of minutes.
fn in_haste(line: &str) -> String {
    match line.split_once("for: ") {
        Some((indent, wait)) if indent.trim().is_empty() => {
            format!("{indent}for: {}ms\n", parse_duration(wait).expect("a duration") / HASTE)
        }
        _ => format!("{line}\n"),
    }
}
