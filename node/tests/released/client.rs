//! Every call of the client crate of the first release. `chaos-tests/build-released.sh` builds this program with that crate.
//!
//! It takes the gRPC addresses of nodes, and ends with an error if an answer is not what it was.

use anyhow::{Context, ensure};
use sojourn_client::{Client, Event, Expiry, Filter, NewSession, Owner, Patch, Put};
use std::time::Duration;

const WITHIN: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tokio::time::timeout(WITHIN, every_call()).await.context("an answer is missing")?
}

async fn every_call() -> anyhow::Result<()> {
    let client = Client::connect(std::env::args().skip(1)).await?;
    let user = format!("user-{}", std::process::id());
    let mut changes = client.watch();
    ensure!(changes.next().await? == Event::Started);

    let login = client.begin_login(&user).await?;
    let new = NewSession::new().field("cart", "apples").login(login).label("role", "buyer");
    let created = client.create(new.idle_timeout(Duration::from_secs(600))).await?;
    let session = client.get(&created.id).await?.context("it was just created")?;
    ensure!(session.text("cart") == Some("apples"));
    let change = loop {
        if let Event::Changed(change) = changes.next().await? {
            break change;
        }
    };
    ensure!(change.id == created.id, "another session was changed");

    let written = client.put(&created.id, Put::new().field("cart", "pears").expiry(Expiry::NamespaceDefault)).await?;
    client.patch(&created.id, Patch::new().set("theme", "dark").if_version(written.version)).await?;
    let late = client.patch(&created.id, Patch::new().set("theme", "light").if_version(written.version)).await;
    ensure!(late.is_err(), "a late patch went through");
    client.touch(&created.id).await?;
    let some = client.get_fields(&created.id, ["theme"]).await?.context("it is there")?;
    ensure!(some.text("theme") == Some("dark") && some.text("cart").is_none());

    let renamed = client.rename(&created.id).await?;
    ensure!(client.get(&created.id).await?.is_none(), "the old id still works");
    let owner = Owner { user: user.as_bytes().to_vec().into(), revocation_epoch: None, labels: Default::default() };
    client.patch(&renamed.id, Patch::new().remove("theme").owner(owner)).await?;
    let of_user = || Filter::all().user(&user);
    ensure!(client.list(of_user()).collect().await?.len() == 1);
    ensure!(client.count(of_user()).await?.sessions == 1);

    ensure!(client.revoke(&user).await?.destroyed == 1);
    ensure!(client.get(&renamed.id).await?.is_none(), "a revoked session lives");
    let gone = client.patch(&renamed.id, Patch::new().set("a", "b")).await;
    ensure!(gone.is_err(), "a write brought a revoked session back");
    let other = client.create(NewSession::new()).await?;
    ensure!(client.destroy(&other.id).await? && !client.destroy(&other.id).await?);
    println!("every call answers as it did");
    Ok(())
}
