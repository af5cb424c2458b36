//! The requests of `sojourn settings`: reads the settings, has a node preview the changes, and makes them.

use super::{
    file::{Mistake, canonical},
    plan::{namespace_step, namespace_warnings},
    step::{Action, Field, Plan, Step},
};
use crate::cli::{client::Client, machine::random, output::first_line};
use anyhow::{Context, ensure};
use sojourn_admin::{
    api::{
        Areas, Change, Create, LossPolicy, Namespace, PasswordHashes, PlanSettings, Regions, SetUser, SettingsStep,
        User,
    },
    operations,
};
use sojourn_cluster::api::{passwords, user_secrets};
use std::collections::BTreeMap;

/// The cluster's settings.
pub struct Current {
    pub regions: Regions,
    pub areas: Areas,
    /// Ordered by id.
    pub namespaces: Vec<Namespace>,
    pub users: Vec<User>,
    pub hashes: PasswordHashes,
    /// The user who runs the command.
    pub caller: Option<String>,
}

impl Current {
    pub fn namespace(&self, name: &str) -> Option<&Namespace> {
        self.namespaces.iter().find(|namespace| namespace.namespace == name)
    }

    pub fn other_regions(&self) -> usize {
        other_regions(&self.regions)
    }
}

/// `None` in a cluster of one region.
pub fn policy_of(now: &Regions) -> Option<LossPolicy> {
    (now.version > 0).then(|| LossPolicy {
        failover: Some(now.failover.clone()),
        failback: Some(if now.automatic_failback { "automatic" } else { "operator" }.to_owned()),
        lease_ms: Some(now.lease_ms),
        tombstones_max: Some(now.tombstones_max),
        keep_serving: Some(now.keep_serving),
    })
}

/// A cluster that is still bootstrapping lists no regions, and may get any number.
fn other_regions(regions: &Regions) -> usize {
    let members = regions.regions.iter().filter(|region| region.phase != "forgotten").count();
    members.checked_sub(1).unwrap_or(usize::MAX)
}

/// Users and hashes need the role admin, so they are read only where the file needs them.
pub async fn read(client: &Client, with_users: bool, with_hashes: bool) -> anyhow::Result<Current> {
    let regions = client.call(operations::get_regions()).await?;
    ensure!(
        !regions.regions.is_empty(),
        "the cluster is not bootstrapped yet; `sojourn region status` shows which regions are missing"
    );
    let mut current = Current {
        regions,
        areas: client.call(operations::get_areas()).await?,
        namespaces: client.call(operations::list_namespaces()).await?.namespaces,
        users: Vec::new(),
        hashes: PasswordHashes::default(),
        caller: None,
    };
    if with_users {
        current.users = client.call(operations::list_users()).await?.users;
        current.caller = client.call(operations::get_me()).await?.user;
    }
    if with_hashes {
        let hashes = client.call(operations::get_password_hashes()).await;
        current.hashes = hashes.context("cannot compare the passwords; --skip-passwords leaves them out")?;
    }
    Ok(current)
}

/// Fills in the effects of the steps on sessions, and returns those steps that the cluster would reject.
pub async fn forecast(client: &Client, steps: &mut [Step]) -> anyhow::Result<Vec<Mistake>> {
    let (asked, steps): (Vec<_>, Vec<_>) =
        steps.iter_mut().filter_map(|step| Some((request(&step.action)?, step))).unzip();
    if asked.is_empty() {
        return Ok(Vec::new());
    }
    let plan = client.call(operations::plan_settings(&PlanSettings { steps: asked })).await;
    let plan = plan.context("cannot preview the changes")?;
    let mut mistakes = Vec::new();
    for (step, forecast) in steps.into_iter().zip(plan.steps) {
        step.effects = forecast.effects;
        let rejected = |why| Mistake { line: step.line, text: format!("cannot {} {}: {why}", step.verb, step.object) };
        mistakes.extend(forecast.refusal.map(rejected));
    }
    Ok(mistakes)
}

