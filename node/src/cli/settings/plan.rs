//! Compares a file with the cluster, and orders the changes so that the cluster accepts each one. It sends no requests.

use super::{
    cluster::{Current, policy_of},
    file::{Mistake, Section, SettingsFile},
    secret::Secret,
    step::{Action, Field, Plan, Step, policy_values},
};
use crate::{
    cli::{namespace::stay, region},
    health::{namespaces::policy, settings::contradictions},
};
use anyhow::{Context, bail};
use sojourn_admin::api::{Areas, LossPolicy, Namespace, Regions, SetAreas, SetUser, User};
use sojourn_cluster::api::passwords::verify;
use sojourn_core::{
    access::{ALL_NAMESPACES, Role},
    control::{AUTOMATIC_REGIONS_MIN, ControlRefusal},
    lease::{LEASE_MS_MAX, LEASE_MS_MIN},
    policy::{DEFAULT_NAMESPACE_NAME, Policy},
};
use sojourn_gateway::notation::SETTINGS;
use std::collections::{BTreeMap, BTreeSet};

type Values = BTreeMap<String, String>;

/// The flags that affect a plan.
#[derive(Clone, Copy, Default)]
pub struct Options {
    pub prune: bool,
    pub leave_area: bool,
    pub skip_passwords: bool,
}

/// The plan, and the mistakes that the comparison shows.
pub fn compare(file: &SettingsFile, current: &Current, options: Options) -> (Plan, Vec<Mistake>) {
    let mut planner = Planner { file, current, options, plan: Plan::default(), mistakes: Vec::new() };
    // Only the policy can be rejected for a reason that no preview knows, the round-trip time. Then nothing else has changed.
    planner.policy();
    planner.release_databases();
    // Areas must exist before a namespace is pinned, and can go only after the last one is not.
    // New namespaces get their ids in the file's order, so that the next export has that order too.
    let comes_later =
        |it: &&Section<Values>| stay::wanted(&it.wanted) == Some(true) || current.namespace(&it.name).is_none();
    let (later, earlier): (Vec<_>, Vec<_>) = file.namespaces.iter().partition(comes_later);
    earlier.into_iter().for_each(|section| planner.namespace(section));
    planner.areas();
    later.into_iter().for_each(|section| planner.namespace(section));
    // The first admin can end the trust in local clients, and a change of the caller its access. So they come last.
    let mut users = Vec::from_iter(&file.users);
    let is_caller = |user: &Section<SetUser>| current.caller.as_ref() == Some(&user.name);
    let is_admin = |user: &Section<SetUser>| user.wanted.role.as_deref() == Some(Role::Admin.name());
    users.sort_by_key(|user| (is_caller(user), is_admin(user)));
    let (first, last) = users.split_at(users.partition_point(|user| !is_caller(user) && !is_admin(user)));
    first.iter().for_each(|section| planner.user(section));
    planner.removals();
    last.iter().for_each(|section| planner.user(section));
    (planner.plan, planner.mistakes)
}

/// The plan of `sojourn region policy`.
///
/// # Errors
/// The cluster would reject the change.
pub fn preview_policy(regions: &Regions, wanted: &LossPolicy) -> anyhow::Result<Plan> {
    let now =
        policy_of(regions).context("a cluster of one region has no failover policy; remove it, or add a region")?;
    if let Some(ms) = wanted.lease_ms.filter(|ms| !(LEASE_MS_MIN..=LEASE_MS_MAX).contains(ms)) {
        bail!(ControlRefusal::BadLease(ms));
    }
    let (mut plan, sites) = (Plan::default(), regions.sites());
    if wanted.failover.as_deref() == Some("automatic") && sites < AUTOMATIC_REGIONS_MIN {
        plan.warnings.push(format!(
            "automatic failover needs {AUTOMATIC_REGIONS_MIN} regions, or two and a witness; this cluster has {sites}"
        ));
    }
    let change = LossPolicy {
        failover: changed(&now.failover, &wanted.failover),
        failback: changed(&now.failback, &wanted.failback),
        lease_ms: changed(&now.lease_ms, &wanted.lease_ms),
        tombstones_max: changed(&now.tombstones_max, &wanted.tombstones_max),
        keep_serving: changed(&now.keep_serving, &wanted.keep_serving),
    };
    let pairs = policy_values(&now).into_iter().zip(policy_values(&change)).filter(|(_, (_, to))| to.is_some());
    let fields = Vec::from_iter(pairs.map(|((name, from), (_, to))| Field { name: name.to_owned(), from, to }));
    if !fields.is_empty() {
        // Under manual failover, the lease has no effect to describe.
        let has_effect = fields.iter().any(|field| field.name != "lease") || regions.failover == "automatic";
        let note = if has_effect { region::policy::foreseen(regions, &change) } else { String::new() };
        plan.changes.push(Step::new(Action::SetPolicy(change), 0, fields).noting(&note));
    }
    Ok(plan)
}

