//! What a backup holds beside sessions: namespaces with their policies, and revocations.

use crate::{
    Node,
    admin::{Body, HttpError, error::other_version},
    api::{BackupHead, Create, ListRevocations, Namespace, Revocations, Revoked, fingerprints},
};
use axum::Json;
use sojourn_core::{
    Answer, Query,
    logins::Eviction,
    policy::{Consistency, LogoutAck, Stay},
    query::RevocationsOf,
    residency::is_pseudonym,
    state::UserRevocation,
};

/// How many of the 256 parts of all revocations a page has.
const PARTS_PER_PAGE: u8 = 16;

pub async fn head(node: Node) -> Json<BackupHead> {
    tracing::info!(target: "audit", "starting backup, which includes password hashes");
    let region = node.backend.region();
    let namespaces = region.namespaces.values().map(|known| {
        let Namespace { namespace, mut settings, .. } = Namespace::from(known);
        if known.policy.stay == Stay::Anywhere {
            // These mean nothing then, and earlier versions would refuse them.
            settings.retain(|name, _| !["stay", "abroad"].contains(&name.as_str()));
        }
        if known.policy.consistency == Consistency::default() {
            // Earlier versions would refuse this too.
            settings.remove("consistency");
        }
        if known.policy.logout_ack == LogoutAck::default() {
            settings.remove("logout_ack");
        }
        if known.policy.login_limits.eviction == Eviction::default() {
            settings.remove("session_eviction");
        }
        if known.policy.guest_ids.ids.is_empty() {
            settings.remove("guest_ids");
        }
        if !known.policy.session_keys.is_set() {
            settings.remove("session_keys");
        }
        let password_hash = Some(known.policy.password_hash.clone()).filter(|hash| !hash.is_empty());
        Create { namespace, settings, password_hash }
    });
    Json(BackupHead {
        world: format!("{:x}", region.world),
        fingerprints: fingerprints(&region, node.world().as_deref()),
        region: region.name.clone(),
        at: node.backend.now_ms(),
        namespaces: namespaces.collect(),
        area: super::areas::of_node(&node),
    })
}

pub async fn revocations(node: Node, Body(body): Body<ListRevocations>) -> Result<Json<Revocations>, HttpError> {
    let ListRevocations { from } = body;
    let first = from.unwrap_or(0);
    let last = first.saturating_add(PARTS_PER_PAGE - 1);
    // Every shard knows those of all users.
    let of = RevocationsOf::Parts((first..=last).collect());
    let Answer::Revocations(page) = node.backend.read_one(None, Query::Revocations { of }).await? else {
        return Err(other_version());
    };
    let region = node.backend.region();
    let shown = |UserRevocation { namespace, user, revocation }: UserRevocation| {
        // A pseudonym fits no session in the file, and its key must not be there.
        let namespace =
            region.namespaces.get(&namespace).filter(|_| !user.is_empty() && !is_pseudonym(&user))?.name.clone();
        Some(Revoked { namespace, user: (&*user).into(), revocation_epoch: revocation.epoch() })
    };
    let revocations = page.known.into_iter().filter(|one| one.revocation.epoch() > 0).filter_map(shown).collect();
    Ok(Json(Revocations { revocations, next: last.checked_add(1) }))
}
