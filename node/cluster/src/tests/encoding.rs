//! Sessions as gateways write and read them.

use super::*;
use sojourn_core::stored_form;

#[tokio::test(start_paused = true)]
async fn a_value_that_looks_like_a_stored_one_is_like_any_other() {
    let world = World::founded(72, 1).await;
    let pipeline = world.node(1).pipeline();
    let write = |op| pipeline.write(vec![Command { op, ..set(0, 0) }]);
    let value: Box<[u8]> = [&stored_form::head(2, 9)[..], b"of a client"].concat().into();
    assert_eq!(write(set_op(&value, Expiry::Never)).await.pop(), Some(Ok(Outcome::Done)));

    let to = Key::new(NamespaceId(0), b"{key-0}").expect("an id in the same slot");
    let renamed = write(Op::Rename { to: to.clone(), replace: false }).await.pop();
    assert_eq!(renamed, Some(Ok(Outcome::Count(1))));
    let other = Key::new(NamespaceId(0), b"{key-0}other").expect("an id");
    let append = Command { key: other.clone(), op: Op::Append { value: value.clone() }, ..set(0, 0) };
    assert_eq!(pipeline.write(vec![append]).await.pop(), Some(Ok(Outcome::Count(value.len() as i64))));

    // The same among other commands, of which some are about the same session.
    let third = Key::new(NamespaceId(0), b"{key-0}third").expect("an id");
    let append = |value: &[u8]| Command { key: third.clone(), op: Op::Append { value: value.into() }, ..set(0, 0) };
    let (length, done) = (value.len() as i64, || Ok(Outcome::Done));
    let counts = [length, length + 1, length + 2].map(|length| Ok(Outcome::Count(length)));
    let [first, second, last] = counts;
    assert_eq!(pipeline.write(vec![append(&value), append(b"x"), set(1, 1)]).await, [first, second, done()]);
    assert_eq!(pipeline.write(vec![append(b"x"), set(1, 1)]).await, [last, done()]);

    for key in [to, other] {
        let view = pipeline.read_session(key, Projection::Whole).await.expect("an answer").expect("a session");
        assert_eq!(view.fields.get(b""), Some(&*value));
    }
}

#[tokio::test(start_paused = true)]
async fn what_is_prepared_gets_its_turn_after_others_who_keep_writing() {
    let world = World::balanced(73).await;
    let shard = world.any().store.region().slots.shard(key(0).slot());
    let leader = world.leader(shard.0).expect("a leader");
    let other = (1..=3).find(|number| *number != leader).expect("another");
    assert_eq!(world.node(leader).store.write(vec![set(0, 0)]).await, [Ok(Outcome::Done)]);
    // An entry with a write is always on its way, so whatever is read is old by the time that something follows from it.
    let calm = Instant::now() + Duration::from_millis(500);
    let others = (0..8).map(|_| async {
        while Instant::now() < calm {
            world.node(leader).store.write(vec![set(0, 0)]).await;
        }
    });
    let value: Box<[u8]> = stored_form::head(2, 9).into();
    let length = (size_of::<u64>() + value.len()) as i64;
    let appended = world.node(other).pipeline().write(vec![Command { op: Op::Append { value }, ..set(0, 0) }]);
    let (appended, _) = tokio::join!(appended, futures::future::join_all(others));
    assert_eq!(appended, [Ok(Outcome::Count(length))]);
}
