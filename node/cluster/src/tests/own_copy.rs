//! A follower answers the read of a large session from its replica, but only with the leader's version.

use super::*;

const BYTES: usize = 40 << 10;

fn save(byte: u8) -> Command {
    let mut command = set(0, 0);
    if let Op::Set { value, .. } = &mut command.op {
        *value = vec![byte; BYTES].into();
    }
    command.rules.size_bytes_max = u64::MAX;
    command
}

#[tokio::test(start_paused = true)]
async fn a_large_session_is_sent_to_a_follower_only_if_its_replica_is_behind() {
    let world = World::balanced(93).await;
    let shard = world.any().store.region().slots.shard(key(0).slot());
    let leader = world.leader(shard.0).expect("a leader");
    let [at_leader, at_follower] = [leader, leader % 3 + 1].map(|node| world.node(node).pipeline());
    let replica = world.node(leader % 3 + 1).host.sessions(shard).expect("a replica");
    // The length and last byte of the value, and whether it is the very memory of the follower's replica.
    let read = async || {
        let query = Query::Get { key: key(0), projection: Projection::Whole };
        let Ok(Answer::Record(view)) = at_follower.read_one(None, query).await else { panic!("no answer") };
        let (view, own) = (view?, replica.record(&key(0))?);
        let (value, own) = (view.fields.get(b"").expect("a value"), own.fields().and_then(|fields| fields.get(b"")));
        Some((value.len(), value[BYTES - 1], own.is_some_and(|own| std::ptr::eq(own, value))))
    };
    assert_eq!(at_leader.write_one(save(1)).await, Ok(Outcome::Done));
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(read().await, Some((BYTES, 1, true)));

    // A follower learns that an entry is committed a few milliseconds after the client.
    for byte in 2..6 {
        assert_eq!(at_leader.write_one(save(byte)).await, Ok(Outcome::Done));
        assert_eq!(read().await, Some((BYTES, byte, false)));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    at_leader.write_one(Command { op: Op::Destroy, ..set(0, 0) }).await.expect("deleted");
    assert_eq!(read().await, None);
}