/// The step that gives a namespace these settings, which are spelled as the cluster shows them. It may have no fields.
pub fn namespace_step(name: &str, now: Option<&Namespace>, wanted: &Values, areas: &Areas) -> Step {
    let initial = |name: &str| SETTINGS.iter().find(|it| it.name == name).map(|it| (it.show)(&Policy::default()));
    let before = |name: &str| now.and_then(|now| now.settings.get(name).cloned());
    // A new namespace inherits these two from the cluster. A node of an earlier release lacks some settings.
    let is_inherited = |name: &str| now.is_none() && ["consistency", "travel"].contains(&name);
    let differs =
        |name: &str, value: &String| is_inherited(name) || before(name).or(initial(name)).as_ref() != Some(value);
    let changed = Values::from_iter(wanted.clone().into_iter().filter(|(name, value)| differs(name, value)));
    let fields = changed.iter().map(|(name, to)| Field::new(name, before(name).as_deref(), Some(to))).collect();
    let residency = stay::wanted(&changed);
    let note = match residency {
        Some(true) => stay::tightening(name, areas),
        Some(false) => Some(stay::loosening(name, wanted.get("ack").or(before("ack").as_ref()))),
        None => None,
    };
    let action =
        Action::PutNamespace { name: name.to_owned(), is_new: now.is_none(), settings: changed, password: None };
    Step { moves_sessions: residency.is_some(), ..Step::new(action, 0, fields).noting(&note.unwrap_or_default()) }
}

/// What `doctor` would report about a namespace with these changes, in a cluster with so many other regions.
pub fn namespace_warnings(name: &str, now: Option<&Namespace>, wanted: &Values, others: usize) -> Vec<String> {
    let settings = now.iter().flat_map(|now| now.settings.clone()).chain(wanted.clone()).collect();
    let after = Namespace { namespace: name.to_owned(), id: 0, has_password: false, settings };
    contradictions(&policy(&after), others).map(|(problem, _)| format!("namespace {name}: {problem}")).collect()
}

struct Planner<'a> {
    file: &'a SettingsFile,
    current: &'a Current,
    options: Options,
    plan: Plan,
    mistakes: Vec<Mistake>,
}

