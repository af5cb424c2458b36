//! Ends the sessions of a user except some: "log out my other devices", or an operator who keeps the customer on the phone
//! logged in.
//!
//! A revocation cannot spare a session, so each of the others is destroyed by itself. Logins that are under way go on.

use super::{Answer, Body, HttpError, namespaces, scan::Scan, sessions::command};
use crate::{
    http::{
        Node,
        api::{Destroyed, RevokeOthers},
    },
    notation::unescape,
};
use axum::{Json, extract::State, http::StatusCode};
use sojourn_core::{Key, Op, Outcome, query::Filter};

/// Sessions that are looked at at once.
const PAGE: u64 = 10_000;

pub async fn revoke_others(State(node): State<Node>, body: Body<RevokeOthers>) -> Answer<Destroyed> {
    let Json(RevokeOthers { namespace, user, except }) = body?;
    let (user, namespace) = (unescape(&user), namespaces::find(&node, &namespace)?);
    if user.is_empty() {
        return Err(HttpError::new(StatusCode::BAD_REQUEST, "nobody to revoke", "name a user"));
    }
    let except: Vec<Vec<u8>> = except.iter().map(|id| unescape(id)).collect();
    let scan = Scan::new(&node, namespace.id, Filter { user: Some(user.into()), ..Filter::default() });
    let (mut from, mut destroyed) = (scan.first(), 0);
    while let Some(place) = from {
        let (lines, next) = scan.page(place, PAGE).await?;
        let mut commands = Vec::new();
        for line in lines.iter().filter(|line| !except.iter().any(|id| **id == *line.id)) {
            commands.push(command(&node, &namespace, Key::new(namespace.id, &line.id)?, "destroyed", Op::Destroy));
        }
        for outcome in node.backend.write(commands).await {
            if let Outcome::Count(count) = outcome? {
                destroyed += count.unsigned_abs();
            }
        }
        from = next;
    }
    Ok(Json(Destroyed { destroyed }))
}
