//! The steps of a plan, and how they are shown.

use crate::cli::output::counted;
use serde::Serialize;
use sojourn_admin::api::{LossPolicy, SessionEffect, SetAreas, SetUser};
use sojourn_gateway::notation::{printable, show_duration};
use std::collections::BTreeMap;

/// The difference between a file and the cluster.
#[derive(Default, Serialize)]
pub struct Plan {
    /// In the order in which they are made.
    pub changes: Vec<Step>,
    /// What only the cluster has, and `--prune` would remove.
    pub kept: Vec<String>,
    /// Settings that the cluster accepts but cannot meet, and passwords that were not compared.
    pub warnings: Vec<String>,
}

/// One request.
#[derive(Serialize)]
pub struct Step {
    /// `create`, `change` or `remove`.
    #[serde(rename = "action")]
    pub verb: &'static str,
    /// Such as `namespace shop`.
    pub object: String,
    pub fields: Vec<Field>,
    pub effects: Vec<SessionEffect>,
    /// Other consequences, in sentences.
    pub notes: Vec<String>,
    #[serde(skip)]
    pub action: Action,
    /// The line of the file that asks for it; 0 if none does.
    #[serde(skip)]
    pub line: usize,
    /// Whether regions have to copy or erase sessions afterwards.
    #[serde(skip)]
    pub moves_sessions: bool,
}

/// A value that changes.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Field {
    pub name: String,
    pub from: Option<String>,
    pub to: Option<String>,
}

/// What to send. Passwords are hashed only then.
pub enum Action {
    SetPolicy(LossPolicy),
    SetAreas(SetAreas),
    PutNamespace { name: String, is_new: bool, settings: BTreeMap<String, String>, password: Option<String> },
    DropNamespace(String),
    PutUser { name: String, is_new: bool, change: SetUser, password: Option<String> },
    DropUser(String),
}

/// The keys of `[policy]` with their values.
pub fn policy_values(policy: &LossPolicy) -> [(&'static str, Option<String>); 5] {
    let LossPolicy { failover, failback, lease_ms, tombstones_max, keep_serving } = policy;
    [
        ("failover", failover.clone()),
        ("failback", failback.clone()),
        ("lease", lease_ms.map(show_duration)),
        ("tombstones", tombstones_max.map(|count| count.to_string())),
        ("keep_serving", keep_serving.map(|keeps| keeps.to_string())),
    ]
}

impl Field {
    pub fn new(name: &str, from: Option<&str>, to: Option<&str>) -> Self {
        Self { name: name.to_owned(), from: from.map(str::to_owned), to: to.map(str::to_owned) }
    }

    fn line(&self) -> String {
        let shown = |value: &str| if value.is_empty() { "\"\"".to_owned() } else { printable(value) };
        let change = match (self.from.as_deref().map(shown), self.to.as_deref().map(shown)) {
            (Some(from), Some(to)) => format!("{from} -> {to}"),
            (Some(from), None) => format!("{from} -> (removed)"),
            (None, to) => to.unwrap_or_default(),
        };
        format!("    {}: {change}\n", self.name)
    }
}

impl Step {
    pub fn new(action: Action, line: usize, fields: Vec<Field>) -> Self {
        let put = |is_new: bool| if is_new { "create" } else { "change" };
        let (verb, object) = match &action {
            Action::SetPolicy(_) => ("change", "policy".to_owned()),
            Action::SetAreas(wanted) => (if wanted.areas.is_empty() { "remove" } else { "change" }, "areas".to_owned()),
            Action::PutNamespace { name, is_new, .. } => (put(*is_new), format!("namespace {name}")),
            Action::DropNamespace(name) => ("remove", format!("namespace {name}")),
            Action::PutUser { name, is_new, .. } => (put(*is_new), format!("user {name}")),
            Action::DropUser(name) => ("remove", format!("user {name}")),
        };
        Self { verb, object, fields, effects: Vec::new(), notes: Vec::new(), action, line, moves_sessions: false }
    }

    /// Adds each line of `text` as a note.
    #[must_use]
    pub fn noting(mut self, text: &str) -> Self {
        self.notes.extend(text.lines().map(str::to_owned));
        self
    }

    fn consequences(&self) -> impl Iterator<Item = String> {
        let effects = self.effects.iter().map(|SessionEffect { setting, text, .. }| match setting {
            Some(setting) => format!("{setting}: {text}"),
            None => text.clone(),
        });
        effects.chain(self.notes.iter().cloned())
    }
}

impl Plan {
    /// The whole difference.
    pub fn page(&self) -> String {
        let mut text = String::new();
        for step in &self.changes {
            text += &format!("{} {}\n", step.verb, step.object);
            text.extend(step.fields.iter().map(Field::line));
            text.extend(step.consequences().map(|line| format!("  ! {line}\n")));
        }
        if !self.kept.is_empty() {
            text += &format!("Not in the file, and kept without --prune: {}.\n", self.kept.join(", "));
        }
        text += &self.warning_lines();
        match self.changes.len() {
            0 => text + "No changes.\n",
            count => format!("{text}{}.\n", counted(count as u64, "change")),
        }
    }

    /// Only what somebody who has typed the changes does not know yet; empty if they are harmless.
    pub fn consequences(&self) -> String {
        let lines = self.changes.iter().flat_map(Step::consequences).map(|line| line + "\n");
        lines.chain([self.warning_lines()]).collect()
    }

    fn warning_lines(&self) -> String {
        self.warnings.iter().map(|warning| format!("Warning: {warning}.\n")).collect()
    }
}
