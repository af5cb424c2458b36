//! What is configured, as a file that can be used again and as JSON, with where each value is from.

use super::{Given, KEYS, Key, NodeConfig, Texts, environment_name, source::Source};
use serde_json::json;
use sojourn_core::{control::FailoverMode, region::Addresses};

/// What is shown in the place of a secret.
const HIDDEN: &str = "(given, not shown)";

/// Lists the given values as a file. With `derived`, all keys are listed, with help texts: those that are not given as comments, with
/// the values from there or the defaults.
pub fn describe(given: &Given, derived: Option<&Texts>) -> String {
    let (mut out, mut within) = (String::new(), "");
    for key in by_section() {
        let place = given.place(key.name);
        if place.is_none() && derived.is_none() {
            continue;
        }
        let (section, name) = key.name.split_once('.').unwrap_or(("", key.name));
        if !out.is_empty() && (section != within || derived.is_some()) {
            out.push('\n');
        }
        if section != within {
            within = section;
            out.push_str(&format!("[{section}]\n"));
        }
        if derived.is_some() {
            out.push_str(&format!("# {} ({})\n", key.help, environment_name(key.name)));
        }
        let value = text(given, derived, key).map(|text| key.form.value(&text).to_string()).unwrap_or_default();
        match place {
            Some(place) if key.is_secret() => out.push_str(&format!("# {name} = {HIDDEN:?} # {place}\n")),
            Some(place) => out.push_str(&format!("{name} = {value} # {place}\n")),
            None => out.push_str(&format!("# {name} = {}\n", value.replace('\n', "\n# "))),
        }
    }
    out
}

/// The same for programs: by key, a value and where it is from.
pub fn describe_as_json(given: &Given, derived: Option<&Texts>) -> serde_json::Value {
    let entry = |key: &Key| {
        let place = given.place(key.name);
        let is_hidden = place.is_some() && key.is_secret();
        let from = place.or_else(|| derived.map(|_| "default".to_owned()))?;
        let value = text(given, derived, key).filter(|_| !is_hidden).map(|text| key.form.value(&text));
        Some((key.name.to_owned(), json!({"value": value, "from": from})))
    };
    serde_json::Value::Object(KEYS.iter().filter_map(entry).collect())
}

/// The keys whose values differ.
pub fn changed_keys(before: &Given, now: &Given) -> impl Iterator<Item = &'static str> {
    KEYS.iter().filter(|key| text(before, None, key) != text(now, None, key)).map(|key| key.name)
}

/// All keys, those of a section together. Those without one come first: in a file they would belong to the section before them.
fn by_section() -> Vec<&'static Key> {
    let section = |key: &Key| key.name.split_once('.').map(|(section, _)| section.to_owned());
    let mut keys: Vec<&Key> = KEYS.iter().collect();
    keys.sort_by_cached_key(|key| {
        let own = section(key);
        (own.is_some(), KEYS.iter().position(|other| section(other) == own))
    });
    keys
}

fn text(given: &Given, derived: Option<&Texts>, key: &Key) -> Option<String> {
    let derived = || derived.and_then(|derived| derived.get(key.name)).cloned();
    let said = Source(&given.sources()).given(key.name).cloned();
    said.or_else(derived).or_else(|| key.default.map(str::to_owned))
}

impl NodeConfig {
    /// The values that hold where none are given and no default is fixed: they follow from others, or from the machine.
    pub fn derived(&self) -> Texts {
        let node = self.join.is_none().then(|| self.founder_id());
        let Addresses { peers, resp, grpc, http } = self.addresses_of(node);
        let failover = match self.other_regions.failover {
            FailoverMode::Automatic => "automatic",
            FailoverMode::Operator => "operator",
        };
        let listen = &self.listen;
        let texts = [
            ("node.name", self.name_of(node)),
            ("node.addresses", format!("{peers}/{resp}/{grpc}/{http}")),
            ("region.id", self.region.0.0.to_string()),
            ("region.spread", self.spread.to_string()),
            ("world.failover", failover.to_owned()),
            ("listen.grpc", listen.grpc.to_string()),
            ("listen.resp", listen.resp.to_string()),
            ("listen.http", listen.http.to_string()),
            ("listen.peers", listen.peers.to_string()),
            ("limits.memory_bytes_max", self.fields_memory_bytes().to_string()),
            ("limits.total_memory_bytes_max", self.total_memory_bytes().to_string()),
        ];
        texts.into_iter().map(|(key, text)| (key.to_owned(), text)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{ConfigFile, tests::texts};

    #[test]
    fn what_is_described_is_a_file_that_says_the_same() {
        let pairs = [
            ("insecure", "true"),
            ("members", "na-1=10.0.0.1,na-2=10.0.0.2"),
            ("node.name", "na-1"),
            ("region.shards", "8"),
            ("resp.primaries", "cache,sessions"),
            ("client_tls.version", "1.2"),
            ("listen.http", "127.0.0.1:9"),
            ("world.lease", "20s"),
        ];
        let given = Given::from(texts(&pairs));
        let derived = given.node().expect("a good configuration").derived();
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("node.toml");
        for derived in [None, Some(&derived)] {
            let text = describe(&given, derived);
            for line in [
                "insecure = true # --insecure",
                "members = { na-1 = \"10.0.0.1\", na-2 = \"10.0.0.2\" } # --members",
                "shards = 8 # --region-shards",
                "primaries = [\"cache\", \"sessions\"] # --resp-primaries",
            ] {
                assert!(text.lines().any(|one| one == line), "{line}: {text}");
            }
            assert_eq!(text.contains("# resp = \"0.0.0.0:7401\"\n"), derived.is_some(), "{text}");
            std::fs::write(&path, text).expect("written");
            assert_eq!(&ConfigFile::read(&path).expect("TOML").texts, given.sources()[0]);
        }
    }

    #[test]
    fn secrets_are_not_shown() {
        let [secret, before] = ["0123456789abcdef0123456789abcdef", "0123456789abcdef0123456789abcdee"];
        let given = Given::from(texts(&[("world.secret", secret), ("world.secret_before", before)]));
        let json = describe_as_json(&given, Some(&Texts::new()));
        assert_eq!(json["world.secret"], json!({"value": null, "from": "--world-secret"}));
        assert_eq!(json["region.shards"], json!({"value": 4, "from": "default"}));
        for text in [describe(&given, None), describe(&given, Some(&Texts::new())), json.to_string()] {
            assert!(!text.contains("0123456789abcdef"), "{text}");
        }
        assert!(describe(&given, None).contains("(given, not shown)"));
    }
}
