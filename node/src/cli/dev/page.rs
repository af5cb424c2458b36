//! The texts that `sojourn dev` prints.

use super::plan::Plan;
use crate::{
    cli::output::{or_dash, table},
    health::remedy::{DEV_DATA_DIR, word},
};
use serde::Serialize;
use std::{
    path::{Path, absolute},
    time::Duration,
};

/// A node in the output of `dev status`.
#[derive(Serialize)]
pub struct NodeLine {
    /// Its name.
    pub node: String,
    /// `starting`, `ready`, `frozen` or `down`.
    pub state: String,
    /// Its process id, if it runs.
    pub pid: Option<u32>,
    /// The address for Redis clients.
    pub resp: String,
    /// The address for probes and administration.
    pub http: String,
    /// The address for gRPC clients.
    pub grpc: String,
    /// How often it was started.
    pub starts: u64,
    /// How it ended, if it is down.
    pub ended: Option<String>,
}

/// How to use a world that is ready. `program` is the path by which this binary was called.
pub fn welcome(plan: &Plan, nodes: &[NodeLine], program: &str, took: Duration) -> String {
    let [first, ..] = plan.nodes.as_slice() else { return String::new() };
    let last = &plan.nodes[plan.nodes.len() - 1].name;
    let (resp, http) = (first.ports.resp, first.ports.http);
    let data_dir = shown(&plan.data_dir);
    let at = at(&plan.data_dir);
    let node = node_flag(http);
    let count = plan.nodes.len();
    let seconds = took.as_secs_f64();
    // Scripts wait for the first line or the last one, so their wording must not change.
    format!(
        "{what} ready: {count} node{s}, after {seconds:.1} s. Data and logs are in {data_dir}\n\
         \n\
         {nodes}\n\
         Store a session\n\
         \x20 REDIS_URL=redis://127.0.0.1:{resp}\n\
         \x20 redis-cli -p {resp} SET sess:1 '{{\"user\":7}}' EX 3600\n\
         \x20 redis-cli -p {resp} GET sess:1\n\
         \n\
         Inspect the cluster\n\
         \x20 {program} namespace create shop --idle-timeout 30m{node}\n\
         \x20 {program} session list{node}\n\
         \x20 {program} cluster status{node}\n\
         \x20 curl http://127.0.0.1:{http}/\n\
         \n\
         Kill a node, diagnose the failure and restart it; then pause and resume it\n\
         \x20 {program} dev kill {last}{at}\n\
         \x20 {program} doctor{node}\n\
         \x20 {program} dev start {last}{at}\n\
         \x20 {program} dev stop {last}{at}\n\
         \x20 {program} dev cont {last}{at}\n\
         {wan}\n\
         {path}Ctrl-C ends all of it.\n",
        what = what(plan),
        path = path(program),
        s = if count == 1 { "" } else { "s" },
        nodes = addresses(nodes),
        wan = ways(plan, program, &at),
    )
}

/// How the program gets the name by which the doctor and the manual call it, unless it has that.
fn path(program: &str) -> String {
    let directory = Path::new(program).parent().filter(|directory| *directory != Path::new(""));
    let Some(directory) = directory.and_then(|directory| absolute(directory).ok()) else { return String::new() };
    format!(
        "To run it as `sojourn`, as the manual and suggested fixes do\n  export PATH={}:\"$PATH\"\n\n",
        word(&directory.to_string_lossy())
    )
}

/// The message if the regions did not find each other in time.
pub fn unmet(plan: &Plan, program: &str) -> String {
    let node = plan.nodes.first().map(|node| node_flag(node.ports.http)).unwrap_or_default();
    format!("not all regions have connected yet, so failover is unavailable; check with: {program} region status{node}")
}

/// The flag that makes a command use this node; empty if it is the default.
fn node_flag(http: u16) -> String {
    if http == 7402 { String::new() } else { format!(" --node 127.0.0.1:{http}") }
}

