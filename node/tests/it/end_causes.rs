//! `SOJOURN.ENDED` tells why a session has ended.

use sojourn_test_kit::{cluster::na, until};

/// With four nodes, each shard has no replica on one of them.
const NODES: u16 = 4;

#[test]
#[ignore = "starts four nodes: run by .ci/full"]
fn every_node_tells_why_a_session_has_ended() {
    let cluster = &crate::spec("na", NODES.into()).dev();
    for (command, reply) in [
        ("SET living x", "+OK"),
        ("SET expired x PX 1", "+OK"),
        ("SET renamed x", "+OK"),
        ("RENAME renamed successor", "+OK"),
        ("SET revoked x", "+OK"),
        ("SOJOURN.SETUSER revoked ann", ":1"),
        // The revocation of an earlier session under the same id does not count.
        ("SET deleted x", "+OK"),
        ("SOJOURN.SETUSER deleted ann", ":1"),
        ("SOJOURN.REVOKE ann", ":2"),
        ("SOJOURN.RESTART deleted 100", ":1"),
        ("DEL deleted", ":1"),
    ] {
        assert_eq!(cluster.served_at(na(0), command), reply, "{command}");
    }
    for port in (0..NODES).map(na) {
        for cause in ["expired", "renamed", "revoked", "deleted"] {
            until(cause, || cluster.served_at(port, &format!("SOJOURN.ENDED {cause}")) == cause);
        }
        for key in ["living", "unknown"] {
            assert_eq!(cluster.served_at(port, &format!("SOJOURN.ENDED {key}")), "$-1");
        }
    }
}
