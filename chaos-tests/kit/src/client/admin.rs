//! What operators ask of a node over HTTP.

use super::transient::{CONFLICT, retry};
use crate::{
    PATIENCE, Request,
    cluster::{Cluster, Node},
    wait_until,
};
use anyhow::Context;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use sojourn_admin::api::{Group, Member, Namespace, RegionStatus, Regions, Replica, Status};
use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// How long a question may take, on a machine that stands still at times.
pub const ASK_TIMEOUT: Duration = Duration::from_secs(60);

/// How long nodes and regions may take to agree on something.
pub const AGREED_MAX: Duration = Duration::from_secs(180);

/// The namespace that Redis clients use without a password.
pub const DEFAULT_NAMESPACE: &str = "/v1/namespaces/default";

/// A request that may take as long as a question may.
pub fn request<'a>(method: &'a str, path: &'a str, json: &'a str) -> Request<'a> {
    Request { method, json, timeout: ASK_TIMEOUT, ..Request::get(path) }
}

/// Asks once; the body of the answer.
///
/// # Errors
/// The node does not answer, or refuses.
pub fn ask(http: SocketAddr, method: &str, path: &str, json: &str) -> anyhow::Result<String> {
    Ok(request(method, path, json).ask(http)?.body)
}

/// What a node shows at a path. Fails as [`ask`] does.
pub fn get<T: DeserializeOwned>(http: SocketAddr, path: &str) -> anyhow::Result<T> {
    Ok(serde_json::from_str(&ask(http, "GET", path, "")?)?)
}

/// Posts once; the body of the answer. Fails as [`ask`] does.
pub fn post(http: SocketAddr, path: &str, body: &impl Serialize) -> anyhow::Result<String> {
    ask(http, "POST", path, &serde_json::to_string(body)?)
}

/// Posts a change that may have to wait for an earlier one. Retries conflicts and transient errors only.
pub fn insist(http: SocketAddr, path: &str, body: &impl Serialize) -> anyhow::Result<()> {
    retry(AGREED_MAX, &[CONFLICT], || post(http, path, body).map(drop))
}

/// A region as a node shows it. Fails if the node does not know it.
pub fn region(http: SocketAddr, name: &str) -> anyhow::Result<RegionStatus> {
    let mut regions = get::<Regions>(http, "/v1/regions")?.regions.into_iter();
    regions.find(|region| region.region == name).with_context(|| format!("region {name} is not known yet"))
}

/// Changes settings of the default namespace, and waits until all of these nodes know. Fails if the first one refuses for good.
pub fn set_settings(nodes: &[Node], settings: &[(&str, &str)]) -> anyhow::Result<()> {
    let change = serde_json::json!({ "settings": BTreeMap::from_iter(settings.iter().copied()) });
    request("PATCH", DEFAULT_NAMESPACE, &change.to_string()).until_done(nodes[0].http, AGREED_MAX)?;
    wait_settings(nodes, settings)
}

/// Waits until all of these nodes know of settings of the default namespace. Fails if they do not in time.
pub fn wait_settings(nodes: &[Node], settings: &[(&str, &str)]) -> anyhow::Result<()> {
    let has_all = |known: Namespace| {
        settings.iter().all(|(name, value)| known.settings.get(*name).is_some_and(|known| known == value))
    };
    let knows = |node: &Node| get(node.http, DEFAULT_NAMESPACE).is_ok_and(has_all);
    wait_until("all nodes to know the namespace", AGREED_MAX, || nodes.iter().all(knows))
}

/// Whether every shard is where it should be, and replicas and leads are as even as can be.
pub fn is_spread(status: &Status) -> bool {
    let shards = || status.groups.iter().filter(|group| group.group != "system");
    let settled = shards().all(|group| {
        let votes = group.replicas.iter().filter(|replica| replica.votes).count();
        group.leader.is_some() && !group.changing && votes == 3 && group.replicas.len() == votes
    });
    let even = |counts: &dyn Fn(&str) -> usize| {
        let counts: Vec<usize> = status.members.iter().map(|member| counts(&member.node)).collect();
        counts.iter().max().zip(counts.iter().min()).is_some_and(|(most, least)| most - least <= 1)
    };
    let replicas = |node: &str| shards().filter(|group| group.replicas.iter().any(|one| one.node == node)).count();
    let leads = |node: &str| shards().filter(|group| group.leader.as_deref() == Some(node)).count();
    settled && status.members.iter().all(|member| member.state == "ready") && even(&replicas) && even(&leads)
}

/// How a region stands that does not get where it should, in one line.
pub(crate) fn standing(status: &Status) -> String {
    let member = |Member { node, state, .. }: &Member| format!("{node} is {state}");
    let all: Vec<String> = status.members.iter().map(member).chain(status.groups.iter().map(place)).collect();
    format!("{}, {} moves of slots wait", all.join(", "), status.slot_moves.len())
}

/// Who has a replica of a group, and who leads it.
pub fn place(Group { group, leader, replicas, .. }: &Group) -> String {
    let replica = |Replica { node, votes, behind_entries, .. }: &Replica| match behind_entries {
        Some(behind) if !votes => format!("{node} (which learns, {behind} entries behind)"),
        Some(_) | None => node.clone(),
    };
    let nodes: Vec<String> = replicas.iter().map(replica).collect();
    format!("{group} is on {} and led by {}", nodes.join(" "), leader.as_deref().unwrap_or("nobody"))
}

impl Cluster {
    /// The first message that a node sends to the dashboard.
    pub fn live(&self, port: u16) -> Value {
        let mut stream = BufReader::new(TcpStream::connect(self.at(port)).expect("connected"));
        let request = "GET /v1/live HTTP/1.1\r\nHost: localhost\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\
                       Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
        stream.get_mut().write_all(request.as_bytes()).expect("written");
        stream.by_ref().lines().map_while(Result::ok).find(String::is_empty);
        // So long is the head of a frame of 126 bytes to 64 KiB.
        stream.read_exact(&mut [0; 4]).expect("a frame");
        serde_json::Deserializer::from_reader(stream).into_iter().next().expect("one").expect("JSON")
    }

    /// The figures of the node with this HTTP port.
    pub fn metrics(&self, port: u16) -> String {
        request("GET", "/metrics", "").send(self.address(port)).expect("answered").body
    }

    /// The JSON that the first node answers to `GET path`, once it can.
    pub fn get(&self, path: &str) -> Value {
        let answer = Request { timeout: PATIENCE, ..Request::get(path) };
        let answer = answer.until_done(self.first().http, PATIENCE).expect("answered");
        serde_json::from_str(&answer.body).expect("JSON")
    }
}
