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
        "the nodes that found the region, the same on all of them; each finds itself there by its `node.name`, and listens where the others \
         look for it",
    ),
    typed(
        "join",
        Form::Place(PEERS_PORT),
        None,
        "the address of any member, to join its region with an empty data directory",
    ),
    typed(
        "trust_loopback",
        Form::Switch,
        Some("true"),
        "let clients on this machine in without a login; say false if a proxy on it lets others through",
    ),
    typed(
        "insecure",
        Form::Switch,
        Some("false"),
        "listen beyond the loopback without TLS, and let everybody who gets there administer",
    ),
    key("node.name", None, "this node's name; needed if `members` has several"),
    typed("node.id", COUNT, None, "its number, if the list of members has numbers"),
    typed(
        "node.addresses",
        Form::Addresses,
        None,
        "where others reach it, if `members` does not say so; otherwise where it listens",
    ),
    key("node.data_dir", Some("data"), "where it keeps its data"),
    typed("node.threads", COUNT, Some("0"), "threads that serve, 0 for one a core; less where nodes share a machine"),
    key("region.name", Some("na"), "the region's name"),
    typed(
        "region.id",
        Form::Number(0, 65_535),
        None,
        "its number in the world; that in `world.regions` otherwise, where na is 0, eu 1 and apac 2 unless it says so",
    ),
    typed(
        "region.world",
        Form::World,
        None,
        "the world's number, the same everywhere, which several regions need: `openssl rand -hex 16` draws one; drawn at the \
         founding otherwise",
    ),
    typed(
        "region.shards",
        Form::Number(1, 256),
        Some("4"),
        "how many Raft groups there are for sessions, fixed when the region is founded",
    ),
    typed(
        "region.spread",
        Form::Number(0, 256),
        Some("0"),
        "how many of them share the sessions at first, 0 for as many as nodes have threads; `sojourn cluster spread` changes it",
    ),
    typed(
        "region.replicas",
        Form::Word(&["1", "3", "5"]),
        Some("3"),
        "how many nodes vote in each Raft group, fixed likewise; 1 is for a single node",
    ),
    typed("region.coordinates", Form::Coordinates, None, "where it is; for na, eu and apac there is a default"),
    typed(
        "region.founders",
        Form::Members,
        None,
        "`members` in another form, a list of number:name=peers/resp/grpc/http; it does not say where to listen",
    ),
    typed(
        "world.regions",
        Form::Regions,
        None,
        "all regions, with addresses of some nodes of each; those that are not na, eu or apac need a number: \
         `asia = { id = 3, nodes = [\"10.3.0.1\"] }`",
    ),
    typed(
        "world.secret",
        Form::Secret(SECRET_LETTERS_MIN),
        None,
        "what all nodes of a world know and nobody else, the same everywhere: `openssl rand -hex 32` draws one; \
         read anew when the file changes",
    ),
    typed(
        "world.secret_before",
        Form::Secret(SECRET_LETTERS_MIN),
        None,
        "the former `world.secret`, if that was changed: as long as any node says it, session ids that it has signed are accepted as well; \
         read anew likewise",
    ),
    typed(
        "world.proxy",
        Form::Place(0),
        None,
        "where a proxy listens that opens the connections to other regions (HTTP CONNECT); none otherwise",
    ),
    typed(
        "world.failover",
        Form::Word(&["automatic", "operator"]),
        None,
        "who decides that a region is lost, when the world is founded: by leases, which is the default with three regions or more, \
         or a person; `sojourn region policy` changes it later",
    ),
    typed(
        "world.lease",
        Form::Duration(LEASE_MS_MIN, LEASE_MS_MAX),
        Some("10s"),
        "how long a region may write without hearing of the others, where leases decide, at least five round trips; likewise",
    ),
    typed(
        "world.areas",
        Form::Areas,
        None,
        "the area of every region, if the world never had areas: `europe = [\"eu-west\", \"eu-north\"]`; `sojourn region areas set` \
         changes them later",
    ),
    typed(
        "world.digest_interval",
        Form::Duration(INTERVAL_MS_MIN, u64::MAX),
        Some("1m"),
        "how often copies of other regions' sessions are compared with what those have",
    ),
    typed(
        "world.sweep_interval",
        Form::Duration(INTERVAL_MS_MIN, u64::MAX),
        Some("1m"),
        "how often it is found out which ended sessions all regions know of, so that they may be forgotten",
    ),
    typed(
        "tls.certificate",
        Form::File,
        None,
        "this node's certificate in PEM, for the name node.sojourn: with it nodes speak TLS with each other and take nobody \
         without; said on all nodes of a world, or on none; read anew when it changes",
    ),
    typed("tls.key", Form::File, None, "its private key in PEM"),
    typed(
        "tls.authority",
        Form::File,
        None,
        "the certificate of the authority that certifies all nodes of the world, in PEM",
    ),
    typed(
        "client_tls.certificate",
        Form::File,
        None,
        "the certificate in PEM that clients see, for the names by which they reach the node: with it they can speak TLS on the same \
         ports, and from other machines have to; read anew when it changes",
    ),
    typed("client_tls.key", Form::File, None, "its private key in PEM"),
    typed(
        "client_tls.authority",
        Form::File,
        None,
        "with it, clients that speak TLS need a certificate, too: of one of the authorities in this file, in PEM",
    ),
    typed(
        "client_tls.version",
        Form::Word(&["1.3", "1.2"]),
        Some("1.3"),
        "the earliest version of TLS that clients may speak",
    ),
    typed(
        "sealing.keys",
        Form::File,
        None,
        "a file with the keys that encrypt sessions of namespaces with `seal`, the same on all nodes of the world: `sojourn keys new` makes \
         it; read anew when it changes",
    ),
    typed(
        "geo.database",
        Form::File,
        None,
        "a MaxMind DB file that says where addresses are, read anew when it changes; built in otherwise",
    ),
    typed("geo.countries", Form::Countries, None, "regions of countries, in place of the default for these countries"),
    key(
        "geo.default",
        Some("na"),
        "the region of sessions of which nothing is known, or `asked` for the one that was asked",
    ),
    typed("listen.grpc", Form::Listener(GRPC_PORT), Some("127.0.0.1:7400"), "where gRPC clients connect"),
    typed("listen.resp", Form::Listener(RESP_PORT), Some("127.0.0.1:7401"), "where Redis clients connect"),
    typed(
        "listen.http",
        Form::Listener(HTTP_PORT),
        Some("127.0.0.1:7402"),
        "where probes, metrics and administration are",
    ),
    typed("listen.peers", Form::Listener(PEERS_PORT), Some("127.0.0.1:7403"), "where other nodes connect"),
    typed(
        "resp.cluster",
        Form::Switch,
        Some("false"),
        "send Redis clients to leaders with -MOVED instead of forwarding",
    ),
    typed(
        "resp.proxy",
        Form::Switch,
        Some("false"),
        "Redis clients come through a load balancer that sends a PROXY header of version 2",
    ),
    typed(
        "resp.primaries",
        Form::Names,
        Some("mymaster"),
        "names of the primary that clients of Redis Sentinel look for; `SENTINEL MASTERS` lists them",
    ),
    typed("limits.log_bytes_max", Form::Size, Some("4GiB"), "the most bytes that the log may take"),
    typed(
        "limits.memory_bytes_max",
        Form::Size,
        None,
        "the most that the fields of sessions may take in memory, the others being on disk; half of the machine's otherwise, or of the \
         service's limit",
    ),
    typed(
        "limits.address_connections_max",
        COUNT,
        None,
        "the most connections from one address to each port for clients, 0 for no limit; half of what the port takes otherwise",
    ),
    typed("log.format", Form::Word(&["text", "json"]), Some("text"), "how log lines look"),
    typed("log.level", Form::Levels, Some("info"), "what is logged, such as info,sojourn_consensus::raft=debug"),
    typed(
        "log.slow_after",
        Form::Duration(0, u64::MAX),
        Some("50ms"),
        "how long a request takes that `sojourn slow` shows, with what it has waited for; 0 for none",
    ),
    key(
        "tracing.otlp",
        None,
        "where traces of requests go, by OTLP over HTTP, such as http://127.0.0.1:4318; there are none otherwise",
    ),
    key("tracing.share", Some("1%"), "the share of requests that are traced, besides those whose callers say so"),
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
