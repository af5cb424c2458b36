//! Files that pass, and what is said of those that do not.

use super::{
    samples::{Authority, Says},
    *,
};
use sojourn_storage::env::RealEnv;
use std::time::Instant;

fn refused(files: &Files) -> String {
    Certificates::open(&RealEnv::current(), files).expect_err("refused").to_string()
}

#[tokio::test]
async fn a_certificate_that_no_other_node_takes_is_named_with_the_mend() {
    let (directory, authority) = (tempfile::tempdir().expect("a directory"), Authority::draw());
    let place = directory.path();
    let good = authority.certify(place, &Says::default());
    assert!(Certificates::open(&RealEnv::current(), &good).is_ok());
    let until = Err(Duration::from_secs(60));
    let expired = refused(&authority.certify(place, &Says { until, ..Says::default() }));
    assert!(
        expired.contains("tls.certificate") && expired.contains("expired") && expired.contains("renew"),
        "{expired}"
    );
    let other = refused(&authority.certify(place, &Says { name: "elsewhere.example", ..Says::default() }));
    assert!(other.contains(NODE_NAME), "{other}");
    let files = authority.certify(place, &Says::default());
    std::fs::write(&files.authority, std::fs::read(&files.certificate).expect("read")).expect("written");
    let foreign = refused(&files);
    assert!(foreign.contains("tls.authority"), "{foreign}");
    std::fs::write(&files.key, "no key").expect("written");
    let strange = refused(&files);
    assert!(strange.contains("`tls.key`") && strange.contains("no private key"), "{strange}");
    let missing = refused(&Files { certificate: place.join("none"), ..files });
    assert!(missing.contains("cannot read `tls.certificate`"), "{missing}");
    let forbidden = unreadable("tls.key", Path::new("/na-1.key"), &io::ErrorKind::PermissionDenied.into()).to_string();
    assert!(forbidden.contains("`chgrp sojourn /na-1.key`"), "{forbidden}");
}

#[tokio::test]
async fn a_new_certificate_is_read_without_a_restart_and_a_bad_one_is_not_used() {
    let (directory, authority) = (tempfile::tempdir().expect("a directory"), Authority::draw());
    let files = authority.certify(directory.path(), &Says::default());
    let certificates = Certificates::open(&RealEnv::current(), &files).expect("good files");
    let config = |certificates: &Certificates| Arc::as_ptr(certificates.acceptor().config());
    let first = config(&certificates);
    std::fs::write(&files.key, "no key").expect("written");
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(config(&certificates), first, "the old one goes on");
    authority.certify(directory.path(), &Says::default());
    let began = Instant::now();
    while config(&certificates) == first {
        assert!(began.elapsed() < Duration::from_secs(120), "it is read in time");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// It would need one if the caller's first group were not the one that rustls prefers as a server.
#[tokio::test]
async fn a_handshake_between_nodes_needs_no_second_hello() {
    let directory = tempfile::tempdir().expect("a directory");
    let files = Authority::draw().certify(directory.path(), &Says::default());
    let node = Certificates::open(&RealEnv::current(), &files).expect("good files");
    let ((near, far), acceptor, connector) = (tokio::io::duplex(16 << 10), node.acceptor(), node.connector());
    let (called, _calling) = tokio::join!(acceptor.accept(far), connector.connect(node_name(), near));
    assert_eq!(called.expect("accepted").get_ref().1.handshake_kind(), Some(rustls::HandshakeKind::Full));
}

/// An authority may also certify applications: those are no nodes.
#[tokio::test]
async fn a_caller_whose_certificate_is_for_another_name_is_refused() {
    let (directory, authority) = (tempfile::tempdir().expect("a directory"), Authority::draw());
    let env = RealEnv::current();
    let files = authority.certify(directory.path(), &Says::default());
    let node = Certificates::open(&env, &files).expect("good files");
    let meets = async |calling: TlsConnector| {
        let (near, far) = tokio::io::duplex(16 << 10);
        let acceptor = node.acceptor();
        let (called, _) = tokio::join!(acceptor.accept(far), calling.connect(node_name(), near));
        called.map(drop)
    };
    meets(node.connector()).await.expect("another node");

    let files = authority.certify(directory.path(), &Says { name: "shop.example", ..Says::default() });
    let chain = certificates_in(&env, "tls.certificate", &files.certificate).expect("a certificate");
    let key = private_key_in(&env, "tls.key", &files.key).expect("a key");
    let roots = authorities_in(&env, "tls.authority", &files.authority).expect("an authority");
    let shop = ClientConfig::builder_with_provider(Arc::new(crypto_provider()))
        .with_protocol_versions(&[&TLS13])
        .expect("a version")
        .with_root_certificates(roots)
        .with_client_auth_cert(chain, key)
        .expect("a configuration");
    let refused = meets(TlsConnector::from(Arc::new(shop))).await.expect_err("no node");
    assert!(refusal(&refused).is_some_and(|reason| reason.contains(NODE_NAME)), "{refused}");
}
