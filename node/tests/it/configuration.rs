//! One file that a person writes for a whole region, as an editor on Windows saves it: what the commands say about it, and that the
//! nodes found their region by it.

use crate::wire;
use sojourn_test_kit::{Child, Launch, Said, free_ports, http_get, said, until};
use std::{fs, net::SocketAddr, path::Path, process::Command};

const NAMES: [&str; 3] = ["na-1", "na-2", "na-3"];
const PORTS_PER_NODE: u16 = 4;

fn sojourn(name: Option<&str>) -> Command {
    let mut program = crate::sojourn();
    program.env_remove("SOJOURN_NODE_NAME");
    program.envs(name.map(|name| ("SOJOURN_NODE_NAME", name)));
    program
}

/// Its ports are next to each other: for nodes, Redis clients, gRPC clients and HTTP.
fn write(file: &Path, first: u16) {
    let members = NAMES.iter().zip(0..).map(|(name, at)| {
        let [peers, resp, grpc, http] = [0, 1, 2, 3].map(|of| first + PORTS_PER_NODE * at + of);
        format!("{name} = {{ host = \"127.0.0.1\", peers = {peers}, resp = {resp}, grpc = {grpc}, http = {http} }}\r\n")
    });
    let members: String = members.collect();
    let text = format!("\u{feff}region = \"na\"\r\nnode.threads = 1\r\n\r\n[members]\r\n{members}");
    let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    fs::write(file, bytes).expect("written");
}

#[tokio::test]
async fn nodes_found_a_region_by_one_file() {
    let directory = tempfile::tempdir().expect("a directory");
    let (file, first) = (directory.path().join("node.toml"), free_ports(PORTS_PER_NODE * 3));
    write(&file, first);

    let ask = |name: Option<&str>, words: &[&str]| said(sojourn(name).arg("config").args(words).arg(&file));
    ask(Some("na-2"), &["check"]).says(0, &["na-2 of region na"]);
    ask(None, &["check"]).says(1, &["set it to this node's entry in the member list: na-1, na-2, na-3"]);
    let listens = format!("# resp = \"127.0.0.1:{}\"\n", first + PORTS_PER_NODE + 1);
    let effective = ask(Some("na-2"), &["show", "--effective"]);
    effective.says(0, &[&listens, "name = \"na-2\" # SOJOURN_NODE_NAME\n", "node.toml:2\n"]);

    // No `Spec`, since the file has to be the nodes' only configuration.
    let start = |name: &&str| {
        let launch = Launch::new(*name, crate::program(), directory.path()).variable("SOJOURN_NODE_NAME", *name);
        Child::start(launch.arguments(["serve", "--config", "node.toml", "--node-data-dir", *name])).expect("started")
    };
    let _nodes = NAMES.each_ref().map(start);
    let resp = |at: u16| SocketAddr::from(([127, 0, 0, 1], first + PORTS_PER_NODE * at + 1));
    for at in 0..3 {
        let http = SocketAddr::from(([127, 0, 0, 1], first + PORTS_PER_NODE * at + 3));
        until("the node is ready", || http_get(http, "/readyz").is_ok_and(|(status, _)| status == 200));
    }
    wire::Client::connect(resp(0)).await.expect("SET cart apples", "+OK").await;
    wire::Client::connect(resp(2)).await.expect("GET cart", r"$6\r\napples").await;
    let http = format!("127.0.0.1:{}", first + 3);
    let Said { out, err, .. } = said(sojourn(None).args(["cluster", "members", "--node", &http]));
    let members = out + &err;
    assert!(NAMES.iter().all(|name| members.contains(name)), "{members}");
}
