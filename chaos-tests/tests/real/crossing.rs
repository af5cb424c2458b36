//! Requests that change one session at the same time, in an Express application: with `concurrent_saves = "merge"`, and without.

use crate::{
    app::{App, PROGRESS_TIMEOUT},
    express::shop,
};
use serde_json::Value;
use sojourn_test_kit::{
    Launch,
    client::admin,
    cluster::{Node, Region, Spec},
    in_parallel,
};
use std::fs;

/// How many requests change the session at the same time, each a field of its own.
const CROSSING: usize = 40;

#[test]
fn crossing_requests_keep_each_others_changes_where_saves_are_merged() -> anyhow::Result<()> {
    let Some(shop) = shop()? else { return Ok(()) };
    fs::write(shop.directory.join("crossing.js"), include_str!("crossing.js"))?;
    let region = Region::start(&Spec { nodes: 1, ..Spec::default() })?;
    let node = &region.nodes()[0];
    let json = r#"{"namespace":"merged","settings":{"db":"1","fields":"json","concurrent_saves":"merge"}}"#;
    admin::ask(node.http, "POST", "/v1/namespaces", json)?;
    let launch = Launch::new("crossing", &shop.node, &shop.directory).arguments(["crossing.js"]);
    let mut app = App::start(launch, node.resp)?;
    // Nobody kills its node, so no visit has to be given up.
    app.timeout = PROGRESS_TIMEOUT;

    let plain = Visitor::new(&app, 0)?;
    assert_eq!(plain.change_at_once()?, 1, "if nothing is lost here, this test sees nothing");
    plain.log_out_while_busy()?;
    assert_eq!(plain.session()?["user"], "ada", "if the logout holds here, this test sees nothing");

    let merged = Visitor::new(&app, 1)?;
    assert_eq!(merged.change_at_once()?, CROSSING);
    assert_eq!((counted(node, "merged")?, overwritten(node)?), (CROSSING as f64 - 1.0, 0.0));
    // What one request sets and takes back is no change of others, however often it saves.
    let steps = r#"{"steps":[{"set":{"busy":true,"draft":1}},{"set":{"busy":false},"remove":["draft"]}]}"#;
    merged.post("change", steps)?;
    let session = merged.session()?;
    assert_eq!((&session["user"], &session["busy"], &session["draft"]), (&"ada".into(), &false.into(), &Value::Null));
    // Of two changes of the same field, the later one stands.
    let themes =
        ["light", "dark"].map(|theme| format!(r#"{{"together":2,"steps":[{{"set":{{"theme":"{theme}"}}}}]}}"#));
    merged.at_once(themes.map(|json| ("change", json)).into())?;
    assert!(["light", "dark"].map(Value::from).contains(&merged.session()?["theme"]));
    assert_eq!(overwritten(node)?, 1.0);
    merged.log_out_while_busy()?;
    assert_eq!((&merged.session()?["user"], counted(node, "ended")?), (&Value::Null, 1.0));
    Ok(())
}

fn counted(node: &Node, result: &str) -> anyhow::Result<f64> {
    node.metric(&format!("sojourn_resp_crossed_saves_total{{result=\"{result}\"}}"))
}

fn overwritten(node: &Node) -> anyhow::Result<f64> {
    node.metric("sojourn_resp_overwritten_fields_total")
}

/// One who has logged in to the application of a database.
struct Visitor<'a> {
    app: &'a App,
    database: u32,
    cookie: String,
}

impl<'a> Visitor<'a> {
    fn new(app: &'a App, database: u32) -> anyhow::Result<Self> {
        let login = r#"{"steps":[{"set":{"user":"ada","busy":false}}]}"#;
        let (_, cookie) = app.ask("POST", &format!("/{database}/change"), "", login)?;
        Ok(Self { app, database, cookie })
    }

    fn session(&self) -> anyhow::Result<Value> {
        self.app.ask("GET", &format!("/{}/", self.database), &self.cookie, "").map(|(session, _)| session)
    }

    fn post(&self, path: &str, json: &str) -> anyhow::Result<()> {
        let path = format!("/{}/{path}", self.database);
        self.app.ask("POST", &path, &self.cookie, json).map(drop)
    }

    fn at_once(&self, requests: Vec<(&str, String)>) -> anyhow::Result<()> {
        in_parallel(requests, |(path, json)| self.post(path, &json)).map(drop)
    }

    /// Changes many fields at the same time, and returns how many of the changes are there afterwards.
    fn change_at_once(&self) -> anyhow::Result<usize> {
        let change = |number| format!(r#"{{"together":{CROSSING},"steps":[{{"set":{{"field-{number}":1}}}}]}}"#);
        self.at_once((0..CROSSING).map(|number| ("change", change(number))).collect())?;
        let session = self.session()?;
        Ok(session.as_object().into_iter().flatten().filter(|(name, _)| name.starts_with("field-")).count())
    }

    /// Logs out while another request is under way, which changes the session and ends later.
    fn log_out_while_busy(&self) -> anyhow::Result<()> {
        self.at_once(vec![("slow", "{}".to_owned()), ("logout", "{}".to_owned())])
    }
}
