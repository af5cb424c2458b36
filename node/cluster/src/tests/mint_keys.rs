//! Another `world.secret` comes to a region, whose nodes are restarted one by one or go on.

use super::*;
use sojourn_core::{
    Slot,
    minted_ids::{MintKey, Minted, Provenance},
    region::SaidKeys,
};

impl World {
    async fn restart_saying(&mut self, number: u64, key: &MintKey, before: Option<&MintKey>) {
        self.crash(number).await;
        self.restart(number).await;
        self.say(number, key, before);
        self.until("all nodes are back", Self::all_ready).await;
        // If the leader did too much, it would have done it by now.
        tokio::time::sleep(Duration::from_secs(10)).await;
    }

    fn say(&self, number: u64, key: &MintKey, before: Option<&MintKey>) {
        self.node(number).mint_keys.follow_secret(SaidKeys { key: key.clone(), before: before.cloned() });
    }

    /// Whether all nodes take ids of this key.
    fn takes(&self, key: &MintKey) -> bool {
        let minted = Minted { region: RegionId(0), absolute_deadline: 1_800_000_000_000 };
        let id = key.mint(NamespaceId(0), minted, 7, Slot::default());
        let mut regions = self.running.values().map(|running| running.node.store.region());
        regions.all(|region| region.provenance(NamespaceId(0), &id) == Provenance::Minted(minted))
    }
}

#[tokio::test(start_paused = true)]
async fn ids_are_good_until_no_node_says_their_secret() {
    let mut world = World::founded(76, 3).await;
    let (old, new) = (world.any().store.region().mint_key.clone(), MintKey::new([5; 32]));
    for number in 1..=3 {
        assert!(world.takes(&old));
        world.restart_saying(number, &new, Some(&old)).await;
    }
    let signs = |running: &Running| running.node.store.region().mint_key == new;
    world.until("all sign with the new key", |world| world.running.values().all(signs)).await;
    for number in 1..=3 {
        assert!(world.takes(&old) && world.takes(&new), "node {number} still says both");
        world.restart_saying(number, &new, None).await;
    }
    world.until("the old key is dropped", |world| !world.takes(&old)).await;
    assert!(world.takes(&new));
}

#[tokio::test(start_paused = true)]
async fn a_secret_is_replaced_while_all_nodes_run() {
    let world = World::founded(77, 3).await;
    let (old, new) = (world.any().store.region().mint_key.clone(), MintKey::new([5; 32]));
    (1..=3).for_each(|number| world.say(number, &old, None));
    (1..=3).for_each(|number| world.say(number, &new, Some(&old)));
    let signs = |running: &Running| running.node.store.region().mint_key == new;
    world.until("all sign with the new key", |world| world.running.values().all(signs)).await;
    (1..=2).for_each(|number| world.say(number, &new, None));
    // If the leader did too much, it would have done it by now.
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(world.takes(&old) && world.takes(&new), "a node still says both");
    world.say(3, &new, None);
    world.until("the old key is dropped", |world| !world.takes(&old)).await;
    assert!(world.takes(&new));
}
