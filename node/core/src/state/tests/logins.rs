//! A login gives a session an id, a user and fields in one step, or changes nothing.

use super::*;

fn login(to: &str, revocation_epoch: u64, theme: &str) -> Op {
    let owner = Owner { user: bytes("u"), revocation_epoch, ..Owner::default() };
    Op::Login {
        to: key(to),
        set: Fields::from_pairs([(bytes("theme"), bytes(theme))]),
        remove: vec![bytes("a")],
        if_version: None,
        expiry: Expiry::After { ms: 9_000 },
        owner: Some(Box::new(owner)),
    }
}

#[test]
fn a_login_changes_everything_or_nothing() {
    let mut state = State::new(RegionId(0), 1);
    for id in ["{x}a", "{x}taken"] {
        run(&mut state, T, id, create(Expiry::After { ms: 5_000 }));
    }
    run(&mut state, T + 1, "any", Op::Revoke { user: bytes("u"), epoch: 4, count_max: 100 });
    let before = get(&state, T + 1, "{x}a").expect("it lives");
    let large = "x".repeat(2 << 20);
    let refused = [
        ("revoked", login("{x}b", 3, "dark")),
        ("too large", login("{x}b", 4, &large)),
        ("in use", login("{x}taken", 4, "dark")),
        ("no other id", login("{x}a", 4, "dark")),
    ];
    for (why, op) in refused {
        assert!(matches!(run(&mut state, T + 2, "{x}a", op), Outcome::Refused(_)), "{why}");
        assert_eq!((get(&state, T + 2, "{x}a"), get(&state, T + 2, "{x}b")), (Some(before.clone()), None), "{why}");
    }
    assert_eq!(run(&mut state, T + 3, "{x}none", login("{x}b", 4, "dark")), Outcome::Refused(Refusal::Gone));

    let Outcome::Written { version, .. } = run(&mut state, T + 3, "{x}a", login("{x}b", 4, "dark")) else {
        panic!("logged in")
    };
    let after = get(&state, T + 3, "{x}b").expect("it lives on");
    assert_eq!(after.fields, Fields::from_pairs([(bytes("theme"), bytes("dark"))]));
    assert_eq!((after.version, after.idle_timeout_ms), (version, 9_000));
    assert_eq!(after.owner.map(|owner| owner.user), Some(bytes("u")));
    assert_eq!(get(&state, T + 3, "{x}a"), None);
}

#[test]
fn an_inspection_returns_the_value_but_is_no_use_of_the_session() {
    use crate::{Answer, Projection, Query};
    let mut state = State::new(RegionId(0), 1);
    run(&mut state, T, "s", set("v", Expiry::Default));
    let read = |now, projection| match state.query(now, &|_, _| None, &Query::Get { key: key("s"), projection }).0 {
        Answer::Record(Some(view)) => view,
        other => panic!("{other:?}"),
    };
    let whole = read(T + 1_000, Projection::Whole);
    assert_eq!(read(T + 5_000, Projection::Inspection), whole);
    assert_eq!(read(T + 6_000, Projection::LastUse).written, T + 1_000);
}