fn request(action: &Action) -> Option<SettingsStep> {
    let of = |name: &String| SettingsStep { namespace: Some(name.clone()), ..SettingsStep::default() };
    match action {
        Action::SetAreas(areas) => Some(SettingsStep { areas: Some(areas.clone()), ..SettingsStep::default() }),
        Action::PutNamespace { name, settings, .. } => Some(SettingsStep { settings: settings.clone(), ..of(name) }),
        Action::DropNamespace(name) => Some(SettingsStep { drop: true, ..of(name) }),
        Action::SetPolicy(_) | Action::PutUser { .. } | Action::DropUser(_) => None,
    }
}

pub async fn execute(client: &Client, action: &Action) -> anyhow::Result<()> {
    let salt = random()?;
    match action {
        Action::SetPolicy(policy) => client.call(operations::set_failover_policy(policy)).await.map(drop),
        Action::SetAreas(areas) => client.call(operations::set_areas(areas)).await.map(drop),
        Action::PutNamespace { name, is_new, settings, password } => {
            let password_hash = password.as_ref().map(|password| passwords::hash(password.as_bytes(), &salt));
            let settings = settings.clone();
            if *is_new {
                let new = Create { namespace: name.clone(), settings, password_hash };
                return client.call(operations::create_namespace(&new)).await.map(drop);
            }
            client.call(operations::change_namespace(name, &Change { settings, password_hash })).await.map(drop)
        }
        Action::DropNamespace(name) => client.call(operations::drop_namespace(name)).await.map(drop),
        Action::PutUser { name, is_new, change, password } => {
            let password_hash =
                password.as_ref().map(|password| user_secrets::hash_password(password.as_bytes(), &salt));
            let user = SetUser { name: is_new.then(|| name.clone()), password_hash, ..change.clone() };
            let call = if *is_new { operations::create_user(&user) } else { operations::change_user(name, &user) };
            client.call(call).await.map(drop)
        }
        Action::DropUser(name) => client.call(operations::remove_user(name)).await.map(drop),
    }
}

/// The plan of `sojourn namespace set`, and why the cluster would reject it. `password` says whether one is set or removed.
///
/// # Errors
/// The namespace does not exist, or no node answers.
pub async fn preview_namespace(
    client: &Client,
    name: &str,
    given: &BTreeMap<String, String>,
    password: Option<bool>,
) -> anyhow::Result<(Plan, Option<String>)> {
    let now = client.call(operations::get_namespace(name)).await?;
    // The node explains an invalid value.
    let spelled =
        |(name, value): (&String, &String)| (name.clone(), canonical(name, value).unwrap_or_else(|_| value.clone()));
    let wanted = BTreeMap::from_iter(given.iter().map(spelled));
    let areas =
        if wanted.contains_key("stay") { client.call(operations::get_areas()).await? } else { Areas::default() };
    let others = match wanted.contains_key("ack") {
        true => other_regions(&client.call(operations::get_regions()).await?),
        false => usize::MAX,
    };
    let known = namespace_warnings(name, Some(&now), &BTreeMap::new(), others);
    let mut plan = Plan { warnings: namespace_warnings(name, Some(&now), &wanted, others), ..Plan::default() };
    plan.warnings.retain(|warning| !known.contains(warning));

    let mut step = namespace_step(name, Some(&now), &wanted, &areas);
    if let Some(is_set) = password.filter(|is_set| *is_set || now.has_password) {
        step.fields.push(Field::new("password", now.has_password.then_some("(hidden)"), is_set.then_some("(new)")));
    }
    plan.changes.extend((!step.fields.is_empty()).then_some(step));
    let mistakes = forecast(client, &mut plan.changes).await.unwrap_or_else(|error| {
        // A node of an earlier release has no previews, and the change must still be possible.
        plan.warnings.push(first_line(&error));
        Vec::new()
    });
    Ok((plan, mistakes.into_iter().next().map(|mistake| mistake.text)))
}
