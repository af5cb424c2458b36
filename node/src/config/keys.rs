//! The table of all configuration keys. The file format, environment variables, flags, help texts and the manual are
//! generated from it.

use super::{
    forms::Form,
    places::{GRPC_PORT, HTTP_PORT, PEERS_PORT, RESP_PORT},
};
use sojourn_core::lease::{LEASE_MS_MAX, LEASE_MS_MIN};

/// A configuration key.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// Its name in the file, with dots.
    pub name: &'static str,
    /// The form of its value.
    pub form: Form,
    /// Its help text.
    pub help: &'static str,
    /// Its default value, if any.
    pub default: Option<&'static str>,
}

impl Key {
    /// Whether its value is true or false.
    pub fn is_switch(&self) -> bool {
        matches!(self.default, Some("true" | "false"))
    }

    /// Whether its value is never shown.
    pub fn is_secret(&self) -> bool {
        matches!(self.form, Form::Secret(_))
    }
}

/// A key whose value may be any text.
const fn key(name: &'static str, default: Option<&'static str>, help: &'static str) -> Key {
    typed(name, Form::Text, default, help)
}

const fn typed(name: &'static str, form: Form, default: Option<&'static str>, help: &'static str) -> Key {
    Key { name, form, help, default }
}

const COUNT: Form = Form::Number(0, u64::MAX);

/// The shortest interval for comparing replicas and collecting tombstones. Shorter ones would cause too much load.
const INTERVAL_MS_MIN: u64 = 1_000;

/// The minimum length of the secret, so that it cannot be guessed.
const SECRET_LETTERS_MIN: usize = 32;

