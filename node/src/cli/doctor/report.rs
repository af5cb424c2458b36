//! What was found, for people, scripts and monitoring systems.

use crate::{
    cli::output,
    health::{
        Judgement,
        survival::{self, Note, Statement, Survival},
    },
};
use clap::ValueEnum;
use serde::Serialize;
use sojourn_admin::Seen;
use sojourn_gateway::health::{Finding, Severity};
use std::collections::BTreeSet;

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Form {
    /// Each problem followed by its fix.
    #[default]
    Table,
    /// JSON with stable field names.
    Json,
    /// YAML with the same fields.
    Yaml,
    /// Metrics for the textfile collector of the node exporter.
    Prometheus,
    /// Plugin output for Nagios, Icinga and compatible systems.
    Nagios,
}

/// The state of everything that was looked at. Its number is the exit code, as monitoring systems expect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Nothing is unwell.
    Well = 0,
    /// There are warnings.
    Warning = 1,
    /// Something is critical.
    Critical = 2,
    /// No region answered.
    Unknown = 3,
}

impl State {
    /// The state, by the worst finding and by whether any region answered.
    pub fn of(worst: Option<Severity>, is_seen: bool) -> Self {
        match worst {
            Some(Severity::Critical) => Self::Critical,
            // Nodes that say little are no proof that the rest is well.
            _ if !is_seen => Self::Unknown,
            Some(Severity::Warning) => Self::Warning,
            None => Self::Well,
        }
    }

    /// The exit code.
    pub fn code(self) -> i32 {
        self as i32
    }
}

#[derive(Serialize)]
struct Report<'a> {
    state: State,
    findings: Vec<Line<'a>>,
    well: Vec<&'static str>,
    unknown: Vec<&'static str>,
    unseen: &'a [String],
    #[serde(flatten)]
    survival: Survival,
}

#[derive(Serialize)]
struct Line<'a> {
    topic: &'static str,
    severity: Severity,
    kind: &'a str,
    about: &'a str,
    problem: &'a str,
    remedy: &'a str,
    runbook: &'a str,
}

/// The text in one of these formats.
///
/// # Errors
/// The result cannot be represented in JSON, which is a bug.
pub fn show(form: Form, state: State, found: &Judgement, seen: &Seen) -> anyhow::Result<String> {
    let (unseen, survival) = (&seen.unseen, survival::assess(seen));
    Ok(match form {
        Form::Table => table(state, found, unseen) + &statements(&survival),
        Form::Json | Form::Yaml => {
            let findings =
                found.findings().map(|(topic, Finding { severity, kind, about, problem, remedy, runbook, .. })| Line {
                    topic,
                    severity: *severity,
                    kind,
                    about,
                    problem,
                    remedy,
                    runbook,
                });
            let findings = findings.collect();
            let report = Report { state, findings, well: found.well(), unknown: found.unknown(), unseen, survival };
            if form == Form::Json { output::json(&report)? } else { output::yaml(&report)? }
        }
        Form::Prometheus => prometheus(state, found),
        Form::Nagios => nagios(state, found, unseen),
    })
}

fn table(state: State, found: &Judgement, unseen: &[String]) -> String {
    let mut text = problems(found.findings().map(|(_, finding)| finding));
    let runbooks: BTreeSet<&str> = found.findings().map(|(_, finding)| finding.runbook.as_str()).collect();
    if !text.is_empty() {
        text += &format!("\nRunbooks: {}\n", Vec::from_iter(runbooks).join(", "));
    }
    let well = found.well().join(", ");
    match state {
        State::Unknown => text.push_str(NOBODY),
        State::Well => text += &format!("All checks passed: {well}.\n"),
        State::Warning | State::Critical => text += &format!("Passed: {well}.\n"),
    }
    let unknown = found.unknown();
    if state != State::Unknown && !unknown.is_empty() {
        text += &format!("No data for: {}.\n", unknown.join(", "));
    }
    text + &output::not_looked_at(unseen)
}

fn statements(Survival { survives, notes }: &Survival) -> String {
    if survives.is_empty() {
        return String::new();
    }
    let mut lines = "\nSurvives the loss of\n".to_owned();
    for Statement { loss, region, text, .. } in survives {
        let place = region.as_ref().map(|region| format!(" in {region}")).unwrap_or_default();
        lines += &format!("  a {loss}{place}: {text}\n");
    }
    for Note { text, command } in notes {
        lines += &format!("\n{:<10}{text}\n{:10}{command}\n", "note", "");
    }
    lines
}

const NOBODY: &str = "No region could be checked. Pass the HTTP addresses of running nodes with --node or \
                      SOJOURN_NODE.\n";

