//! What operators configure nodes with: files and environment variables.

use super::{Corpus, Target};
use sojourn_node::config::{ConfigFile, Given, KEYS, NodeConfig, Texts, describe, environment_name, read_environment};
use std::str;

pub const TARGETS: &[Target] = &[
    Target::new("config", "configuration files", files, read_config),
    Target::new("environment", "environment variables, each in a line", environments, read_variables),
];

const WORDS: &[&str] = &[
    "true",
    "false",
    "[region]\n",
    "[node]\n",
    "\"\"\"",
    "'",
    "{",
    "}",
    "127.0.0.1:7400",
    "0.0.0.0:1",
    "1:na=",
    "/",
    ",",
    "=",
    "#",
    "\n",
    "1s",
    "asked",
    "operator",
    "50.11,8.68",
    "US=na",
];

/// A world of two regions, as environment variables say it.
const WORLD: &str = "SOJOURN_REGION_WORLD=5eed
SOJOURN_REGION_COORDINATES=50.11,8.68
SOJOURN_REGION_FOUNDERS=1:na-1=10.0.0.1:1/10.0.0.1:2/10.0.0.1:3/10.0.0.1:4,2:na-2=h:1/h:2/h:3/h:4
SOJOURN_WORLD_REGIONS=1:eu=10.1.0.1:7403/10.1.0.2:7403
SOJOURN_WORLD_SECRET=a secret of at least thirty-two letters
SOJOURN_GEO_COUNTRIES=US=na,GB=eu";

/// The same in a file.
const FILE: &str = "region = { world = \"5eed\", coordinates = '50.11,8.68', shards = 8 }
listen.http = '[::1]:80'
[world]
regions = [\"1:eu=10.1.0.1:7403/10.1.0.2:7403\"]
secret = \"\"\"a secret of at least thirty-two letters\"\"\"
secret_before = \"another secret of thirty-two letters\"
";

/// The nodes and regions of a world as tables.
const TABLES: &str = "node = \"na-1\"
insecure = true
[members]
na-1 = \"10.0.0.1\"
na-2 = { host = \"fd00::2\", peers = 7503 }
[world]
secret = \"a secret of at least thirty-two letters\"
regions = { na = \"10.0.0.1\", eu = [\"10.1.0.1\", \"h\"], asia = { id = 3, nodes = [\"h:1\"] } }
[region]
world = 0x5eed
";

/// The keys that have a value by default.
fn defaults() -> Texts {
    KEYS.iter().filter_map(|key| Some((key.name.to_owned(), key.default?.to_owned()))).collect()
}

fn files() -> Corpus {
    let all = describe(&defaults().into(), None);
    Corpus::of_texts(&[&all, FILE, TABLES, "insecure = true\n[listen]\nresp = \"0.0.0.0:7401\"\n"], WORDS)
}

fn read_config(input: &[u8]) -> bool {
    let read = |bytes: &[u8]| ConfigFile::parse("node.toml", bytes).map(|file| file.texts);
    let Ok(texts) = read(input) else { return false };
    let described = describe(&Given::from(texts.clone()), Some(&Texts::new()));
    assert!(
        read(described.as_bytes()).is_ok_and(|again| again == without_secrets(&texts)),
        "a configuration is not read as it is described"
    );
    NodeConfig::from_texts(&[&texts]).is_ok()
}

/// Secrets are not shown.
fn without_secrets(texts: &Texts) -> Texts {
    let is_secret = |name: &str| KEYS.iter().any(|key| key.name == name && key.is_secret());
    texts.iter().filter(|(key, _)| !is_secret(key)).map(|(key, value)| (key.clone(), value.clone())).collect()
}

fn environments() -> Corpus {
    let lines = defaults().into_iter().map(|(key, value)| format!("{}={value}\n", environment_name(&key)));
    let lines: Vec<String> = lines.collect();
    let inputs = lines.chunks(4).map(|some| some.concat()).chain([WORLD.to_owned()]);
    Corpus { inputs: inputs.map(String::into_bytes).collect(), words: WORDS }
}

fn read_variables(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let variables = text.lines().filter_map(|line| line.split_once('='));
    let texts = read_environment(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    !texts.is_empty() && NodeConfig::from_texts(&[&texts]).is_ok()
}
