//! Data that earlier builds stored opens whole in this one. `tests/released` has a three-region cluster for each data format, clusters
//! of releases whose nodes were killed while they wrote, and backups.

use futures::{
    StreamExt,
    future::{join_all, try_join_all},
};
use redis::{AsyncCommands, AsyncConnectionConfig, aio::MultiplexedConnection};
use serde::Deserialize;
use serde_json::{Value, json};
use sojourn_node::config::{NodeConfig, Texts};
use sojourn_storage::env::{Clock, Env};
use sojourn_test_kit::{
    budget,
    cluster::in_process::{NODES, Node, unsynced},
    free_ports, released, said, until_found, until_ok,
};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

const REGIONS: [&str; 3] = ["na", "eu", "apac"];

/// 2026-12-27, 6:00 UTC, soon after the data of formats 3 to 11 was written. Its sessions expire 400 days later.
const EARLIER_DAY_MS: u64 = 1_798_351_200_000;

/// 2026-12-28, 6:00 UTC: the same for the data of `c9dcabc`.
const THIRD_RELEASE_DAY_MS: u64 = 1_798_437_600_000;

/// 2026-12-31, 13:00 UTC: the same for the data of `6ed93b8`.
const FOURTH_RELEASE_DAY_MS: u64 = 1_798_722_000_000;

/// 2027-01-02, 6:00 UTC: the same for the data of `e70ee7f`.
const FIFTH_RELEASE_DAY_MS: u64 = 1_798_869_600_000;

/// 2027-01-04, 21:00 UTC: the same for the data of `8cf9988`.
const SIXTH_RELEASE_DAY_MS: u64 = 1_799_096_400_000;

/// How long a world may take to answer one question before that is asked again.
const TRY_MAX: Duration = Duration::from_secs(20);

/// The clock of this machine, set back to the day of a fixture.
struct ThatDay {
    real: Arc<dyn Clock>,
    day_ms: u64,
    began_ms: u64,
}

impl Clock for ThatDay {
    fn wall_ms(&self) -> u64 {
        self.day_ms + self.real.wall_ms().saturating_sub(self.began_ms)
    }

    fn boot(&self) -> Duration {
        self.real.boot()
    }
}

fn env<const DAY_MS: u64>() -> Env {
    let env = unsynced::env();
    let clock = ThatDay { day_ms: DAY_MS, began_ms: env.clock.wall_ms(), real: env.clock.clone() };
    Env { clock: Arc::new(clock), ..env }
}

/// What `sojourn dev` keeps in `world.json`.
#[derive(Deserialize)]
struct Layout {
    world: String,
    /// Members know each other by the ports from here on. Those of fixtures are below those of `free_ports`.
    base_port: u16,
    /// Per region.
    nodes: usize,
}

impl Layout {
    fn port(&self, region: usize, node: usize, of: u16) -> u16 {
        self.base_port + 100 * u16::try_from(region).expect("small") + 10 * u16::try_from(node).expect("small") + of
    }
}

fn at(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// As `sojourn dev` configured the node that wrote the data.
fn config(layout: &Layout, data: &Path, region: usize, node: usize) -> NodeConfig {
    let (world, port) = (&layout.world, |region, node, of| layout.port(region, node, of));
    let founders = (0..layout.nodes).map(|node| {
        let at = |of| at(port(region, node, of));
        format!("{}:{}-{node}={}/{}/{}/{}", node + 1, REGIONS[region], at(3), at(1), at(0), at(2))
    });
    let regions = REGIONS.iter().enumerate().map(|(id, name)| {
        let entrances: Vec<String> = (0..layout.nodes).map(|node| at(port(id, node, 3))).collect();
        format!("{id}:{name}={}", entrances.join("/"))
    });
    let name = format!("{}-{node}", REGIONS[region]);
    let texts = [
        ("node.id", (node + 1).to_string()),
        ("node.data_dir", data.join(&name).display().to_string()),
        ("node.name", name),
        ("region.id", region.to_string()),
        ("region.name", REGIONS[region].to_owned()),
        ("region.world", world.to_owned()),
        ("region.founders", founders.collect::<Vec<_>>().join(",")),
        ("world.regions", regions.collect::<Vec<_>>().join(",")),
        ("world.secret", format!("{world:0>32}")),
        ("listen.grpc", at(port(region, node, 0))),
        ("listen.resp", at(port(region, node, 1))),
        ("listen.http", at(port(region, node, 2))),
        ("listen.peers", at(port(region, node, 3))),
    ];
    let texts: Texts = texts.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    NodeConfig::from_texts(&[&texts]).expect("a good configuration")
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name)
}

