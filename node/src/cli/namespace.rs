//! `sojourn namespace`: applications and the settings of their sessions.

mod check;
mod framework;
pub(super) mod stay;
mod whereabouts;

use super::{
    client::{Client, NodeArgs},
    consent::{ConsentArgs, PlanArgs, or_why_not},
    flags::{Flags, Table},
    output::{self, table},
    password,
    residency::WaitArgs,
    settings::{Plan, preview_namespace},
    watch::Shown,
};
use clap::{Arg, Args, Subcommand};
use sojourn_admin::{
    api::{Change, Counted, Create, Created, Namespace, Which},
    operations,
};
use sojourn_core::logins::Unreadable;
use sojourn_gateway::notation::{SETTINGS, about_bytes, escape};
use std::time::Duration;

const EXAMPLES: &str = "\
Examples:
  sojourn namespace create shop --idle-timeout 30m --password
  sojourn namespace set shop --framework django --max-sessions-per-user 5 --max-lifetime 12h
  sojourn namespace set shop --fields json --user-path passport.user --label-paths role=user.role
  sojourn namespace set shop --residency area
  sojourn namespace show shop -o json";

/// Manage namespaces: one per application, each with its own timeouts, limits and password.
///
/// Namespaces are cluster-wide: a change made through any node applies in all regions.
///
/// A Redis client selects a namespace with `AUTH name password` or `SELECT db`. Otherwise it uses `default`, which
/// accepts only clients on the node's own machine until it has a password.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct NamespaceArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Create a namespace
    Create {
        /// Namespace name: 1 to 64 letters, digits, `_` or `-`
        name: String,
        #[command(flatten)]
        framework: framework::FrameworkArgs,
        #[command(flatten)]
        settings: Flags<Settings>,
        #[command(flatten)]
        password: password::PasswordArgs,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Change the settings of a namespace; omitted settings keep their values
    ///
    /// If the change would end sessions or cannot work in this cluster, the command says so first, and asks on a terminal.
    ///
    /// With --residency, the command waits until every region stores exactly the sessions that it is allowed to. Ctrl-C
    /// stops the wait but not the change; run the same command to wait again.
    Set {
        /// Namespace name
        name: String,
        #[command(flatten)]
        framework: framework::FrameworkArgs,
        #[command(flatten)]
        settings: Flags<Settings>,
        #[command(flatten)]
        password: password::PasswordArgs,
        /// Remove the password; only clients on a node's own machine are then accepted
        #[arg(long, conflicts_with = "password")]
        no_password: bool,
        #[command(flatten)]
        plan: PlanArgs,
        #[command(flatten)]
        consent: ConsentArgs,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Show all settings of a namespace, and how many of its sessions have a known user
    Show {
        /// Namespace name
        name: String,
        #[command(flatten)]
        shown: Shown,
    },
    /// Find out how a running application keeps its sessions, and print the settings that find its users
    ///
    /// Log in to the application first. The command groups a sample of the keys by pattern, changes nothing, and prints
    /// no session ids or contents.
    Check {
        /// Namespace name
        name: String,
        #[command(flatten)]
        shown: Shown,
    },
    /// Show a data residency report: what each region stores and why, and what crosses between areas
    Where {
        /// Namespace name
        name: String,
        #[command(flatten)]
        shown: Shown,
    },
    /// List namespaces
    List(Shown),
    /// Delete a namespace and all its sessions
    Drop {
        /// Namespace name
        name: String,
        #[command(flatten)]
        consent: ConsentArgs,
    },
}

/// The settings of a namespace.
#[derive(Debug)]
struct Settings;

/// Settings whose flag has the standard term as its name. The setting's own name is an alias.
pub(super) const FLAG_NAMES: [(&str, &str); 4] =
    [("stay", "residency"), ("abroad", "out-of-area"), ("seal", "encrypt"), ("travel", "rehoming")];

impl Table for Settings {
    fn flags() -> impl Iterator<Item = Arg> {
        SETTINGS.iter().map(|setting| {
            let default = match setting.name {
                "consistency" => "that of the namespace `default`".to_owned(),
                "travel" => "true, but false in some clusters from before 0.7.0".to_owned(),
                _ => (setting.show)(&sojourn_core::policy::Policy::default()),
            };
            let default = if default.is_empty() { String::new() } else { format!(" [initial value: {default}]") };
            let flag = match FLAG_NAMES.iter().find(|(name, _)| *name == setting.name) {
                Some(&(name, long)) => Arg::new(name).long(long).visible_alias(name),
                None => Arg::new(setting.name).long(setting.name.replace('_', "-")),
            };
            flag.value_name(setting.value)
                .help_heading("Settings (durations such as 30m or 14d, sizes such as 100KiB)")
                .help(format!("{}{default}", setting.help))
        })
    }
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: NamespaceArgs) -> anyhow::Result<()> {
    let client = Client::new(&args.node);
    match args.act {
        Act::Create { name, framework, settings: Flags { given: settings, .. }, password, wait } => {
            let settings = framework.complete(settings);
            let stays = stay::wanted(&settings) == Some(true);
            if stays
                && let Ok(areas) = client.call(operations::get_areas()).await
                && let Some(text) = stay::tightening(&name, &areas)
            {
                output::say(&text);
            }
            let body = Create { namespace: name.clone(), settings, password_hash: password.hash()? };
            let open = body.password_hash.is_none();
            let Created { id } = client.call(operations::create_namespace(&body)).await?;
            let note = if open {
                "\nIt has no password, so it accepts only users with a grant and clients on a node's own machine."
            } else {
                ""
            };
            output::print(&format!("Created namespace {name} with id {id}.{note}\n"))?;
            if stays { stay::wait(&client, wait, &name, true).await } else { Ok(()) }
        }
        Act::Set {
            name,
            framework,
            settings: Flags { given: settings, .. },
            password,
            no_password,
            plan,
            consent,
            wait,
        } => {
            let settings = framework.complete(settings);
            let sets_password = (no_password || password.is_wanted()).then_some(!no_password);
            anyhow::ensure!(
                !settings.is_empty() || sets_password.is_some(),
                "nothing to change: pass at least one setting; `sojourn namespace set --help` lists them"
            );
            let (preview, refusal) = preview_namespace(&client, &name, &settings, sets_password).await?;
            if plan.dry_run {
                return refusal
                    .map_or_else(|| plan.print(&preview, Plan::page), |refusal| Err(anyhow::anyhow!(refusal)));
            }
            let consequences = preview.consequences();
            if !consequences.is_empty() {
                consent.ask(&consequences)?;
            }
            let password_hash = if no_password { Some(String::new()) } else { password.hash()? };
            let stays = stay::wanted(&settings);
            let body = Change { settings, password_hash };
            let changed = client.call(operations::change_namespace(&name, &body)).await?;
            output::print(&details(&changed))?;
            let Some(stays) = stays else { return Ok(()) };
            stay::wait(&client, wait, &name, stays).await
        }
        Act::Check { name, shown } => {
            shown
                .run(
                    &client,
                    async |client: &Client| client.call(operations::check_namespace(&name)).await,
                    check::page,
                )
                .await
        }
        Act::Where { name, shown } => {
            shown
                .run(
                    &client,
                    async |client: &Client| client.call(operations::get_residency_report(&name)).await,
                    whereabouts::page,
                )
                .await
        }
        Act::Show { name, shown } => {
            shown.run(&client, async |client: &Client| Overview::of(client, &name).await, Overview::page).await
        }
        Act::List(shown) => {
            let ask = async |client: &Client| Ok(client.call(operations::list_namespaces()).await?.namespaces);
            shown.run(&client, ask, |namespaces: &Vec<Namespace>| lines(namespaces)).await
        }
        Act::Drop { name, consent } => {
            let which = Which { namespace: name.clone(), ..Which::default() };
            let counted = client.call(operations::count_sessions(&which)).await;
            // The node refuses that one, and says why.
            if name != "default" {
                consent.ask_for_name(&name, &or_why_not(counted.map(|counted| dropped(&name, counted)))?)?;
            }
            client.call(operations::drop_namespace(&name)).await?;
            output::print(&format!("Dropped namespace {name}.\n"))
        }
    }
}

/// How long `show` waits for its counts. The settings are worth showing while a shard is down.
const COUNT_TIMEOUT: Duration = Duration::from_secs(5);

/// A namespace, and what the asked region holds of it if that could be counted.
#[derive(serde::Serialize)]
struct Overview {
    #[serde(flatten)]
    namespace: Namespace,
    sessions: Option<u64>,
    sessions_with_user: Option<u64>,
    sessions_unreadable: Option<u64>,
}

impl Overview {
    async fn of(client: &Client, name: &str) -> anyhow::Result<Self> {
        let namespace = client.call(operations::get_namespace(name)).await?;
        let count = async |has_user, unreadable: Option<Unreadable>| {
            let label = unreadable.map(|cause| (escape(Unreadable::LABEL), escape(cause.name())));
            let which = Which { namespace: name.to_owned(), has_user, label, ..Which::default() };
            let counted = tokio::time::timeout(COUNT_TIMEOUT, client.call(operations::count_sessions(&which))).await;
            Some(counted.ok()?.ok()?.sessions)
        };
        let (sessions, sessions_with_user, values, users) = tokio::join!(
            count(false, None),
            count(true, None),
            count(false, Some(Unreadable::Value)),
            count(false, Some(Unreadable::User))
        );
        let sessions_unreadable = values.zip(users).map(|(values, users)| values + users);
        Ok(Self { namespace, sessions, sessions_with_user, sessions_unreadable })
    }

    fn page(&self) -> String {
        let counted = match self.sessions.zip(self.sessions_with_user) {
            Some((all, with_user)) => format!("{with_user} of {all}"),
            None => "not counted: a shard is slow or down, or an upgrade is not finalized".to_owned(),
        };
        let unreadable = self.sessions_unreadable.filter(|count| *count > 0).map_or_else(String::new, |count| {
            let name = &self.namespace.namespace;
            format!("Sessions whose user is unreadable: {count}; run `sojourn namespace check {name}`\n")
        });
        format!("{}\nSessions with a known user: {counted}\n{unreadable}", details(&self.namespace))
    }
}

/// What it means to drop a namespace.
fn dropped(name: &str, Counted { sessions, bytes }: Counted) -> String {
    let ended = match sessions {
        0 => "It has no sessions.".to_owned(),
        1 => "Its only session will be deleted in all regions.".to_owned(),
        count => {
            format!(
                "Its {count} sessions ({}) will be deleted in all regions, which logs their users out.",
                about_bytes(bytes)
            )
        }
    };
    format!("Namespace {name} will be deleted with its settings and password. {ended}\n")
}

fn lines(namespaces: &[Namespace]) -> String {
    let columns = ["NAMESPACE", ">DB", "PASSWORD", ">IDLE TIMEOUT", ">TOUCH", ">SIZE MAX", ">SESSIONS MAX", "FIELDS"];
    let rows = namespaces.iter().map(|namespace| {
        let setting = |name: &str| namespace.settings.get(name).cloned().unwrap_or_default();
        vec![
            namespace.namespace.clone(),
            setting("db"),
            if namespace.has_password { "set" } else { "none" }.to_owned(),
            setting("idle_timeout"),
            setting("touch_interval"),
            setting("size_max"),
            setting("max_sessions"),
            setting("fields"),
        ]
    });
    table(&columns, rows)
}

fn details(namespace: &Namespace) -> String {
    let password =
        if namespace.has_password { "set" } else { "none: only users with a grant and local clients are accepted" };
    let facts = [("namespace", namespace.namespace.as_str()), ("password", password)];
    let settings = SETTINGS.iter().filter_map(|setting| {
        let value = namespace.settings.get(setting.name)?;
        Some((setting.name, if value.is_empty() { "-" } else { value.as_str() }))
    });
    facts.into_iter().chain(settings).map(|(name, value)| format!("{name:<26}{value}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::written_commands::arguments;

    #[test]
    fn settings_are_flags() {
        let typed = ["namespace", "create", "shop", "--idle-timeout", "30m", "--redact", "password"];
        let NamespaceArgs { act, .. } = arguments(typed).expect("understood");
        let Act::Create { name, settings, .. } = act else { panic!("another command") };
        let expected = [("idle_timeout", "30m"), ("redact", "password")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        assert_eq!((name.as_str(), settings.given), ("shop", expected.into()));
    }

    #[test]
    fn both_names_of_a_flag_change_the_same_setting() {
        for (name, long) in FLAG_NAMES {
            for flag in [format!("--{name}"), format!("--{long}")] {
                let typed = ["namespace", "set", "shop", flag.as_str(), "value"];
                let NamespaceArgs { act, .. } = arguments(typed).expect("understood");
                let Act::Set { settings, .. } = act else { panic!("another command") };
                assert_eq!(settings.given.get(name).map(String::as_str), Some("value"), "{flag}");
            }
        }
    }

    #[test]
    fn who_drops_a_namespace_reads_whom_that_logs_out() {
        let text = dropped("shop", Counted { sessions: 12, bytes: 24 << 10 });
        assert!(
            text.ends_with("Its 12 sessions (24.0 KiB) will be deleted in all regions, which logs their users out.\n"),
            "{text}"
        );
        assert!(dropped("shop", Counted { sessions: 0, bytes: 0 }).ends_with("It has no sessions.\n"));
    }
}
