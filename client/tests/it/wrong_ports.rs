//! What is told to whoever connects to the wrong port, or names a namespace that is not there.

use crate::region::{SOON, shared};
use sojourn_client::{Client, Error};

#[tokio::test]
async fn a_wrong_port_names_the_right_one() {
    let region = shared().await;
    let right = region.address(0);
    let port = format!("gRPC port is {}", right.rsplit(':').next().expect("a port"));
    for (wrong, clients) in
        [region.resp(0), region.http(0)].map(|address| address.to_string()).into_iter().zip(["Redis clients", "HTTP"])
    {
        let refused = Client::builder([&wrong]).deadline(SOON / 10).connect().await.err();
        let Some(Error::Refused { text, .. }) = &refused else { panic!("{wrong}: {refused:?}") };
        assert!(text.contains(clients) && text.ends_with(&port), "{text}");
        Client::builder([&wrong, &right]).deadline(SOON).connect().await.expect("one right address is enough");
    }
}

#[tokio::test]
async fn a_missing_namespace_says_how_to_make_it() {
    let refused = shared().await.builder("missing").connect().await.err().expect("there is none").to_string();
    assert!(refused.contains("`sojourn namespace create missing`"), "{refused}");
}