fn decompressed(name: &str) -> impl Read + use<> {
    zstd::Decoder::new(File::open(fixture(&format!("{name}.zst"))).expect("a fixture")).expect("zstd")
}

/// What `NAME.json.zst` lists: values by database, kind and key.
fn expected(name: &str) -> BTreeMap<String, Value> {
    serde_json::from_reader(decompressed(&format!("{name}.json"))).expect("JSON")
}

async fn start(layout: &Layout, data: &Path, env: fn() -> Env) -> Vec<Node> {
    let nodes = (0..REGIONS.len()).flat_map(|region| (0..layout.nodes).map(move |node| (region, node)));
    let starting = nodes.map(|(region, node)| Node::start(config(layout, data, region, node), env));
    try_join_all(starting).await.expect("the nodes start")
}

/// A node whose files go away while it runs ends its process, which is this one.
async fn stop(nodes: Vec<Node>) {
    try_join_all(nodes.into_iter().map(Node::stop)).await.expect("they stop");
}

/// Opens the cluster in `NAME.tar.zst` and checks its contents.
async fn opens(name: &str, env: fn() -> Env) {
    let _cpu = budget::reserve(REGIONS.len() * NODES);
    let data = tempfile::tempdir().expect("a directory");
    unpack(decompressed(&format!("{name}.tar")), data.path()).expect("the data");
    let layout = serde_json::from_reader(File::open(data.path().join("world.json")).expect("a file")).expect("JSON");
    let nodes = start(&layout, data.path(), env).await;
    assert_has(&layout, &expected(name)).await;
    stop(nodes).await;
}

/// Looks for every expected value through each region.
async fn assert_has(layout: &Layout, expected: &BTreeMap<String, Value>) {
    let regions = REGIONS.iter().enumerate().map(async |(region, region_name)| {
        let (mut databases, mut reads) = (BTreeMap::new(), Vec::new());
        for (what, wanted) in expected {
            let [database, kind, key] = what.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{what}?") };
            if !databases.contains_key(database) {
                databases.insert(database, connect(layout.port(region, 0, 1), database).await);
            }
            let connection = databases.get_mut(database).expect("connected");
            if kind == "held" {
                // A region stores only the sessions of its own area, and receives those of its neighbour asynchronously.
                until_ok(async || match redis::cmd("DBSIZE").query_async::<u64>(connection).await {
                    Ok(count) if wanted[region_name] == count => Ok(()),
                    found => Err(format!("{what} in {region_name}: {found:?} instead of {wanted}")),
                })
                .await;
                continue;
            }
            if kind == "devices" {
                // A listing reads the region's own replicas, which a restore fills asynchronously.
                until_ok(async || match look(connection, kind, key).await {
                    Ok(found) if found == *wanted => Ok(()),
                    found => Err(format!("{what} through {region_name}: {found:?} instead of {wanted}")),
                })
                .await;
                continue;
            }
            let mut connection = connection.clone();
            let check = async move {
                let found = find(&mut connection, kind, key).await;
                assert!(found == *wanted, "{what} through {region_name}: {found} instead of {wanted}");
            };
            // Most keys are strings, and a strong read waits for another region, so these are pipelined.
            if kind == "string" { reads.push(check) } else { check.await }
        }
        futures::stream::iter(reads).for_each_concurrent(32, std::convert::identity).await;
    });
    join_all(regions).await;
}

