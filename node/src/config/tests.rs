//! Precedence of the sources, and errors for invalid values.

use super::*;

const FOUNDERS: &str = "1:na-0=127.0.0.1:7403/127.0.0.1:7401/127.0.0.1:7400/127.0.0.1:7402";

pub(super) fn texts(pairs: &[(&str, &str)]) -> Texts {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn flags_win_over_the_environment_over_the_file_over_defaults() {
    let file = texts(&[("region.founders", FOUNDERS), ("listen.resp", "127.0.0.1:1"), ("region.shards", "8")]);
    let environment =
        [("SOJOURN_LISTEN_RESP".to_owned(), "127.0.0.1:2".to_owned()), ("HOME".to_owned(), "/".to_owned())];
    let environment = read_environment(environment.into_iter());
    let flags = texts(&[("listen.resp", "127.0.0.1:3")]);
    let config = NodeConfig::from_texts(&[&flags, &environment, &file]).expect("a good configuration");
    assert_eq!(
        (config.listen.resp.port(), config.shard_count, config.name_of(Some(config.founder_id())).as_str()),
        (3, 8, "na-0")
    );
    let config = NodeConfig::from_texts(&[&environment, &file]).expect("a good configuration");
    assert_eq!((config.listen.resp.port(), config.listen.http.port()), (2, 7402));
}

#[test]
fn slots_are_spread_over_as_many_shards_as_there_are_threads() {
    let spread = |pairs: &[(&str, &str)]| NodeConfig::from_texts(&[&texts(pairs)]).map(|config| config.spread);
    for (threads, wanted) in [("1", 1), ("3", 3), ("64", 4)] {
        assert_eq!(spread(&[("node.threads", threads)]), Ok(wanted));
    }
    assert_eq!(spread(&[("node.threads", "1"), ("region.spread", "4")]), Ok(4));
    let six = (1..=6).map(|id| format!("{id}:n{id}=127.0.0.1:{id}/127.0.0.1:1{id}/127.0.0.1:2{id}/127.0.0.1:3{id}"));
    let six = six.collect::<Vec<_>>().join(",");
    assert_eq!(spread(&[("node.threads", "1"), ("region.founders", &six)]), Ok(2), "three replicas each");
    let refused = spread(&[("region.spread", "5")]).expect_err("more than there are").to_string();
    assert!(refused.contains("region.spread") && refused.contains("use 1 to 4"), "{refused}");
}

#[test]
fn a_node_is_a_primary_under_all_names_that_are_given() {
    let names = |pairs: &[(&str, &str)]| NodeConfig::from_texts(&[&texts(pairs)]).map(|config| config.resp_primaries);
    assert_eq!(names(&[]), Ok(vec!["mymaster".to_owned()]));
    assert_eq!(names(&[("resp.primaries", "cache, sessions,")]), Ok(vec!["cache".to_owned(), "sessions".to_owned()]));
}

#[test]
fn a_first_file_is_short_and_the_same_on_all_nodes() {
    let members = ("members", "na-1=10.0.0.1,na-2=10.0.0.2,na-3=h:7503");
    let of =
        |pairs: &[(&str, &str)]| NodeConfig::from_texts(&[&texts(&[&[members, ("insecure", "yes")], pairs].concat())]);
    for (name, number, peers, listens) in [
        ("na-1", 1, "10.0.0.1:7403", "0.0.0.0:7403"),
        ("na-2", 2, "10.0.0.2:7403", "0.0.0.0:7403"),
        ("na-3", 3, "h:7503", "0.0.0.0:7503"),
    ] {
        let config = of(&[("node.name", name)]).expect(name);
        let (id, addresses) = (config.founder_id(), config.addresses_of(Some(NodeId(9))));
        assert_eq!((id.0, addresses.peers.as_str()), (number, peers), "whatever number the region gave it");
        assert_eq!((config.listen.peers.to_string().as_str(), config.listen.resp.port()), (listens, 7401));
        assert_eq!((config.founders.len(), config.id), (3, None));
    }
    let narrowed =
        of(&[("node.name", "na-1"), ("listen.http", "127.0.0.1"), ("listen.resp", "6379")]).expect("a configuration");
    let listens = [narrowed.listen.http, narrowed.listen.resp].map(|address| address.to_string());
    assert_eq!(listens, ["127.0.0.1:7402", "0.0.0.0:6379"]);
    let later = of(&[("node.name", "na-2"), ("join", "10.0.0.1")]).expect("a configuration");
    assert_eq!((later.join.as_deref(), later.founders.len()), (Some("10.0.0.1:7403"), 0));
    assert_eq!(later.addresses_of(None).peers, "10.0.0.2:7403");
    let wrong: [(&[(&str, &str)], &str); 2] = [
        (&[], "set it to this node's entry in the member list"),
        (&[("node.name", "na-4")], "add this node, or set `join`"),
    ];
    for (pairs, mend) in wrong {
        let error = of(pairs).expect_err(mend).to_string();
        assert!(error.contains("node.name") && error.contains(mend) && error.contains("na-1, na-2, na-3"), "{error}");
    }
}

#[test]
fn what_the_first_release_took_means_the_same() {
    let two = "1:a=10.0.0.1:1/10.0.0.1:2/10.0.0.1:3/10.0.0.1:4,2:b=10.0.0.2:1/10.0.0.2:2/10.0.0.2:3/10.0.0.2:4";
    let config =
        NodeConfig::from_texts(&[&texts(&[("region.founders", two), ("node.id", "2")])]).expect("a configuration");
    assert_eq!(
        (config.name_of(config.id), config.addresses_of(config.id).grpc),
        ("b".to_owned(), "10.0.0.2:3".to_owned())
    );
    assert!(config.listen.peers.ip().is_loopback(), "unless it is said");
    assert_eq!(config.founders.iter().map(|founder| founder.id.0).collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn all_that_is_wrong_is_told_at_once_and_where() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("node.toml");
    let told = |text: &str, flags: &[(&str, &str)]| {
        std::fs::write(&path, text).expect("written");
        Given::read(texts(flags), Some(&path)).and_then(|given| given.node()).expect_err(text).to_string()
    };
    let values =
        "listen.respp = \"127.0.0.1:1\"\nregion.shards = 300\nworld.secret = \"hidden\"\nlog.format = \"xml\"\n";
    let error = told(values, &[("node.threads", "many")]);
    for part in [
        "has 5 errors",
        "node.toml:1: unknown key `listen.respp`; did you mean `listen.resp`?",
        "node.toml:2: `region.shards` is \"300\"; use a whole number from 1 to 256",
        "node.toml:3: `world.secret` is \"6 characters\"; use a string of at least 32 characters",
        "node.toml:4: `log.format` is \"xml\"; use text or json",
        "--node-threads: `node.threads` is \"many\"; use a whole number",
    ] {
        assert!(error.contains(part), "{part}: {error}");
    }
    let together = "members = { na-1 = \"10.0.0.1\" }\ntls.key = \"x\"\nworld.regions = { na = \"10.0.0.1\", eu = \"10.1.0.1\" }\n";
    let error = told(together, &[]);
    for part in [
        "`region.world` is missing",
        "`world.secret` is missing",
        "`tls.certificate` is missing",
        "`client_tls.certificate`",
    ] {
        assert!(error.contains(part), "{part}: {error}");
    }
    assert!(told("insecure = maybe", &[]).contains("node.toml:1: "));
}

#[test]
fn bad_values_name_the_key_and_the_mend() {
    for (key, value, mend) in [
        ("region.shards", "many", "use a whole number"),
        ("region.replicas", "2", "use 1 or 3 or 5"),
        ("listen.http", "http", "an address, a port or both"),
        ("node.id", "9", "an id from the member list"),
        ("region.founders", "1", "write its name and its address"),
        ("listen.peers", "0.0.0.0:7403", "reachable from other machines without TLS"),
        ("listen.http", "127.0.0.1:7401", "`listen.resp` already uses that port"),
        ("limits.log_bytes_max", "100MiB", "use at least 128MiB"),
        ("log.level", "info,raft=inof", "use error, warn, info"),
        ("region.coordinates", "Frankfurt", "use degrees north and east"),
        ("geo.countries", "USA=na", "use a two-letter"),
        ("geo.countries", "US", "is not a valid routing table entry"),
    ] {
        let given = texts(&[(key, value)]);
        let base = texts(&[("region.founders", FOUNDERS)]);
        let error = NodeConfig::from_texts(&[&given, &base]).expect_err(key).to_string();
        assert!(error.contains(key) && error.contains(mend), "{key} = {value}: {error}");
    }
}