/// Each problem, followed by its remedy in a line of its own.
pub fn problems<'a>(findings: impl Iterator<Item = &'a Finding>) -> String {
    let lines = |Finding { severity, problem, remedy, .. }: &Finding| {
        format!("{:<10}{problem}\n{:10}{remedy}\n", severity.name(), "")
    };
    findings.map(lines).collect()
}

fn count(found: &Judgement, severity: Severity) -> usize {
    found.findings().filter(|(_, finding)| finding.severity == severity).count()
}

fn prometheus(state: State, found: &Judgement) -> String {
    let mut text = format!(
        "# HELP sojourn_doctor_state 0: healthy, 1: warnings, 2: critical problems, 3: no region could be checked.\n\
         # TYPE sojourn_doctor_state gauge\n\
         sojourn_doctor_state {}\n\
         # HELP sojourn_doctor_findings Number of problems, by topic and severity.\n\
         # TYPE sojourn_doctor_findings gauge\n",
        state.code()
    );
    for topic in found.topics() {
        for severity in [Severity::Critical, Severity::Warning] {
            let about_it = found.findings().filter(|(of, finding)| *of == topic && finding.severity == severity);
            let labels = format!("topic=\"{topic}\",severity=\"{}\"", severity.name());
            text += &format!("sojourn_doctor_findings{{{labels}}} {}\n", about_it.count());
        }
    }
    text
}

/// A line with the state, then all problems. What follows a `|` are numbers.
fn nagios(state: State, found: &Judgement, unseen: &[String]) -> String {
    let name = match state {
        State::Well => "OK",
        State::Warning => "WARNING",
        State::Critical => "CRITICAL",
        State::Unknown => "UNKNOWN",
    };
    let otherwise = if state == State::Unknown { "no region could be checked" } else { "all checks passed" };
    let worst = found.findings().next().map_or(otherwise, |(_, finding)| finding.problem.as_str());
    let (critical, warnings) = (count(found, Severity::Critical), count(found, Severity::Warning));
    let no_numbers = |text: &str| text.replace('|', "/");
    format!(
        "SOJOURN {name} - {} | critical={critical} warning={warnings}\n{}{}",
        no_numbers(worst),
        no_numbers(&problems(found.findings().map(|(_, finding)| finding))),
        no_numbers(&output::not_looked_at(unseen))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::{healthy, judge, thresholds::Thresholds};

    fn shown(form: Form, seen: &Seen) -> String {
        let found = judge(seen, &Thresholds::usual());
        let state = State::of(found.worst(), !seen.regions.is_empty());
        show(form, state, &found, seen).expect("text")
    }

    fn unwell() -> Seen {
        let mut seen = healthy::world();
        healthy::stop(&mut seen, "na-1");
        seen.backups.clear();
        seen.unseen.push("nodes of apac: pass one of them with --node".to_owned());
        seen
    }

    #[test]
    fn people_read_what_to_do_and_what_is_well() {
        let text = shown(Form::Table, &unwell());
        let expected = "\
warning   na-1 is unreachable. Until it recovers, quorum depends on na-0 and na-2. Do not stop or restart them.
          ssh 10.0.0.2 sudo systemctl start sojourn

Runbooks: docs/runbooks/nodes.md
Passed: leaders, regions, replicas, disks, storage, memory, certificates, secrets, clocks, lag, requests, latency, namespaces, floods, logins, \
migrations, leads, versions, settings.
No data for: backups.
Not checked: nodes of apac: pass one of them with --node

Survives the loss of
  a node in na: no, a quorum depends on na-0, na-2
";
        assert!(text.starts_with(expected), "{text}");
        let well = shown(Form::Table, &healthy::world());
        assert!(
            well.starts_with("All checks passed: leaders, ") && well.contains("  a region: yes, by itself\n"),
            "{well}"
        );
        assert_eq!(shown(Form::Table, &Seen::default()), NOBODY);
    }

    #[test]
    fn programs_get_the_same() {
        let json: serde_json::Value = serde_json::from_str(&shown(Form::Json, &unwell())).expect("JSON");
        assert_eq!((&json["state"], &json["findings"][0]["topic"]), (&"warning".into(), &"nodes".into()));
        let nagios = shown(Form::Nagios, &unwell());
        let first = "SOJOURN WARNING - na-1 is unreachable. Until it recovers, quorum depends on na-0 and na-2. Do not stop or restart them. | \
                     critical=0 warning=1\n";
        assert!(nagios.starts_with(first), "{nagios}");
        assert!(shown(Form::Nagios, &Seen::default()).starts_with("SOJOURN UNKNOWN - no region "));
        let metrics = shown(Form::Prometheus, &unwell());
        assert!(metrics.contains("sojourn_doctor_state 1\n"), "{metrics}");
        assert!(metrics.contains("sojourn_doctor_findings{topic=\"nodes\",severity=\"warning\"} 1\n"), "{metrics}");
    }
}
