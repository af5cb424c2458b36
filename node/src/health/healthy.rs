//! A healthy world of three regions for tests. Written in JSON, as nodes tell it.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sojourn_admin::{
    Backup, Seen, SeenNode, SeenRegion,
    api::{ClusterIdentity, stats::Stats},
};
use sojourn_gateway::health::Figures;

const REGIONS: [&str; 3] = ["na", "eu", "apac"];

const NOW_MS: u64 = 1_800_000_000_000;

/// Three regions of three nodes. Node j of region k is at 10.k.0.(j+1).
pub fn world() -> Seen {
    let regions = (0..REGIONS.len()).map(region).collect::<Vec<_>>();
    let nodes = regions.iter().flat_map(|region| {
        let members = region.status.members.iter();
        members.map(move |member| SeenNode {
            node: member.node.clone(),
            region: Some(region.status.region.clone()),
            http: member.addresses.http.clone(),
            figures: figures(&region.status.region),
        })
    });
    let cluster = ClusterIdentity { world: "7".to_owned(), fingerprints: Vec::new() };
    let backup =
        Backup { path: "/backup/world".to_owned(), prefix: None, head: Ok((cluster, NOW_MS - 3_600_000)), area: None };
    Seen {
        now_ms: NOW_MS,
        nodes: nodes.collect(),
        regions,
        backups: vec![backup],
        backup_areas: Vec::new(),
        authority: Some("certs".to_owned()),
        ..Seen::default()
    }
}

/// Takes a node down; another one leads what it led.
pub fn stop(seen: &mut Seen, node: &str) {
    seen.nodes.retain(|known| known.node != node);
    for region in &mut seen.regions {
        let Some(member) = region.status.members.iter_mut().find(|member| member.node == node) else { continue };
        "down".clone_into(&mut member.state);
        (member.version, member.up_ms, member.clock_ahead_ms, member.log) = (None, None, None, None);
        member.leads.clear();
        for group in region.status.groups.iter_mut().filter(|group| group.leader.as_deref() == Some(node)) {
            group.leader = group.replicas.iter().map(|replica| replica.node.clone()).find(|other| other != node);
        }
        let replicas = region.status.groups.iter_mut().flat_map(|group| &mut group.replicas);
        replicas.filter(|replica| replica.node == node).for_each(|replica| replica.silent_ms = Some(60_000));
    }
}

/// The sessions and requests of the first region.
pub fn stats(seen: &mut Seen) -> &mut Stats {
    seen.regions[0].stats.as_mut().expect("known")
}

fn read<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).expect("as nodes tell it")
}

fn region(number: usize) -> SeenRegion {
    let name = REGIONS[number];
    let node = |at: usize| format!("{name}-{at}");
    let member = |at: usize| {
        let address = |port: u16| format!("10.{number}.0.{}:{port}", at + 1);
        json!({
            "node": node(at), "id": at + 1, "state": "ready", "draining": false,
            "addresses": {
                "peers": address(7403), "resp": address(7401), "grpc": address(7400), "http": address(7402)
            },
            "version": "0.1.0", "up_ms": 3_600_000, "busy_percent": 4.0, "clock_ahead_ms": 2,
            "leads": [], "votes_in": ["system", "0", "1"], "learns": [],
            "log": { "room_bytes": 1 << 26, "space_refused": false, "written_bytes": 9, "syncs": 9 },
        })
    };
    let group = |(at, group): (usize, &str)| {
        let replica = |at| {
            json!({
                "node": node(at), "votes": true, "applied": 9, "behind_entries": 0, "silent_ms": 3
            })
        };
        json!({
            "group": group, "leader": node(at), "term": 1, "last": 9, "changing": false,
            "replicas": (0..3).map(replica).collect::<Vec<_>>(),
        })
    };
    let groups: Vec<Value> = ["system", "0", "1"].into_iter().enumerate().map(group).collect();
    SeenRegion {
        asked: format!("10.{number}.0.1:7402"),
        who: String::new(),
        status: read(json!({
            "region": name, "world": "7", "answered_by": node(0), "advice": null,
            "members": (0..3).map(member).collect::<Vec<_>>(),
            "groups": groups,
        })),
        world: Some(read(regions(name))),
        upgrade: Some(read(json!({
            "newest_format": 12, "finalized": true, "blocked_by": [],
            "regions": REGIONS.map(|name| json!({ "region": name, "written_format": 12, "known_format": 12 })),
        }))),
        migrations: Some(Vec::new()),
        namespaces: Some(vec![read(json!({
            "namespace": "shop", "id": 1, "has_password": true,
            "settings": { "idle_timeout": "30m", "fields": "json", "user_path": "user", "ack": "geo" },
        }))]),
        rebalance: Some(read(json!({
            "paused": false, "bytes_per_s_max": null, "coming": [], "moves": [], "leads": []
        }))),
        stats: Some(read(json!({
            "region": name, "sessions": 90_000, "average_bytes": 512,
            "namespaces": { "shop": { "sessions": 80_000, "average_bytes": 512 }, "blog": { "sessions": 10_000 } },
            "turnover": {
                "created_per_s": 300.0, "expired_per_s": 290.0, "destroyed_per_s": 5.0, "shards": 2, "shards_of": 2
            },
            "nodes": {},
        }))),
    }
}

/// The regions of the world, as `here` tells them.
fn regions(here: &str) -> Value {
    let region = |(id, name): (usize, &str)| {
        json!({
            "id": id, "region": name, "phase": "serving", "epoch": id + 2,
            "acting": [{ "region": name, "first": 0, "last": 16_383 }],
            "cause": null, "since_ms": null, "answered": [], "leased": true, "away": false, "diverged": false,
            "way_back": "merge", "draining": false, "silent_ms": 20, "voter": 1, "unheard": [], "cut": [],
            "orphans": null,
        })
    };
    json!({
        "here": here, "version": 12, "failover": "automatic", "lease_ms": 10_000, "problem": null,
        "control": {
            "leader": { "region": "na", "node": 1 }, "term": 1,
            "voters": REGIONS.map(|name| json!({ "region": name, "node": 1 })),
        },
        "regions": REGIONS.into_iter().enumerate().map(region).collect::<Vec<_>>(),
    })
}

/// Has the first node say that `sojourn dev` runs it.
pub fn run_by_dev(seen: &mut Seen) {
    seen.nodes[0].figures = Figures::parse("sojourn_dev_cluster 1");
}

fn figures(region: &str) -> Figures {
    let others = REGIONS.iter().filter(|other| **other != region);
    let lags = others.map(|other| format!("sojourn_stream_lag_seconds{{region=\"{other}\",shard=\"0\"}} 0.2\n"));
    let ends_s = NOW_MS / 1_000 + 300 * 86_400;
    Figures::parse(&format!(
        "sojourn_ready 1\n\
         sojourn_storage_corrupt 0\n\
         sojourn_memory_limit_bytes 1e10\n\
         sojourn_disk_bytes 1e12\n\
         sojourn_disk_free_bytes 8e11\n\
         sojourn_data_directory{{mounted_on=\"/var\",path=\"/var/lib/sojourn\"}} 1\n\
         sojourn_certificate_expires_seconds{{certificate=\"tls\",file=\"/etc/sojourn/tls.pem\"}} {ends_s}\n\
         {}",
        lags.collect::<String>()
    ))
}