/// The commands for the links between regions and for whole regions; empty if there is only one region.
fn ways(plan: &Plan, program: &str, at: &str) -> String {
    let [first, second, rest @ ..] = plan.regions.as_slice() else { return String::new() };
    let ports = |region: &str| {
        plan.nodes.iter().find(|node| node.name == format!("{region}-0")).map(|node| (node.ports.resp, node.ports.http))
    };
    let (Some((here, _)), Some((there, there_http))) = (ports(&first.name), ports(&second.name)) else {
        return String::new();
    };
    let (one, other) = (&first.name, &second.name);
    let (who, elsewhere) = match rest.is_empty() {
        true => ("With two regions, failover is manual".to_owned(), format!("failover {one} --force")),
        false => (format!("{one} fails over in about 5 seconds; Ctrl-C stops watching"), "status --watch".to_owned()),
    };
    format!(
        "\nAdd latency to a link, partition it and heal it\n\
         \x20 {program} dev wan set {one}-{other} --delay 80ms{at}\n\
         \x20 {program} dev wan cut {one}-{other}{at}\n\
         \x20 {program} dev wan heal{at}\n\
         \n\
         Simulate a region outage\n\
         \x20 redis-cli -p {here} SET sess:1 '{{\"user\":7}}' EX 3600\n\
         \x20 redis-cli -p {there} GET sess:1\n\
         \x20 {program} dev kill {one}{at}\n\
         {who}\n\
         \x20 {program} region {elsewhere} --node 127.0.0.1:{there_http}\n\
         \x20 redis-cli -p {there} SET sess:1 '{{\"user\":8}}' EX 3600\n\
         Restart the region, check how its last writes were reconciled, and fail back\n\
         \x20 {program} dev start {one}{at}\n\
         \x20 {program} region status --node 127.0.0.1:{there_http}\n\
         \x20 {program} region failback {one} --node 127.0.0.1:{there_http}\n"
    )
}

fn what(plan: &Plan) -> String {
    let names: Vec<&str> = plan.regions.iter().map(|region| region.name.as_str()).collect();
    match names.as_slice() {
        [one] => format!("Region {one} is"),
        many => format!("Regions {} are", many.join(", ")),
    }
}

/// The flag that makes `sojourn dev ...` use this world; empty for the default directory.
pub fn at(data_dir: &Path) -> String {
    if data_dir.ends_with(DEV_DATA_DIR) { String::new() } else { format!(" --data-dir {}", word(&shown(data_dir))) }
}

fn addresses(nodes: &[NodeLine]) -> String {
    let columns = ["  NODE", "REDIS CLIENTS", "GRPC", "HTTP", ">PID"];
    let pid = |node: &NodeLine| node.pid.map(|pid| pid.to_string()).unwrap_or_default();
    let rows = nodes.iter().map(|node| {
        vec![format!("  {}", node.node), node.resp.clone(), node.grpc.clone(), node.http.clone(), pid(node)]
    });
    table(&columns, rows)
}

/// The output of `dev status`.
pub fn status(nodes: &[NodeLine]) -> String {
    let columns = ["NODE", "STATE", ">PID", ">STARTS", "REDIS CLIENTS", "HTTP", ""];
    let rows = nodes.iter().map(|node| {
        vec![
            node.node.clone(),
            node.state.clone(),
            or_dash(node.pid),
            node.starts.to_string(),
            node.resp.clone(),
            node.http.clone(),
            node.ended.clone().unwrap_or_default(),
        ]
    });
    table(&columns, rows)
}

/// A path relative to the current directory, if it is inside.
pub fn shown(path: &Path) -> String {
    let here = std::env::current_dir().unwrap_or_default();
    let relative = path.strip_prefix(here).ok().filter(|relative| !relative.as_os_str().is_empty());
    relative.unwrap_or(path).display().to_string()
}
