//! Users are revoked while one region or another is cut off, by the call that applications make. Callers do not wait for long.

use super::Player;
use crate::{asking::create, world::Running};
use rand::RngExt;
use sojourn_cluster::{
    api::{Api, NamespaceScope},
    backend::Backend,
    geo::{
        geo_ip::Geo,
        home_choice::{DefaultRegion, HomeChooser, HomeOptions, Region, SingleRegion},
    },
};
use sojourn_core::{Expiry, Fields, Owner, region::DEFAULT_NAMESPACE, routing::Countries};
use sojourn_proto::sessions::calls::Revoke;
use std::{sync::Arc, time::Duration};

/// How long a caller waits.
const PATIENCE: Duration = Duration::from_millis(1_200);

pub async fn play(mut player: Player) {
    let Ok(geo) = Geo::built_in() else { return };
    let mut number = 0;
    while player.pause(500).await {
        number += 1;
        let user: Box<[u8]> = format!("revoked user {number}").into_bytes().into();
        for region in 0..player.regions.all.len() {
            let Some(key) = player.key("login") else { return };
            let owner = Owner { user: user.clone(), revocation_epoch: 0, ..Owner::default() };
            let op = create(Fields::new(), Expiry::Never, Some(Box::new(owner)));
            let _created = player.write_at(region, &key, op).await;
        }
        let away = player.any();
        player.cut_off(away, true);
        tokio::time::sleep(Duration::from_millis(player.rng.random_range(0..300))).await;
        let others = player.regions.others(away);
        let asked = others[player.rng.random_range(0..others.len())];
        if let Some(running) = player.node(asked) {
            player.regions.history.ledger.note(format_args!("region {asked} is asked to revoke user {number}"));
            let revoking = revoke(running.clone(), geo.clone(), user);
            let _told = running.life.spawn(tokio::time::timeout(PATIENCE, revoking)).await;
            player.regions.history.ledger.count("revocations while a region was cut off");
        }
        player.cut_off(away, false);
    }
}

async fn revoke(running: Running, geo: Arc<Geo>, user: Box<[u8]>) {
    let state = running.node.store.region();
    let here = Region { id: state.region, name: state.name.clone(), coordinates: None, open: true };
    let options = HomeOptions { countries: Countries::default(), default: DefaultRegion::Asked };
    let chooser = HomeChooser::new(geo, Arc::new(SingleRegion::new(here)), options);
    let api = Api::new(Arc::new(running.node.store.clone()), Arc::new(chooser));
    if let Some(scope) = NamespaceScope::of(&state, DEFAULT_NAMESPACE, None) {
        // Whoever is not told of it does not know whether the user is revoked, and whoever is told of it in time relies on it.
        let _told = api.revoke(&scope, Revoke { user, wait: PATIENCE }).await;
    }
}
