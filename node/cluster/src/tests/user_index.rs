//! Sessions that were saved before their namespace had its `user_path`.

use super::*;
use crate::{api::revocations::revoke, cleanup::user_index::indexing_regions};
use sojourn_core::{policy::FieldsFormat, region::RegionCommand};

#[tokio::test(start_paused = true)]
async fn existing_sessions_are_indexed_and_earlier_revocations_cover_them() {
    let world = World::founded(90, 1).await;
    let (node, namespace) = (world.any(), NamespaceId(0));
    node.start_codec_tasks();
    let save = async |number, user: &str| {
        let op = set_op(format!(r#"{{"name":"{user}","id":{number}}}"#).as_bytes(), Expiry::Never);
        assert_eq!(node.store.write_one(Command::internal(key(number), op)).await, Ok(Outcome::Done));
    };
    save(0, "ann").await;
    save(1, "bob").await;
    let revoked = revoke(&node.store, (namespace, Policy::default().rules(true)), b"ann", Duration::ZERO).await;
    assert!(revoked.expect_err("no user is known yet").to_string().contains("--user-path"));
    tokio::time::sleep(Duration::from_secs(1)).await;
    save(2, "ann").await;
    for (path, users) in [("name", [None, Some("bob"), Some("ann")]), ("id", [None, Some("1"), Some("2")])] {
        let policy = Policy {
            fields: FieldsFormat::Json,
            user_path: path.to_owned(),
            ..node.host.region().namespaces[&namespace].policy.clone()
        };
        node.store
            .change_region(RegionCommand::SetNamespace { name: "default".to_owned(), policy })
            .await
            .expect("set");
        assert_eq!(indexing_regions(&node.host, &[RegionId(0)], Some(namespace)).await, [RegionId(0)]);
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert_eq!(indexing_regions(&node.host, &[RegionId(0)], Some(namespace)).await, []);
        for (number, user) in (0..).zip(users) {
            let view = node.store.read_session(key(number), Projection::Summary).await.expect("an answer");
            assert_eq!(view.map(|view| view.owner.unwrap_or_default().user), user.map(|user| user.as_bytes().into()));
        }
    }
}
