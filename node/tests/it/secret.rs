//! A world gets another secret while its nodes run, by a change of the file that configures them. Nobody is logged out.

use sojourn_client::{Client, NewSession, SessionId};
use sojourn_test_kit::{PATIENCE, until};
use std::{fs, time::Duration};

#[tokio::test]
async fn a_secret_is_replaced_while_sessions_are_used() {
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("node.toml");
    let say = |text: String| fs::write(&file, text).expect("written");
    let [old, new] = [1, 2].map(|number| format!("{number:0>32}"));
    say(format!("world.secret = \"{old}\"\n"));
    let node = crate::spec("na", 1).flags(&["--config", &file.display().to_string()]).serve();
    let accepts = |other: &str| {
        let status = node.get("/v1/status").to_string();
        status.contains(&format!("\"other_secret\":{other}"))
    };
    let client = Client::connect([node.first().grpc.to_string()]).await.expect("a client");
    let first = begin(&client).await;

    say(format!("world.secret = \"{new}\"\nworld.secret_before = \"{old}\"\n"));
    let using = async {
        while !accepts("\"before\"") {
            let latest = begin(&client).await;
            assert!(lives(&client, &first).await && lives(&client, &latest).await);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, using).await.expect("the region signs with the next secret");
    assert!(lives(&client, &first).await);

    say(format!("world.secret = \"{new}\"\n"));
    until("the former secret is dropped", || accepts("null"));
    assert!(!lives(&client, &first).await);
    let latest = begin(&client).await;
    assert!(lives(&client, &latest).await);
}

async fn begin(client: &Client) -> SessionId {
    client.create(NewSession::new().field("cart", "pears")).await.expect("created").id
}

async fn lives(client: &Client, id: &SessionId) -> bool {
    matches!(client.get(id).await, Ok(Some(_)))
}
