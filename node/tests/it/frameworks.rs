//! `namespace check` sets up each of the ten frameworks, from what a stock application has stored after a login.

use redis::{Connection, Value, cmd};
use sojourn_cluster::backend::formats::frameworks::FRAMEWORKS;
use sojourn_test_kit::{cluster::Cluster, until};
use std::collections::BTreeMap;

/// Lines of a framework, a key, a field and a value in hexadecimal: what was stored after user 7 had logged in. `-` is empty.
const RECORDED: &str = include_str!("../../cluster/src/backend/formats/applications.txt");

/// A cached row, which names the user as several frameworks' sessions do.
const CACHED: [&str; 3] = ["order:1", "-", r#"{"user_id":7,"userId":7}"#];

struct Application {
    name: &'static str,
    redis: Connection,
    /// By key, the field and the value.
    stored: BTreeMap<&'static str, (&'static str, Vec<u8>)>,
}

impl Application {
    /// Creates its namespace, and sets that up as the check suggests.
    fn set_up(cluster: &Cluster, name: &'static str, database: usize) -> Self {
        cluster.done(&["namespace", "create", name, "--db", &database.to_string()]);
        let client = redis::Client::open(format!("redis://{}/{database}", cluster.at(1))).expect("an address");
        let lines = RECORDED.lines().filter_map(|line| match *Vec::from_iter(line.split(' ')) {
            [framework, key, field, value] if framework == name => {
                Some((key, (field, hex::decode(value.trim_start_matches('-')).expect("hexadecimal"))))
            }
            _ => None,
        });
        let stored = lines.chain([(CACHED[0], (CACHED[1], CACHED[2].into()))]).collect();
        let mut application = Self { name, redis: client.get_connection().expect("connected"), stored };
        Vec::from_iter(application.stored.keys().copied()).into_iter().for_each(|key| application.save(key, key));

        let checked = cluster.run(&["namespace", "check", name]);
        checked.prints(0, &[&format!("Framework: {name}")]);
        let command = checked.out.lines().find_map(|line| line.strip_prefix("    sojourn ")).expect("a command");
        cluster.done(&Vec::from_iter(command.replace('\'', "").split(' ')));
        application
    }

    /// Writes what `recorded` had under `key`.
    fn save(&mut self, key: &str, recorded: &str) {
        let reply: Value = match &self.stored[recorded] {
            ("-", value) => cmd("SET").arg(key).arg(value).arg("EX").arg(3_600).query(&mut self.redis),
            (field, value) => cmd("HSET").arg(key).arg(field).arg(value).query(&mut self.redis),
        }
        .expect("saved");
        assert_ne!(reply, Value::Nil, "{}: the save was dropped", self.name);
    }

    fn count(&mut self, words: &[&str]) -> usize {
        cmd(words[0]).arg(&words[1..]).query(&mut self.redis).unwrap_or_else(|error| panic!("{}: {error}", self.name))
    }

    /// The keys of the user's sessions; none while the namespace cannot tell.
    fn sessions(&mut self) -> Vec<String> {
        let listed =
            cmd("SOJOURN.SESSIONS").arg(7).arg("WITHKEYS").query::<Vec<BTreeMap<String, Value>>>(&mut self.redis);
        listed.unwrap_or_default().iter().map(|it| redis::from_redis_value(it["key"].clone()).expect("a key")).collect()
    }
}

#[test]
#[ignore = "sets up ten namespaces: run by .ci/full"]
fn the_suggested_setup_lists_and_ends_sessions_and_spares_the_cache() {
    let cluster = &crate::spec("na", 1).serve();
    let numbered = (1..).zip(FRAMEWORKS.iter());
    let applications = Vec::from_iter(numbered.map(|(database, it)| Application::set_up(cluster, it.name, database)));
    assert_eq!(applications.len(), 10);
    for mut application in applications {
        let name = application.name;
        until(name, || !application.sessions().is_empty());
        until("it is indexed", || cmd("SOJOURN.REVOKE").arg(8).exec(&mut application.redis).is_ok());
        let [own] = &application.sessions()[..] else { panic!("{name}: more than the login is listed") };
        let id_of = |device: &str| format!("{}{device}", &own[..own.len() - device.len()]);

        application.save(&id_of("aaaa"), own);
        assert_eq!(application.sessions().len(), 2, "{name}");
        assert_eq!(application.count(&["SOJOURN.LOGOUT", "7", "EXCEPT", own]), 1, "{name}");
        assert_eq!(application.sessions(), [own.as_str()], "{name}");
        assert_eq!(application.count(&["SOJOURN.REVOKE", "7"]), 1, "{name}");
        assert_eq!(application.count(&["EXISTS", own, &id_of("aaaa")]), 0, "{name}");
        assert_eq!(application.count(&["DBSIZE"]), application.stored.len() - 1, "{name}: the other keys");

        application.save(&id_of("bbbb"), own);
        assert_eq!(application.sessions(), [id_of("bbbb")], "{name}: the next login");
    }
}
