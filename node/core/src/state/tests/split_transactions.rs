//! na serves in isolation and creates two keys in one transaction. eu, which has taken over, creates one of them too.

use super::{
    rights::{EU, NA, does, promise},
    *,
};
use crate::{
    samples::{conflicts, orphaned},
    tombstones::Return,
};

/// The values of both keys in eu after the reconciliation, and the number of conflicts.
fn reconciled(in_na_at: u64, in_eu_at: u64) -> ([Option<Fields>; 2], usize) {
    let [mut na, mut eu] = [(NA, 1), (EU, 2)].map(|(region, epoch)| State::new(region, epoch));
    run(&mut na, T, "any", promise(EU, 2));
    run(&mut eu, T, "any", promise(NA, 5));
    run(&mut eu, T, "any", Op::Assume { home: NA, epoch: 5 });
    let steps = ["{a}both", "{a}partner"].map(|id| (key(id), set("na", Expiry::Default))).into();
    does(&mut na, in_na_at, "{a}both", Op::Exec { watched: Vec::new(), steps });
    does(&mut eu, in_eu_at, "{a}both", set("eu", Expiry::Default));

    run(&mut na, T + 20, "any", promise(NA, 5));
    let settle = Op::Settle {
        by: NA,
        home: NA,
        epoch: 5,
        how: Return::Merge,
        orphans: orphaned(na.unsettled_page((NA, 5), T, &Span::all_after(None), ALL).records),
        is_contested: false,
        is_unacknowledged: false,
        transactions: na.linked_keys(&[&key("{a}both")], T).into_iter().flat_map(|it| it.transactions).collect(),
        receipts: Vec::new(),
    };
    assert!(matches!(run(&mut eu, T + 20, "{a}both", settle), Outcome::Settled(_)));
    (["{a}both", "{a}partner"].map(|id| get(&eu, T + 30, id).map(|view| view.fields)), conflicts(&eu).len())
}

#[test]
fn the_later_creation_decides_for_the_whole_transaction() {
    let value = |text| Some(Fields::value(bytes(text)));
    assert_eq!(reconciled(T + 2, T + 1), ([value("na"), value("na")], 1), "only eu's value is lost");
    assert_eq!(reconciled(T + 1, T + 2), ([value("eu"), None], 2));
}