/// Unpacks a world. Its logs are large and mostly zeroes, which take neither time nor room as long as nobody writes them.
fn unpack(packed: impl Read, data: &Path) -> io::Result<()> {
    const ZEROES: &[u8] = &[0; 1 << 16];
    for entry in tar::Archive::new(packed).entries()? {
        let mut entry = entry?;
        if entry.size() <= ZEROES.len() as u64 {
            entry.unpack_in(data)?;
            continue;
        }
        let path = data.join(entry.path()?);
        std::fs::create_dir_all(path.parent().unwrap_or(data))?;
        let file = File::create(path)?;
        file.set_len(entry.size())?;
        let (mut piece, mut offset) = (Vec::with_capacity(ZEROES.len()), 0);
        while entry.by_ref().take(ZEROES.len() as u64).read_to_end(&mut piece)? > 0 {
            if piece[..] != ZEROES[..piece.len()] {
                file.write_all_at(&piece, offset)?;
            }
            offset += piece.len() as u64;
            piece.clear();
        }
    }
    Ok(())
}

async fn connect(port: u16, database: &str) -> MultiplexedConnection {
    let client = redis::Client::open(format!("redis://127.0.0.1:{port}/{database}")).expect("an address");
    // By default answers have half a second.
    let config = AsyncConnectionConfig::new().set_connection_timeout(Some(TRY_MAX)).set_response_timeout(Some(TRY_MAX));
    until_ok(async || client.get_multiplexed_async_connection_with_config(&config).await).await
}

/// What is under a key, written as the fixture has it.
async fn find(connection: &mut MultiplexedConnection, kind: &str, key: &str) -> Value {
    // Shards may have no leader yet, and regions may not have met.
    until_ok(async || match look(connection, kind, key).await {
        // A write to an id whose session was destroyed, in a namespace that refuses these.
        Err(error) if kind == "refused" && error.to_string().contains("destroyed") => Ok(Value::Null),
        found => found.map_err(|error| format!("{kind} {key}: {error}")),
    })
    .await
}

async fn look(connection: &mut MultiplexedConnection, kind: &str, key: &str) -> redis::RedisResult<Value> {
    let bytes: Option<Vec<u8>> = match kind {
        "hash" => return Ok(json!(connection.hgetall::<_, BTreeMap<String, String>>(key).await?)),
        "list" => return Ok(json!(connection.lrange::<_, Vec<String>>(key, 0, -1).await?)),
        "set" => {
            let mut members: Vec<String> = connection.smembers(key).await?;
            members.sort();
            return Ok(json!(members));
        }
        "zset" => {
            let members: Vec<(String, f64)> = connection.zrange_withscores(key, 0, -1).await?;
            return Ok(json!(members.into_iter().collect::<BTreeMap<_, _>>()));
        }
        "devices" => {
            let sessions: Vec<redis::Value> = redis::cmd("SOJOURN.SESSIONS").arg(key).query_async(connection).await?;
            return Ok(json!(sessions.len()));
        }
        "login" => {
            return redis::cmd("AUTH").arg(key).arg("secret").query_async::<String>(connection).await.map(Value::from);
        }
        "refused" => return connection.set::<_, _, ()>(key, "back").await.map(|()| json!("created again")),
        "string" | "json" | "hex" | "none" => connection.get(key).await?,
        other => panic!("a kind of its own: {other}"),
    };
    let Some(bytes) = bytes else { return Ok(Value::Null) };
    Ok(match kind {
        "hex" => json!(bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>()),
        "json" => {
            let mut fields: serde_json::Map<String, Value> = serde_json::from_slice(&bytes).expect("JSON");
            // Where saves are merged, each read says what it has seen.
            fields.remove("sojourn.read");
            Value::Object(fields)
        }
        _ => json!(String::from_utf8(bytes).expect("text")),
    })
}

#[tokio::test]
async fn clusters_of_the_first_two_releases_open_whole() {
    for name in ["bc39559-stopped", "bc39559-killed", "6f0fccf-stopped", "6f0fccf-killed"] {
        opens(name, env::<EARLIER_DAY_MS>).await;
    }
}

#[tokio::test]
#[ignore = "eight clusters of nine nodes: run by .ci/full"]
async fn clusters_of_unreleased_builds_open_whole() {
    // They use the same ports as the clusters of releases.
    let _cpu = budget::reserve_all();
    for format in [4, 5, 6, 7, 8, 9, 10, 11] {
        opens(&format!("format-{format}-stopped"), env::<EARLIER_DAY_MS>).await;
    }
}

