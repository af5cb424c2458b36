//! `ACL`, as far as clients and tools ask. Users are managed with `sojourn user`, so that every region has them.

use super::describe::{categories, of_category};
use crate::{
    call::Call,
    command_plan::{Plan, Planned},
    command_table::{SERVER, Spec, flag::*},
    error::Error,
};
use sojourn_core::access::{ALL_NAMESPACES, Right, Role, User};
use std::{collections::BTreeSet, iter};

pub const COMMANDS: &[Spec] =
    &[SERVER.parent("acl", "6.0.0", "A container for access control commands.").subcommands(ACL)];

const ACL: &[Spec] = &[
    SERVER.command("acl|whoami", 2, whoami).flags(NOSCRIPT | LOADING | STALE).docs(
        "6.0.0",
        "",
        "Returns the connection's user name, or its namespace name if it has no user.",
    ),
    SERVER.command("acl|users", 2, users).flags(OPERATORS).docs("6.0.0", "", "Returns the names of all users."),
    SERVER.command("acl|list", 2, list).flags(OPERATORS).docs("6.0.0", "", "Describes all users."),
    SERVER.command("acl|getuser", 3, get_user).flags(OPERATORS).docs("6.0.0", "username", "Describes a user."),
    SERVER.command("acl|cat", -2, cat).flags(NOSCRIPT | LOADING | STALE).docs(
        "6.0.0",
        "[category]",
        "Lists the command categories, or the commands in one category.",
    ),
    SERVER.command("acl|setuser", -3, elsewhere).flags(OPERATORS).docs("6.0.0", "username [rule ...]", "Is refused."),
    SERVER.command("acl|deluser", -3, elsewhere).flags(OPERATORS).docs(
        "6.0.0",
        "username [username ...]",
        "Is refused.",
    ),
];

fn whoami(call: &mut Call<'_>) -> Planned {
    let name = match &call.session.login {
        Some(login) => login.name.to_string(),
        None => call.namespace()?.name.clone(),
    };
    call.reply.bulk(name.as_bytes());
    Ok(Plan::Done)
}

/// The users that the connection may see: all for operators, else only its own. Without a login that is the one that `ACL WHOAMI` names.
fn visible(call: &Call<'_>) -> Result<Vec<(String, User)>, Error> {
    let users = &call.session.region().users;
    let all = || users.iter().map(|(name, user)| (name.clone(), user.clone()));
    Ok(match &call.session.login {
        Some(login) if login.user.role < Role::Operator => all().filter(|(name, _)| *name == *login.name).collect(),
        Some(_) => all().collect(),
        None => {
            let nobody = User { grants: [(ALL_NAMESPACES.to_owned(), Right::Write)].into(), ..User::default() };
            let own = call.namespace()?.name.clone();
            let others = all().filter(|(name, _)| call.session.is_trusted && *name != own).collect::<Vec<_>>();
            iter::once((own.clone(), nobody)).chain(others).collect()
        }
    })
}

fn users(call: &mut Call<'_>) -> Planned {
    let users = visible(call)?;
    call.reply.bulks(users.iter().map(|(name, _)| name));
    Ok(Plan::Done)
}

fn list(call: &mut Call<'_>) -> Planned {
    let users = visible(call)?;
    let lines = users.iter().map(|(name, user)| format!("user {name} on sanitize-payload ~* &* {}", commands(user)));
    call.reply.bulks(lines);
    Ok(Plan::Done)
}

/// What a user may do, as a rule of Redis. Which namespaces are granted has no counterpart there.
fn commands(user: &User) -> &'static str {
    match user.grants.values().max() {
        Some(Right::Write) => "+@all",
        Some(Right::Read) => "-@all +@read +@connection",
        None => "-@all",
    }
}

fn get_user(call: &mut Call<'_>) -> Planned {
    let name = String::from_utf8_lossy(call.args.at(2)).into_owned();
    let Some((_, user)) = visible(call)?.into_iter().find(|(known, _)| *known == name) else {
        call.reply.null();
        return Ok(Plan::Done);
    };
    let namespaces: Vec<&str> = user.grants.keys().map(String::as_str).filter(|name| *name != ALL_NAMESPACES).collect();
    let all = user.grants.contains_key(ALL_NAMESPACES);
    call.reply.map(6);
    call.reply.named("flags").bulks(["on", "sanitize-payload"].iter());
    // Their hashes are not for clients.
    call.reply.named("passwords").array(0);
    call.reply.named("commands").bulk(commands(&user).as_bytes());
    call.reply.named("keys").bulk(if all { "~*".to_owned() } else { namespaces.join(" ") }.as_bytes());
    call.reply.named("channels").bulk(b"&*");
    call.reply.named("selectors").array(0);
    Ok(Plan::Done)
}

fn cat(call: &mut Call<'_>) -> Planned {
    let found: BTreeSet<&str> = match call.args.get(2) {
        None => super::all().flat_map(categories).map(|category| &category[1..]).collect(),
        Some(wanted) => of_category(wanted).map(|spec| spec.name).collect(),
    };
    if found.is_empty() {
        return Err(format!("ERR Unknown category '{}'", String::from_utf8_lossy(call.args.at(2))).into());
    }
    call.reply.bulks(found.iter());
    Ok(Plan::Done)
}

fn elsewhere(_call: &mut Call<'_>) -> Planned {
    Err(Error::new(
        "ERR ACL changes are not supported: manage users with `sojourn user create|set|drop`, which applies to all \
         nodes and regions",
    ))
}

/// Refuses what a user may not do, with Redis's text.
pub fn no_permission(user: &str, spec: &Spec) -> Error {
    format!("NOPERM User {user} has no permissions to run the '{}' command", spec.name).into()
}
