//! Writes the cluster's settings as TOML. The text depends on the settings alone, so that equal clusters give equal files.

use super::{
    cluster::{Current, policy_of},
    step::policy_values,
};
use sojourn_admin::api::{LossPolicy, Namespace, User};
use sojourn_gateway::notation::SETTINGS;
use std::collections::BTreeSet;

const HEAD: &str = "\
# The settings of a Sojourn cluster. Compare them with `sojourn settings diff FILE`, and apply them with
# `sojourn settings apply FILE`. A key that is omitted keeps its value. Nothing is removed without --prune.
#
# Passwords are references: { env = \"VARIABLE\" } or { file = \"path\" }. Tokens are not part of this file.
";

const POLICY: &str = "
# Failover and failback are automatic, or started by an operator. The lease is how long a region may accept writes
# without contact with the others. `sojourn region policy --help` describes each key.
[policy]
";

const AREAS: &str = "\n# Data residency areas and their regions.\n[areas]\n";

const USERS: &str = "
# Roles are application, viewer, operator and admin. Grants are read or write, by namespace; \"*\" means all.
# Limits apply per node; 0 means none.";

pub fn text(current: &Current) -> String {
    let (mut text, mut variables) = (HEAD.to_owned(), BTreeSet::new());
    if let Some(policy) = policy_of(&current.regions) {
        text += POLICY;
        text += &policy_lines(&policy);
    }
    if !current.areas.areas.is_empty() {
        text += AREAS;
    }
    for (area, regions) in &current.areas.areas {
        let regions = Vec::from_iter(BTreeSet::from_iter(regions).into_iter().map(|region| quoted(region)));
        text += &format!("{} = [{}]\n", key(area), regions.join(", "));
    }
    for (at, namespace) in current.namespaces.iter().enumerate() {
        text += &namespace_table(namespace, at == 0, &mut variables);
    }
    if !current.users.is_empty() {
        text += USERS;
    }
    text.extend(current.users.iter().map(|user| user_table(user, &mut variables)));
    text
}

fn policy_lines(policy: &LossPolicy) -> String {
    policy_values(policy).into_iter().filter_map(|(name, text)| Some(format!("{name} = {}\n", value(&text?)))).collect()
}

/// Every setting is written, because the initial values depend on the release that bootstrapped a cluster.
fn namespace_table(namespace: &Namespace, explains: bool, variables: &mut BTreeSet<String>) -> String {
    let mut text = format!("\n[namespaces.{}]\n", key(&namespace.namespace));
    if namespace.has_password {
        text += &password("NAMESPACE", &namespace.namespace, variables);
    }
    for setting in SETTINGS {
        let Some(shown) = namespace.settings.get(setting.name) else { continue };
        if explains {
            text += &format!("# {}.\n", setting.help);
        }
        text += &format!("{} = {}\n", setting.name, value(shown));
    }
    // Those of a newer release. Leaving them out would lose them silently.
    let unknown = namespace.settings.iter().filter(|(name, _)| SETTINGS.iter().all(|setting| setting.name != *name));
    text.extend(unknown.map(|(name, shown)| format!("{} = {}\n", key(name), value(shown))));
    text
}

fn user_table(user: &User, variables: &mut BTreeSet<String>) -> String {
    let User { user: name, role, grants, passwords, tokens: _, requests_per_s_max, connections_max } = user;
    let password = if *passwords > 0 { password("USER", name, variables) } else { String::new() };
    let grants = Vec::from_iter(grants.iter().map(|(namespace, right)| format!("{} = \"{right}\"", key(namespace))));
    let grants = if grants.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", grants.join(", ")) };
    format!(
        "\n[users.{}]\n{password}role = \"{role}\"\ngrants = {grants}\nrequests_per_second = {requests_per_s_max}\n\
         connections = {connections_max}\n",
        key(name)
    )
}

/// `a-b` and `a_b` get different variables, or they would end up with the same password.
fn password(kind: &str, name: &str, taken: &mut BTreeSet<String>) -> String {
    let name = name.to_ascii_uppercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
    let (mut variable, mut number) = (format!("{kind}_{name}_PASSWORD"), 1);
    while !taken.insert(variable.clone()) {
        number += 1;
        variable = format!("{kind}_{name}_PASSWORD_{number}");
    }
    format!("password = {{ env = \"{variable}\" }}\n")
}

fn key(name: &str) -> String {
    let is_bare = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if is_bare { name.to_owned() } else { quoted(name) }
}

fn value(text: &str) -> String {
    let is_bare = text.parse::<bool>().is_ok() || text.parse::<i64>().is_ok_and(|number| number.to_string() == text);
    if is_bare { text.to_owned() } else { quoted(text) }
}

fn quoted(text: &str) -> String {
    toml::Value::from(text).to_string()
}
