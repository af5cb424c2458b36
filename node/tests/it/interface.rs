//! What was offered stays. `tests/released/interface.txt` lists what people and their programs use: commands, flags, keys, routes,
//! messages, figures. This build must have all of it, and what it adds is recorded there.

use crate::wire::{self, bulk, parts, shown};
use serde_json::{Value, json};
use sojourn_node::{cli, config::KEYS};
use sojourn_proto::sessions::{CLIENT_ADDRESS_METADATA, NAMESPACE_METADATA, PASSWORD_METADATA};
use sojourn_test_kit::{PATIENCE, Request, cluster::Cluster, until, until_found};
use std::{
    collections::BTreeSet,
    env, fs,
    iter::once,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// The directory of the package `sojourn-node`.
const HERE: &str = env!("CARGO_MANIFEST_DIR");

/// Prefixes of the routes whose answers have names that depend on the moment. Only the outermost ones are recorded.
const MONITORING_ROUTES: [&str; 6] = ["/v1/audit", "/v1/live", "/v1/login", "/v1/logout", "/v1/slow", "/v1/stats"];

/// The namespace that stands for `{name}` in a path.
const NAMESPACE: &str = "moving";

/// How often nodes are asked for what they have told before.
const TRIES: usize = 60;

type Lines = BTreeSet<String>;

#[tokio::test]
async fn what_was_offered_stays() {
    let file = Path::new(HERE).join("tests/released/interface.txt");
    let recorded: Lines = fs::read_to_string(&file).expect("the record").lines().map(str::to_owned).collect();
    let offered = offered(&recorded).await;
    let listed = |lines: Lines| lines.into_iter().collect::<Vec<_>>().join("\n");
    let (gone, new) = (listed(&recorded - &offered), listed(&offered - &recorded));
    if env::var_os("RECORD").is_some() {
        fs::write(&file, listed(&recorded | &offered) + "\n").expect("written");
    } else {
        assert!(
            new.is_empty(),
            "not recorded yet:\n{new}\n\nto record it: RECORD=1 cargo test --workspace --test it interface"
        );
    }
    assert!(
        gone.is_empty(),
        "people may use what is gone:\n{gone}\n\nKeep an alias and say deprecated once. Only what never was released may go: delete \
         its lines from {}.",
        file.display()
    );
}

/// What this build offers. Nodes that look for a leader tell less, so they are asked again for what was `recorded`.
async fn offered(recorded: &Lines) -> Lines {
    let mut lines = Lines::new();
    commands("cli", &cli::command(), &mut lines);
    lines.extend(KEYS.iter().map(|key| format!("config {}", key.name)));
    messages(&mut lines);
    client(&mut lines);

    let world = crate::spec("na,eu", 1).dev();
    for (meaning, arguments) in [
        ("done", ["session", "count"]),
        ("failed", ["export", "--namespace=nowhere"]),
        ("not understood", ["session", "cuont"]),
    ] {
        let said = if meaning == "done" { world.done(&arguments) } else { world.run(&arguments) };
        lines.insert(format!("exit {} {meaning}", said.code));
    }
    answers(&world, &mut lines);
    // A node that is well tells nothing of what a finding looks like.
    world.done(&["namespace", "set", "default", "--max-sessions", "1"]);
    let is_told = |line: &&String| line.starts_with("http GET ") || line.starts_with("metric ");
    for _again in 0..TRIES {
        routes(&world, &mut lines);
        metrics(&world, &mut lines);
        if recorded.iter().filter(is_told).all(|line| lines.contains(line)) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let mut redis = wire::Client::connect(SocketAddr::from(([127, 0, 0, 1], world.base_port + 1))).await;
    redis_commands(&redis.call(&[b"COMMAND"]).await, &mut lines);
    lines
}

/// The arguments of a command and, under all their names, its subcommands.
fn commands(path: &str, command: &clap::Command, lines: &mut Lines) {
    lines.extend((1..=command.get_positionals().count()).map(|number| format!("{path} argument {number}")));
    for flag in command.get_arguments().filter(|argument| !argument.is_positional() && !argument.is_hide_set()) {
        let shorts = flag.get_short().into_iter().chain(flag.get_all_short_aliases().into_iter().flatten());
        lines.extend(shorts.map(|short| format!("{path} -{short}")));
        let values = if flag.get_action().takes_values() { flag.get_possible_values() } else { Vec::new() };
        for long in flag.get_long().into_iter().chain(flag.get_all_aliases().into_iter().flatten()) {
            lines.insert(format!("{path} --{long}"));
            let values = values.iter().flat_map(|value| value.get_name_and_aliases());
            lines.extend(values.map(|value| format!("{path} --{long} {value}")));
        }
        // Clap reads few variables itself; the others are named in the help.
        let help = flag.get_help().map(ToString::to_string).unwrap_or_default();
        let words = help.split(|letter: char| !letter.is_ascii_uppercase() && letter != '_');
        let variables = words.filter(|word| word.starts_with("SOJOURN_"));
        let variables = variables.chain(flag.get_env().and_then(|variable| variable.to_str()));
        lines.extend(variables.map(|variable| format!("env {variable}")));
    }
    for subcommand in command.get_subcommands() {
        for name in once(subcommand.get_name()).chain(subcommand.get_all_aliases()) {
            let path = format!("{path} {name}");
            commands(&path, subcommand, lines);
            lines.insert(path);
        }
    }
}

/// The gRPC service: methods, metadata, fields and values with their numbers.
fn messages(lines: &mut Lines) {
    let root = Path::new(HERE).join("../proto/proto");
    let files = fs::read_dir(root.join("sojourn/sessions/v1")).expect("a directory");
    let files = files.map(|file| file.expect("a file").path());
    let mut compiler = protox::Compiler::new([&root]).expect("a directory");
    let pool = compiler.open_files(files).expect("the files are in order").descriptor_pool();
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let [takes, returns] =
            [method.is_client_streaming(), method.is_server_streaming()].map(|many| if many { "stream " } else { "" });
        let (name, input, output) = (method.full_name(), method.input(), method.output());
        lines.insert(format!("proto {name}({takes}{}) returns ({returns}{})", input.name(), output.name()));
    }
    for field in pool.all_messages().flat_map(|message| message.fields().collect::<Vec<_>>()) {
        let repeated = if field.is_list() { "repeated " } else { "" };
        lines.insert(format!("proto {} = {} {repeated}{:?}", field.full_name(), field.number(), field.kind()));
    }
    for kind in pool.all_enums() {
        let name = kind.full_name();
        lines.extend(kind.values().map(|value| format!("proto {name}.{} = {}", value.name(), value.number())));
    }
    let metadata = [CLIENT_ADDRESS_METADATA, NAMESPACE_METADATA, PASSWORD_METADATA];
    lines.extend(metadata.map(|name| format!("proto metadata {name}")));
}

/// The public types of the client with their methods, fields and variants. The client's sources are formatted, so that a look at how
/// lines begin is enough.
fn client(lines: &mut Lines) {
    for file in files(&Path::new(HERE).join("../client/src")) {
        let source = fs::read_to_string(file).expect("a source");
        let (mut public, mut item, mut has_variants) = (BTreeSet::new(), "", false);
        for line in source.lines() {
            let words = line.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
            if line.starts_with(char::is_alphabetic) {
                has_variants = line.starts_with("pub enum ");
                item = match words[..] {
                    ["pub", "struct" | "enum", name, ..] => {
                        public.insert(name);
                        lines.insert(format!("client {name}"));
                        name
                    }
                    ["impl", name] => name,
                    _ => "",
                };
            }
            let inner = line.strip_prefix("    ").unwrap_or_default();
            let is_offered = inner.starts_with("pub ") || (has_variants && inner.starts_with(char::is_uppercase));
            let name = words.iter().find(|word| !["pub", "async", "const", "fn"].contains(word));
            if let Some(name) = name.filter(|_| is_offered && public.contains(item)) {
                lines.insert(format!("client {item}::{name}"));
            }
        }
    }
}

/// The files in a directory and in those under it.
fn files(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Asks the first node over HTTP: the status and, if it is JSON, the answer.
fn ask(world: &Cluster, method: &str, path: &str, json: &str) -> (u16, Value) {
    let request = Request { method, json, timeout: PATIENCE, ..Request::get(path) };
    let answer = request.send(([127, 0, 0, 1], world.base_port + 2).into()).expect("answered");
    (answer.status, serde_json::from_str(&answer.body).unwrap_or_default())
}

/// The names in an answer, with those that they are in.
fn names(before: &str, answer: &Value, lines: &mut Lines) {
    match answer {
        Value::Object(fields) => {
            for (name, value) in fields {
                // Its keys are the names of regions.
                let name = if before.ends_with("region_clocks_ahead_ms.") { "*" } else { name };
                names(&format!("{before}{name}."), value, lines);
                lines.insert(format!("{before}{name}"));
            }
        }
        Value::Array(items) => items.iter().for_each(|item| names(before, item, lines)),
        _ => {}
    }
}

/// What requests answer that say something. Names that applications choose are `*` here.
fn answers(world: &Cluster, lines: &mut Lines) {
    let sessions = json!([
        {"id": "k", "fields": {"*": "1"}, "user": "u", "labels": {"*": "1"}},
        {"id": "s", "value": "1"},
    ]);
    // The other region plays the old store.
    let store = json!({"url": format!("redis://127.0.0.1:{}", world.base_port + 101), "prefix": ""});
    for (path, body) in [
        ("/v1/sessions/import", json!({"sessions": sessions})),
        ("/v1/sessions/get", json!({"id": "k", "values": true})),
        ("/v1/sessions/list", json!({})),
        ("/v1/sessions/count", json!({})),
        ("/v1/sessions/ttl", json!({"id": "k", "ttl_ms": 3_600_000})),
        ("/v1/sessions/export", json!({})),
        ("/v1/sessions/move", json!({"id": "k", "to": "na"})),
        ("/v1/sessions/destroy", json!({"id": "s"})),
        // Of those whom the first page lists.
        ("/v1/sessions/revoke", json!({"user": "amy"})),
        ("/v1/revocations/list", json!({})),
        ("/v1/regions/conflicts", json!({})),
        ("/v1/regions/drain/plan", json!({"region": "na"})),
        ("/v1/regions/route", json!({"address": "8.8.8.8"})),
        ("/v1/rebalance", json!({})),
        ("/v1/rebalance/plan", json!({})),
        ("/v1/slots/spread/plan", json!({"over": 2})),
        ("/v1/shards/add/plan", json!({"total": 8})),
        ("/v1/namespaces", json!({"namespace": NAMESPACE, "settings": {"db": "1"}})),
        ("/v1/migrations/check", json!({"store": store})),
        ("/v1/migrations", json!({"namespace": NAMESPACE, "store": store})),
        ("/v1/migrations/{name}/unreadable", json!({})),
    ] {
        until(path, || {
            let (status, answer) = ask(world, "POST", &path.replace("{name}", NAMESPACE), &body.to_string());
            // A region may still be on its way.
            let is_answered = status == 200;
            if is_answered {
                names(&format!("http POST {path} gives "), &answer, lines);
            }
            is_answered
        });
    }
}

/// All routes of the HTTP endpoint.
fn routes(world: &Cluster, lines: &mut Lines) {
    let outermost = |answer: Value| Vec::from_iter(answer.as_object().into_iter().flat_map(|all| all.keys().cloned()));
    for operation in sojourn_admin::operations::ALL {
        let (method, path) = (operation.method.as_str(), operation.path);
        if !MONITORING_ROUTES.iter().any(|prefix| path.starts_with(prefix)) {
            requests(world, method, path, lines);
            continue;
        }
        let route = format!("http {method} {path}");
        let (status, answer) = ask(world, method, path, "");
        if method == "GET" && status == 200 {
            lines.extend(outermost(answer).iter().map(|name| format!("{route} gives {name}")));
        }
        lines.insert(route);
    }
    // These are left out until the node knows them.
    let is_always_there =
        |name: &&String| !["advice", "disk", "rebalance", "upgrade", "world"].contains(&name.as_str());
    lines.extend(
        outermost(world.live(2)).iter().filter(is_always_there).map(|name| format!("websocket /v1/live gives {name}")),
    );
    assert_eq!(ask(world, "GET", "/dashboard", "").0, 200);
}

/// What a route takes, or what it answers if it only shows something.
fn requests(world: &Cluster, method: &str, path: &str, lines: &mut Lines) {
    let (route, path) = (format!("http {method} {path}"), path.replace("{name}", NAMESPACE));
    if method == "GET" {
        names(&format!("{route} gives "), &ask(world, method, &path, "").1, lines);
    }
    if ["POST", "PATCH"].contains(&method) {
        // Whoever sends a name that nobody knows is told those that there are.
        let (status, refusal) = ask(world, method, &path, r#"{"?": 0}"#);
        assert_eq!(status, 422, "{route} must refuse names that it does not know: {refusal}");
        let known = refusal["error"].as_str().expect("a text").split('`').skip(3).step_by(2);
        lines.extend(known.map(|name| format!("{route} takes {name}")));
    }
    lines.insert(route);
}

/// The figures for Prometheus, with the names of their labels.
fn metrics(world: &Cluster, lines: &mut Lines) {
    let has_streams = |text: &String| text.contains("sojourn_stream_lag_seconds{");
    let text = until_found("the regions follow each other", || world.metrics(2), has_streams);
    for line in text.lines().filter(|line| line.starts_with("sojourn_")) {
        let (name, _) = line.split_once(['{', ' ']).expect("a name and a value");
        let labels = line[name.len()..].split('"').step_by(2);
        let labels = labels.filter_map(|label| label.trim_start_matches(['{', ',']).strip_suffix('='));
        lines.insert(format!("metric {name}{{{}}}", labels.collect::<Vec<_>>().join(",")));
    }
}

/// Redis commands and their subcommands, as `COMMAND` tells them.
fn redis_commands(told: &[u8], lines: &mut Lines) {
    for command in parts(told).into_iter().map(parts) {
        let name = shown(bulk(command[0])).to_uppercase().replace('|', " ");
        let flags = parts(command[2]).into_iter().map(|flag| format!(" {}", &shown(flag)[1..]));
        lines.insert(format!("resp {name} arity={}{}", &shown(command[1])[1..], flags.collect::<String>()));
        redis_commands(command[9], lines);
    }
}