/// All keys.
pub const KEYS: &[Key] = &[
    typed(
        "members",
        Form::Members,
        Some("na-0=127.0.0.1"),
        "The region's initial nodes, identical on all of them. Each node finds its entry by `node.name` and listens \
         on those ports",
    ),
    typed(
        "join",
        Form::Place(PEERS_PORT),
        None,
        "Address of any member; a node with an empty data directory joins its region",
    ),
    typed(
        "trust_loopback",
        Form::Switch,
        Some("true"),
        "Accept loopback clients without authentication. Disable if a local proxy forwards remote clients",
    ),
    typed(
        "initial_admin_password",
        Form::Secret(12),
        None,
        "Password of the user `admin`, which is created when a cluster is bootstrapped. No effect on an existing cluster",
    ),
    typed(
        "insecure",
        Form::Switch,
        Some("false"),
        "Allow non-loopback listeners without TLS; anyone who reaches them has admin access",
    ),
    key("node.name", None, "This node's name; required if `members` has several entries"),
    typed("node.id", COUNT, None, "This node's numeric id, if the member list has ids"),
    typed(
        "node.addresses",
        Form::Addresses,
        None,
        "Advertised addresses, if not in `members`. Default: the listen addresses",
    ),
    key(
        "node.zone",
        None,
        "Availability zone or rack of this node. Set it on all nodes of a region, so that replicas are spread \
         over zones",
    ),
    key("node.data_dir", Some("data"), "Data directory"),
    typed("node.threads", COUNT, Some("0"), "Worker threads; 0 for one per core. Lower it if nodes share a machine"),
    key("region.name", Some("na"), "Region name"),
    typed(
        "region.id",
        Form::Number(0, 65_535),
        None,
        "Numeric region id. Default: the id in `world.regions`, else 0 for na, 1 for eu, 2 for apac",
    ),
    typed(
        "region.world",
        Form::World,
        None,
        "Cluster (\"world\") id, identical on all nodes: `openssl rand -hex 16`. Required for multiple regions, \
         otherwise generated at bootstrap",
    ),
    typed(
        "region.shards",
        Form::Number(1, 256),
        Some("4"),
        "Number of shards (Raft groups for sessions) at bootstrap. Raise with `sojourn cluster add-shards`",
    ),
    typed(
        "region.spread",
        Form::Number(0, 256),
        Some("0"),
        "Number of shards that initially share the sessions; 0 derives it from the nodes' worker threads. Change \
         with `sojourn cluster spread`",
    ),
    typed(
        "region.replicas",
        Form::Word(&["1", "3", "5"]),
        Some("3"),
        "Replication factor (voters per Raft group); fixed at bootstrap. Use 1 for a single node",
    ),
    typed(
        "region.witness",
        Form::Switch,
        Some("false"),
        "Run as the witness of the two regions in `world.regions`: one node that votes on failovers and holds no sessions",
    ),
    typed("region.coordinates", Form::Coordinates, None, "Latitude and longitude; na, eu and apac have defaults"),
    typed(
        "region.founders",
        Form::Members,
        None,
        "Alternative to `members`, as a list of id:name=peers/resp/grpc/http; does not set listen addresses",
    ),
    typed(
        "world.regions",
        Form::Regions,
        None,
        "All regions, each with some node addresses. Regions other than na, eu and apac need an id: `asia = { id = 3, \
         nodes = [\"10.3.0.1\"] }`",
    ),
    typed(
        "world.secret",
        Form::Secret(SECRET_LETTERS_MIN),
        None,
        "Shared cluster secret, identical on all nodes: `openssl rand -hex 32`. Reloaded on change",
    ),
    typed(
        "world.secret_before",
        Form::Secret(SECRET_LETTERS_MIN),
        None,
        "Previous `world.secret`, for rotation. Session ids signed with it stay valid while any node has this set. \
         Reloaded on change",
    ),
    typed("world.proxy", Form::Place(0), None, "HTTP CONNECT proxy for connections to other regions"),
    typed(
        "world.failover",
        Form::Word(&["automatic", "operator"]),
        None,
        "Failover mode at bootstrap: automatic (lease-based; the default with three or more regions) or operator \
         (manual). Change with `sojourn region policy`",
    ),
    typed(
        "world.lease",
        Form::Duration(LEASE_MS_MIN, LEASE_MS_MAX),
        Some("3s"),
        "Lease duration at bootstrap: how long an isolated region may accept writes under automatic failover. It is \
         raised to at least five round trips. Change with `sojourn region policy`",
    ),
    typed(
        "world.areas",
        Form::Areas,
        None,
        "Data residency areas, applied only if the cluster never had any: `europe = [\"eu-west\", \"eu-north\"]`. \
         Change with `sojourn region areas set`",
    ),
    typed(
        "world.digest_interval",
        Form::Duration(INTERVAL_MS_MIN, u64::MAX),
        Some("1m"),
        "Anti-entropy interval: how often remote replicas are compared with their primary region",
    ),
    typed(
        "world.sweep_interval",
        Form::Duration(INTERVAL_MS_MIN, u64::MAX),
        Some("1m"),
        "Interval of garbage collection for tombstones that all regions have received",
    ),
    typed(
        "tls.certificate",
        Form::File,
        None,
        "Node certificate (PEM) for the name node.sojourn. Enables and requires mutual TLS between nodes; set on all \
         nodes or none. Reloaded on change",
    ),
    typed("tls.key", Form::File, None, "Private key (PEM) for `tls.certificate`"),
    typed("tls.authority", Form::File, None, "Certificate (PEM) of the CA that signs all node certificates"),
    typed(
        "client_tls.certificate",
        Form::File,
        None,
        "Server certificate (PEM) for the host names that clients use. Enables TLS on the same client ports and \
         requires it from other machines. Reloaded on change",
    ),
    typed("client_tls.key", Form::File, None, "Private key (PEM) for `client_tls.certificate`"),
    typed(
        "client_tls.authority",
        Form::File,
        None,
        "CA certificates (PEM) for mutual TLS: TLS clients must present a certificate signed by one of them",
    ),
    typed("client_tls.version", Form::Word(&["1.3", "1.2"]), Some("1.3"), "Minimum TLS version for clients"),
    typed(
        "sealing.keys",
        Form::File,
        None,
        "Key file for encryption at rest (namespace setting `seal`), identical on all nodes. Create with `sojourn \
         keys new`. Reloaded on change",
    ),
    typed(
        "geo.database",
        Form::File,
        None,
        "GeoIP database (MaxMind DB format) that replaces the built-in one. Reloaded on change",
    ),
    typed(
        "geo.countries",
        Form::Countries,
        None,
        "Home region by country; overrides the defaults for the listed countries",
    ),
    key(
        "geo.default",
        Some("na"),
        "Home region when the client's location is unknown; `asked` means the region that received the request",
    ),
    typed("listen.grpc", Form::Listener(GRPC_PORT), Some("127.0.0.1:7400"), "Listen address for gRPC clients"),
    typed("listen.resp", Form::Listener(RESP_PORT), Some("127.0.0.1:7401"), "Listen address for Redis clients"),
    typed(
        "listen.http",
        Form::Listener(HTTP_PORT),
        Some("127.0.0.1:7402"),
        "Listen address for health probes, metrics and the admin API",
    ),
    typed("listen.peers", Form::Listener(PEERS_PORT), Some("127.0.0.1:7403"), "Listen address for other nodes"),
    typed(
        "resp.cluster",
        Form::Switch,
        Some("false"),
        "Redirect Redis clients to shard leaders with -MOVED instead of forwarding their requests",
    ),
    typed(
        "resp.proxy",
        Form::Switch,
        Some("false"),
        "Expect a PROXY protocol v2 header from a load balancer on Redis connections, and accept one on HTTP connections",
    ),
    typed(
        "resp.primaries",
        Form::Names,
        Some("mymaster"),
        "Primary names that Redis Sentinel clients look up; listed by `SENTINEL MASTERS`",
    ),
    typed("limits.log_bytes_max", Form::Size, Some("4GiB"), "Maximum size of the write-ahead log"),
    typed(
        "limits.memory_bytes_max",
        Form::Size,
        None,
        "Memory limit for session fields; the rest stay on disk. Default: half of `limits.total_memory_bytes_max`",
    ),
    typed(
        "limits.total_memory_bytes_max",
        Form::Size,
        None,
        "Memory for the whole process; at 80% of it, new sessions are refused. Default: the machine's memory or the \
         service's memory limit",
    ),
    typed(
        "limits.address_connections_max",
        COUNT,
        None,
        "Maximum connections per client address on each client port; 0 for no limit. Default: half of the port's \
         limit",
    ),
    typed("log.format", Form::Word(&["text", "json"]), Some("text"), "Log format"),
    typed(
        "log.level",
        Form::Levels,
        Some("info"),
        "Log level, optionally per module, such as info,sojourn_consensus::raft=debug",
    ),
    typed(
        "log.slow_after",
        Form::Duration(0, u64::MAX),
        Some("50ms"),
        "Latency threshold for the slow request log (`sojourn slow`); 0 disables it",
    ),
    key(
        "tracing.otlp",
        None,
        "OTLP/HTTP endpoint for request traces, such as http://127.0.0.1:4318. Unset disables tracing",
    ),
    key("tracing.share", Some("1%"), "Trace sampling rate, in addition to requests that callers mark as sampled"),
];

