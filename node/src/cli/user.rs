//! `sojourn user`: who may use a world, and for what.

use super::{
    client::{Client, NodeArgs},
    flags::duration,
    machine::{now_ms, random},
    output::{self, joined, or_dash, table},
    password,
    watch::Shown,
};
use anyhow::ensure;
use clap::{Args, Subcommand, ValueEnum};
use sojourn_admin::{
    api::{NewToken, SetUser, User},
    operations,
};
use sojourn_cluster::api::user_secrets;

const EXAMPLES: &str = "\
Examples:
  sojourn user create shop --grant shop:write --password      # an application
  sojourn user create ada --role operator --password          # an on-call engineer
  sojourn user set shop --password                            # add a new password; the old one still works
  sojourn user set shop --only-new-password                   # revoke the old password
  sojourn user token shop deploys --for 90d                   # a token for automation";

/// Manage users and access control: roles for people, namespace grants for applications.
///
/// Users are cluster-wide. Redis clients authenticate with `AUTH name password`; gRPC clients and this CLI use a
/// password or a token. Clients on a node's own machine need no authentication unless the node has
/// `trust_loopback = false`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct UserArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Create a user
    Create {
        /// User name: 1 to 64 letters, digits or any of `_ - . @`
        name: String,
        #[command(flatten)]
        rights: Rights,
    },
    /// Change a user; omitted settings keep their values
    Set {
        /// User name
        name: String,
        #[command(flatten)]
        rights: Rights,
        /// Complete a password rotation: accept only the newest password
        #[arg(long)]
        only_new_password: bool,
    },
    /// Create an access token for automation and print it; it is shown only once
    Token {
        /// User that the token authenticates as
        user: String,
        /// Token name
        name: String,
        /// Token lifetime, such as 90d
        #[arg(long = "for", value_name = "DURATION", default_value = "90d", value_parser = duration)]
        lifetime_ms: u64,
        /// Revoke the token instead of creating it
        #[arg(long)]
        drop: bool,
    },
    /// List users
    List(Shown),
    /// Delete a user and close their open connections
    Drop {
        /// User name
        name: String,
    },
}

/// What a user may do with the cluster.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum RoleName {
    /// Only the namespace access given by --grant
    Application,
    /// Read cluster state, but not session contents
    Viewer,
    /// Also delete sessions, move load, fail over regions and change namespaces
    Operator,
    /// Also manage users, export, import, back up and restore
    Admin,
}

#[derive(Debug, Args)]
struct Rights {
    /// Role of the user [default for a new user: application]
    #[arg(long, value_enum)]
    role: Option<RoleName>,
    /// Namespace access, such as shop:write,blog:read; the namespace `*` means all, and the right `none` revokes access
    #[arg(long, value_name = "NAMESPACE:RIGHT,...", value_delimiter = ',', value_parser = grant)]
    grant: Vec<(String, String)>,
    /// Rate limit for the user, in requests per second per node; 0 for no limit
    #[arg(long, value_name = "NUMBER")]
    requests_per_second: Option<u32>,
    /// Maximum concurrent connections of the user per node, across all protocols; 0 for no limit
    #[arg(long, value_name = "NUMBER")]
    connections: Option<u32>,
    /// Set a password, read from SOJOURN_NEW_PASSWORD, else a prompt, else the first line of standard input
    #[arg(long)]
    password: bool,
}

/// The environment variable that may contain a new password.
const VARIABLE: &str = "SOJOURN_NEW_PASSWORD";

fn grant(text: &str) -> Result<(String, String), String> {
    match text.rsplit_once(':') {
        Some((namespace, right @ ("read" | "write" | "none"))) => Ok((namespace.to_owned(), right.to_owned())),
        Some(_) | None => Err("expected a namespace and read, write or none, such as shop:write".to_owned()),
    }
}

impl Rights {
    fn wish(self) -> anyhow::Result<SetUser> {
        let role = self.role.and_then(|role| role.to_possible_value()).map(|role| role.get_name().to_owned());
        let hash = || anyhow::Ok(user_secrets::hash_password(password::new_secret(VARIABLE)?.as_bytes(), &random()?));
        Ok(SetUser {
            role,
            grants: self.grant.into_iter().collect(),
            password_hash: self.password.then(hash).transpose()?,
            requests_per_s_max: self.requests_per_second,
            connections_max: self.connections,
            ..SetUser::default()
        })
    }
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: UserArgs) -> anyhow::Result<()> {
    let client = Client::new(&args.node);
    match args.act {
        Act::Create { name, rights } => {
            let wish = SetUser { name: Some(name), ..rights.wish()? };
            let user = client.call(operations::create_user(&wish)).await?;
            let next = if user.passwords == 0 { next_steps(&user.user) } else { String::new() };
            output::print(&format!("{}{next}", table_of(&[user])))
        }
        Act::Set { name, rights, only_new_password } => {
            let wish = SetUser { drop_old_passwords: only_new_password, ..rights.wish()? };
            ensure!(wish != SetUser::default(), "nothing to change: `sojourn user set --help` lists the options");
            let user = client.call(operations::change_user(&name, &wish)).await?;
            output::print(&table_of(&[user]))
        }
        Act::Token { user, name, drop: true, .. } => {
            let wish = SetUser { drop_token: Some(name.clone()), ..SetUser::default() };
            client.call(operations::change_user(&user, &wish)).await?;
            output::print(&format!("Revoked token {name} of user {user}.\n"))
        }
        Act::Token { user, name, lifetime_ms, drop: false } => {
            let token = user_secrets::token(&user, &random()?);
            let ends_at = now_ms().saturating_add(lifetime_ms);
            let hash = user_secrets::hash_token(token.as_bytes());
            let wish = SetUser { token: Some(NewToken { name, hash, ends_at }), ..SetUser::default() };
            client.call(operations::change_user(&user, &wish)).await?;
            output::print(&format!("{token}\n"))
        }
        Act::List(shown) => {
            let ask = async |client: &Client| Ok(client.call(operations::list_users()).await?.users);
            shown.run(&client, ask, |users: &Vec<User>| table_of(users)).await
        }
        Act::Drop { name } => {
            client.call(operations::remove_user(&name)).await?;
            output::print(&format!("Deleted user {name}.\n"))
        }
    }
}

fn next_steps(name: &str) -> String {
    format!(
        "\n{name} cannot log in without a password or token. To set a password: sojourn user set {name} --password\n"
    )
}

fn table_of(users: &[User]) -> String {
    let columns = ["USER", "ROLE", "GRANTS", ">PASSWORDS", "TOKENS", ">REQUESTS/S", ">CONNECTIONS"];
    let rows = users.iter().map(|user| {
        let grants = user.grants.iter().map(|(namespace, right)| format!("{namespace}:{right}"));
        let tokens = user.tokens.keys().cloned().collect::<Vec<_>>();
        let limit = |max: u32| or_dash((max > 0).then_some(max));
        vec![
            user.user.clone(),
            user.role.clone(),
            joined(&grants.collect::<Vec<_>>(), ","),
            user.passwords.to_string(),
            joined(&tokens, ","),
            limit(user.requests_per_s_max),
            limit(user.connections_max),
        ]
    });
    table(&columns, rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_are_read_as_typed() {
        assert_eq!(grant("shop:write"), Ok(("shop".to_owned(), "write".to_owned())));
        assert_eq!(grant("*:read"), Ok(("*".to_owned(), "read".to_owned())));
        assert!(grant("shop").is_err() && grant("shop:all").is_err());
    }
}