impl Planner<'_> {
    fn policy(&mut self) {
        let Some(Section { line, wanted, .. }) = &self.file.policy else { return };
        match preview_policy(&self.current.regions, wanted) {
            Ok(Plan { changes, warnings, .. }) => {
                self.plan.changes.extend(changes);
                self.plan.warnings.extend(warnings);
            }
            Err(error) => self.mistake(*line, error.to_string()),
        }
    }

    fn areas(&mut self) {
        let (Some(Section { line, wanted, .. }), now) = (&self.file.areas, &self.current.areas) else { return };
        let listed = |regions: &Vec<String>| Vec::from_iter(BTreeSet::from_iter(regions.clone())).join(", ");
        let names = BTreeSet::from_iter(now.areas.keys().chain(wanted.keys()));
        let fields = names.into_iter().map(|name| Field {
            name: name.clone(),
            from: now.areas.get(name).map(listed),
            to: wanted.get(name).map(listed),
        });
        let fields = Vec::from_iter(fields.filter(|field| field.from != field.to));
        if !fields.is_empty() {
            let change = SetAreas { areas: wanted.clone(), leave_area: self.options.leave_area };
            let moves_sessions = !now.staying.is_empty();
            let note = if moves_sessions { region::areas::foreseen(now, &change) } else { String::new() };
            let step = Step::new(Action::SetAreas(change), *line, fields).noting(&note);
            self.plan.changes.push(Step { moves_sessions, ..step });
        }
    }

    /// A database number that passes to another namespace is released first, so that two can even swap theirs.
    fn release_databases(&mut self) {
        for now in &self.current.namespaces {
            let Some(db) = now.settings.get("db").filter(|db| *db != "none") else { continue };
            let (name, sections) = (&now.namespace, &self.file.namespaces);
            let is_taken = sections.iter().any(|other| other.name != *name && other.wanted.get("db") == Some(db));
            let own = sections.iter().find(|own| own.name == *name).and_then(|own| own.wanted.get("db"));
            if is_taken && (self.is_pruned(name) || own.is_some_and(|own| own != db)) {
                let none = Values::from([("db".to_owned(), "none".to_owned())]);
                self.plan.changes.push(namespace_step(name, Some(now), &none, &self.current.areas));
            }
        }
    }

    fn namespace(&mut self, Section { name, line, lines, wanted, password }: &Section<Values>) {
        let (now, known) = (self.current.namespace(name), &self.current.areas);
        let planned = self.file.areas.as_ref().map(|it| Areas { areas: it.wanted.clone(), ..Areas::default() });
        let mut step = namespace_step(name, now, wanted, planned.as_ref().unwrap_or(known));
        step.line = if let [only] = &step.fields[..] { lines.get(&only.name).map_or(*line, |it| *it) } else { *line };
        let has_password = now.is_some_and(|now| now.has_password);
        if let Some((field, new)) = self.password(password, has_password, self.current.hashes.namespaces.get(name))
            && let Action::PutNamespace { password, .. } = &mut step.action
        {
            step.fields.push(field);
            *password = new;
            step.notes.extend(has_password.then(|| "The previous password stops working immediately.".to_owned()));
        }
        self.plan.warnings.extend(namespace_warnings(name, now, wanted, self.current.other_regions()));
        if now.is_none() || !step.fields.is_empty() {
            self.plan.changes.push(step);
        }
    }

    fn user(&mut self, section: &Section<SetUser>) {
        let Section { name, line, wanted, password, .. } = section;
        let now = self.current.users.iter().find(|user| user.user == *name);
        let (mut change, mut fields) = (SetUser::default(), Vec::new());
        let mut compare = |name: &str, from: Option<String>, to: Option<String>| {
            let differs = to.is_some() && from != to && (from.is_some() || to.as_deref() != Some("0"));
            fields.extend(differs.then(|| Field { name: name.to_owned(), from, to }));
            differs
        };
        if compare("role", now.map(|now| now.role.clone()), wanted.role.clone()) {
            change.role.clone_from(&wanted.role);
        }
        let mut limit = |name: &str, from: Option<u32>, to: Option<u32>| {
            to.filter(|_| compare(name, from.map(|it| it.to_string()), to.map(|it| it.to_string())))
        };
        change.requests_per_s_max =
            limit("requests_per_second", now.map(|now| now.requests_per_s_max), wanted.requests_per_s_max);
        change.connections_max = limit("connections", now.map(|now| now.connections_max), wanted.connections_max);
        change.grants = self.grants(section, now);
        fields.extend(change.grants.iter().map(|(namespace, right)| {
            let from = now.and_then(|now| now.grants.get(namespace)).map(String::as_str);
            Field::new(&format!("grants.{namespace}"), from, Some(right.as_str()).filter(|right| *right != "none"))
        }));

        let held = now.map_or(0, |now| now.passwords);
        let (field, new) = self.password(password, held > 0, self.current.hashes.users.get(name)).unzip();
        let is_known = password.as_ref().is_some_and(|secret| secret.value.is_some());
        let has_previous = is_known && held + usize::from(field.is_some()) > 1;
        fields.extend(field);
        if has_previous && self.may_remove(format!("the previous password of user {name}")) {
            change.drop_old_passwords = true;
            fields.push(Field::new("previous password", Some("(valid)"), None));
        }
        if now.is_none() || !fields.is_empty() {
            let action = Action::PutUser { name: name.clone(), is_new: now.is_none(), change, password: new.flatten() };
            self.plan.changes.push(Step::new(action, *line, fields));
        }
    }

    /// The grants to change.
    fn grants(&mut self, Section { name, lines, wanted, .. }: &Section<SetUser>, now: Option<&User>) -> Values {
        let held = now.map(|now| now.grants.clone()).unwrap_or_default();
        let mut changes = wanted.grants.clone();
        changes.retain(|namespace, right| held.get(namespace).map_or("none", String::as_str) != right);
        for (namespace, _) in wanted.grants.iter().filter(|(it, right)| *it != ALL_NAMESPACES && *right != "none") {
            let exists = self.current.namespace(namespace).is_some();
            let is_missing = !exists && !self.is_listed(namespace) && changes.contains_key(namespace);
            if is_missing || (exists && self.is_pruned(namespace)) {
                let text = format!(
                    "the file has no namespace {namespace}; add [namespaces.{namespace}], or remove this grant"
                );
                self.mistake(lines.get(namespace).map_or(0, |line| *line), text);
            }
        }
        for namespace in held.keys().filter(|namespace| !wanted.grants.contains_key(*namespace)) {
            if self.may_remove(format!("the grant of user {name} for {namespace}")) {
                changes.insert(namespace.clone(), "none".to_owned());
            }
        }
        changes
    }

    /// The change of a password, if there is one, and the new password if it could be read.
    fn password(
        &self,
        secret: &Option<Secret>,
        is_set: bool,
        hash: Option<&String>,
    ) -> Option<(Field, Option<String>)> {
        let new = &secret.as_ref().filter(|_| !self.options.skip_passwords)?.value;
        let is_same = new.as_ref().map_or(is_set, |new| hash.is_some_and(|hash| verify(new.as_bytes(), hash)));
        (!is_same).then(|| (Field::new("password", is_set.then_some("(hidden)"), Some("(new)")), new.clone()))
    }

    fn removals(&mut self) {
        let (file, current) = (self.file, self.current);
        for User { user, .. } in current.users.iter().filter(|now| file.users.iter().all(|it| it.name != now.user)) {
            if !self.may_remove(format!("user {user}")) {
                continue;
            }
            if current.caller.as_ref() == Some(user) {
                self.mistake(0, format!("--prune would remove {user}, who runs this command; add [users.{user}]"));
            }
            self.plan.changes.push(Step::new(Action::DropUser(user.clone()), 0, Vec::new()));
        }
        for Namespace { namespace: name, .. } in &current.namespaces {
            if name != DEFAULT_NAMESPACE_NAME && !self.is_listed(name) && self.may_remove(format!("namespace {name}")) {
                self.plan.changes.push(Step::new(Action::DropNamespace(name.clone()), 0, Vec::new()));
            }
        }
        if file.areas.is_none() && !current.areas.areas.is_empty() && self.may_remove("the areas".to_owned()) {
            let none = SetAreas { areas: BTreeMap::new(), leave_area: false };
            self.plan.changes.push(Step::new(Action::SetAreas(none), 0, Vec::new()));
        }
    }

    /// Without `--prune`, it lists `what` as kept.
    fn may_remove(&mut self, what: String) -> bool {
        self.plan.kept.extend((!self.options.prune).then_some(what));
        self.options.prune
    }

    fn is_listed(&self, namespace: &str) -> bool {
        self.file.namespaces.iter().any(|section| section.name == namespace)
    }

    fn is_pruned(&self, namespace: &str) -> bool {
        self.options.prune && namespace != DEFAULT_NAMESPACE_NAME && !self.is_listed(namespace)
    }

    fn mistake(&mut self, line: usize, text: String) {
        self.mistakes.push(Mistake { line, text });
    }
}

fn changed<T: Clone + PartialEq>(now: &Option<T>, wanted: &Option<T>) -> Option<T> {
    wanted.clone().filter(|_| wanted != now)
}