/// The environment variable of a key: `SOJOURN_LISTEN_RESP` for `listen.resp`.
pub fn environment_name(key: &str) -> String {
    format!("SOJOURN_{}", key.replace('.', "_").to_uppercase())
}

/// The flag of a key, without its dashes: `listen-resp` for `listen.resp`.
pub fn flag_name(key: &str) -> String {
    key.replace(['.', '_'], "-")
}

/// The key of this name.
pub(super) fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

/// Whether keys begin with this name and a dot.
pub(super) fn is_section(name: &str) -> bool {
    KEYS.iter().any(|key| key.name.split_once('.').is_some_and(|(section, _)| section == name))
}

/// How similar a known key must be to be suggested, from 0 to 1.
const SUGGESTION_LIKENESS_MIN: f64 = 0.7;

/// What may have been meant by a key that does not exist.
pub(super) fn instead_of(name: &str) -> Option<String> {
    if is_section(name) {
        let keys = KEYS.iter().filter(|key| key.name.split_once('.').is_some_and(|(section, _)| section == name));
        let keys: Vec<String> = keys.map(|key| format!("`{}`", key.name)).collect();
        return Some(format!("it is a section with {}", keys.join(", ")));
    }
    let last = |name: &str| name.rsplit('.').next().map(str::to_owned);
    if let Some(plain) = last(name).filter(|last| last != name).and_then(|last| find(&last)) {
        return Some(format!("`{}` has no section; write it above the first [section]", plain.name));
    }
    // Whoever forgets the section, or takes another one, is nearer than whoever misspells.
    let likeness = |known: &str| strsim::jaro_winkler(known, name) + if last(known) == last(name) { 1.0 } else { 0.0 };
    let nearest = KEYS.iter().map(|known| (likeness(known.name), known.name));
    let nearest = nearest.filter(|(likeness, _)| *likeness >= SUGGESTION_LIKENESS_MIN);
    nearest.max_by(|left, right| left.0.total_cmp(&right.0)).map(|(_, name)| format!("did you mean `{name}`?"))
}