#[tokio::test]
async fn clusters_of_the_third_release_open_whole() {
    opens("c9dcabc-stopped", env::<THIRD_RELEASE_DAY_MS>).await;
    opens("c9dcabc-killed", env::<THIRD_RELEASE_DAY_MS>).await;
}

#[tokio::test]
async fn clusters_of_the_fourth_release_open_whole() {
    opens("6ed93b8-stopped", env::<FOURTH_RELEASE_DAY_MS>).await;
    opens("6ed93b8-killed", env::<FOURTH_RELEASE_DAY_MS>).await;
}

#[tokio::test]
async fn clusters_of_the_fifth_release_open_whole() {
    opens("e70ee7f-stopped", env::<FIFTH_RELEASE_DAY_MS>).await;
    opens("e70ee7f-killed", env::<FIFTH_RELEASE_DAY_MS>).await;
}

#[tokio::test]
async fn clusters_of_the_sixth_release_open_whole() {
    opens("8cf9988-stopped", env::<SIXTH_RELEASE_DAY_MS>).await;
    opens("8cf9988-killed", env::<SIXTH_RELEASE_DAY_MS>).await;
}

#[tokio::test]
async fn backups_of_the_third_release_restore_whole() {
    restores(released::THIRD, env::<THIRD_RELEASE_DAY_MS>).await;
}

#[tokio::test]
async fn backups_of_the_fourth_release_restore_whole() {
    restores(released::FOURTH, env::<FOURTH_RELEASE_DAY_MS>).await;
}

#[tokio::test]
async fn backups_of_the_fifth_release_restore_whole() {
    restores(released::FIFTH, env::<FIFTH_RELEASE_DAY_MS>).await;
}

#[tokio::test]
async fn backups_of_the_sixth_release_restore_whole() {
    restores(released::SIXTH, env::<SIXTH_RELEASE_DAY_MS>).await;
}

/// There is one backup of `COMMIT-stopped` for each area, and each is restored through a node of its area.
async fn restores(commit: &str, env: fn() -> Env) {
    let _cpu = budget::reserve(REGIONS.len());
    let data = tempfile::tempdir().expect("a directory");
    let layout = Layout { world: "7".to_owned(), base_port: free_ports(300), nodes: 1 };
    let nodes = start(&layout, data.path(), env).await;
    let run = |region: usize, arguments: &[&str]| {
        said(crate::sojourn().args(arguments).args(["--node", &at(layout.port(region, 0, 2))]))
    };
    // Areas are refused until all regions have met.
    until_found(
        "the areas are set",
        || run(0, &["region", "areas", "set", "europe=eu", "pacific=na,apac"]),
        |said| said.code == 0,
    );
    for (region, area) in [(1, "europe"), (0, "pacific")] {
        until_found(
            "the region knows its area",
            || run(region, &["region", "areas"]),
            |said| said.out.contains("pacific"),
        );
        let backup = fixture(&format!("{commit}-{area}.sojourn"));
        run(region, &["restore", backup.to_str().expect("text"), "--accept-revived"]).done();
    }
    let mut expected = expected(&format!("{commit}-stopped"));
    // A backup has no tombstones.
    expected.retain(|what, _| !what.contains(" refused "));
    assert_has(&layout, &expected).await;
    stop(nodes).await;
}

/// `tests/released/client.rs` is the source of the program.
#[tokio::test]
#[ignore = "needs a build of the old client: run by .ci/full"]
async fn programs_with_the_client_of_the_first_release_go_on_working() {
    if !released::are_available() {
        return;
    }
    let node = crate::spec("na", 1).serve();
    let directory = tempfile::tempdir().expect("a directory");
    let program = released::program("client-bc39559", directory.path()).expect("the old client");
    let mut said = String::new();
    // Its calls give up after ten seconds, which a busy machine may need at times. What fails sooner is a fault.
    let has_worked = (0..3).any(|_| {
        let began = Instant::now();
        let done = std::process::Command::new(&program).arg(node.first().grpc.to_string()).output().expect("it runs");
        said = String::from_utf8_lossy(&done.stderr).into_owned();
        assert!(done.status.success() || began.elapsed() >= Duration::from_secs(10), "{said}");
        done.status.success()
    });
    assert!(has_worked, "{said}");
}
