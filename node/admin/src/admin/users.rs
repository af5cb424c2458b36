//! Users and their rights.

use super::{Answer, Body, DONE, HttpError, Node, cluster::agree};
use crate::api::{self, Done, SetUser, UserList};
use axum::{Json, extract::Path, http::StatusCode};
use sojourn_core::{
    access::{ALL_NAMESPACES, ConnectionsMax, PASSWORDS_MAX, Right, Role, Token, User, UserRefusal},
    region::{RegionCommand, RegionState},
};

pub async fn list(node: Node) -> Json<UserList> {
    let users = node.backend.region().users.iter().map(|(name, user)| shown(name, user)).collect();
    Json(UserList { users })
}

pub async fn create(node: Node, Body(mut wish): Body<SetUser>) -> Answer<api::User> {
    let name = wish.name.take().ok_or_else(|| invalid("the field `name` is required to create a user"))?;
    put(&node, name, User::default(), wish).await
}

pub async fn set(node: Node, Path(name): Path<String>, Body(wish): Body<SetUser>) -> Answer<api::User> {
    let user = node.backend.region().users.get(&name).cloned();
    let user = user.ok_or_else(|| sojourn_core::region::RegionRefusal::from(UserRefusal::Unknown(name.clone())))?;
    put(&node, name, user, wish).await
}

pub async fn forget(node: Node, Path(name): Path<String>) -> Answer<Done> {
    agree(&node, RegionCommand::DropUser { name }).await?;
    Ok(DONE)
}

async fn put(node: &Node, name: String, user: User, wish: SetUser) -> Answer<api::User> {
    let over = user.version;
    let user = changed(user, wish, &node.backend.region())?;
    let answer = shown(&name, &user);
    agree(node, RegionCommand::PutUser { name, over, user: Box::new(user) }).await?;
    Ok(Json(answer))
}

fn changed(mut user: User, wish: SetUser, region: &RegionState) -> Result<User, HttpError> {
    let SetUser {
        name: _,
        role,
        grants,
        password_hash,
        drop_old_passwords,
        token,
        drop_token,
        requests_per_s_max,
        connections_max,
    } = wish;
    if let Some(role) = role {
        let known = || Role::ALL.map(|(_, name)| name).join(", ");
        user.role =
            Role::named(&role).ok_or_else(|| invalid(&format!("invalid role {role:?}: use one of {}", known())))?;
    }
    for (namespace, right) in grants {
        if namespace != ALL_NAMESPACES && !right.eq("none") {
            region.namespace(&namespace)?;
        }
        match right.as_str() {
            "read" => drop(user.grants.insert(namespace, Right::Read)),
            "write" => drop(user.grants.insert(namespace, Right::Write)),
            "none" => drop(user.grants.remove(&namespace)),
            other => return Err(invalid(&format!("invalid permission {other:?}: use read, write or none"))),
        }
    }
    if let Some(hash) = password_hash {
        user.passwords.insert(0, hash);
        user.passwords.truncate(PASSWORDS_MAX);
    }
    if drop_old_passwords {
        user.passwords.truncate(1);
    }
    if let Some(name) = drop_token {
        user.tokens.remove(&name).ok_or_else(|| invalid(&format!("the user has no token {name}")))?;
    }
    if let Some(api::NewToken { name, hash, ends_at }) = token {
        user.tokens.insert(name, Token { hash, ends_at });
    }
    user.requests_per_s_max = requests_per_s_max.unwrap_or(user.requests_per_s_max);
    user.connections_max = connections_max.map_or(user.connections_max, ConnectionsMax);
    Ok(user)
}

fn invalid(text: &str) -> HttpError {
    HttpError::new(StatusCode::BAD_REQUEST, text, "")
}

fn shown(name: &str, user: &User) -> api::User {
    let right = |right: Right| match right {
        Right::Read => "read",
        Right::Write => "write",
    };
    api::User {
        user: name.to_owned(),
        role: user.role.name().to_owned(),
        grants: user
            .grants
            .iter()
            .map(|(namespace, granted)| (namespace.clone(), right(*granted).to_owned()))
            .collect(),
        passwords: user.passwords.len(),
        tokens: user.tokens.iter().map(|(name, token)| (name.clone(), token.ends_at)).collect(),
        requests_per_s_max: user.requests_per_s_max,
        connections_max: user.connections_max.0,
    }
}
