//! Fields against a plain sorted map, small and large.

use super::{Edit, Fields};
use crate::stored_form::{self, head};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};

type Model = BTreeMap<Vec<u8>, Vec<u8>>;

fn fields(model: &Model) -> Fields {
    Fields::from_pairs(model.iter().map(|(name, value)| (name.as_slice().into(), value.as_slice().into())))
}

fn model(fields: &Fields) -> Model {
    fields.iter().map(|(name, value)| (name.to_vec(), value.to_vec())).collect()
}

fn any_model() -> impl Strategy<Value = Model> {
    proptest::collection::btree_map(
        "[a-e]{0,2}".prop_map(String::into_bytes),
        "[xy]{0,3}".prop_map(String::into_bytes),
        0..8,
    )
}

proptest! {
    #[test]
    fn fields_are_a_sorted_map(one in any_model(), two in any_model(), name in "[a-e]{0,2}") {
        let (ours, theirs, name) = (fields(&one), fields(&two), name.as_bytes());
        prop_assert_eq!(&model(&ours), &one);
        prop_assert_eq!(ours.len(), one.len());
        prop_assert_eq!(ours.get(name), one.get(name).map(Vec::as_slice));
        let bytes: usize = one.iter().map(|(name, value)| name.len() + value.len() + 2).sum();
        prop_assert_eq!(ours.bytes(), bytes as u64);
        prop_assert!(ours.iter().rev().eq(one.iter().rev().map(|(name, value)| (&name[..], &value[..]))));
        let mut both = one.clone();
        both.extend(two.clone());
        prop_assert_eq!(&model(&ours.with(&theirs)), &both);
        let mut rest = one.clone();
        rest.retain(|name, _| !two.contains_key(name));
        prop_assert_eq!(&model(&ours.without(theirs.iter().map(|(name, _)| name))), &rest);
        let (mut changed, mut expected) = (ours.clone(), one.clone());
        prop_assert_eq!(changed.insert(name.into(), b"z"[..].into()).map(Vec::from), expected.insert(name.to_vec(), b"z".to_vec()));
        prop_assert_eq!(&model(&changed), &expected);
        let (mut changed, mut expected) = (ours, one);
        prop_assert_eq!(changed.remove(name).map(Vec::from), expected.remove(name));
        prop_assert_eq!(&model(&changed), &expected);
    }
}

/// Names of a large map, and values or removals. There are more removals later, so that it grows and shrinks again.
fn any_changes() -> impl Strategy<Value = Vec<(Vec<u8>, Option<Vec<u8>>)>> {
    let change = |removals: u32| {
        let name = (0..400_u32).prop_map(|name| name.to_string().into_bytes());
        let length = prop_oneof![100 => 0..200_usize, 1 => 3_000..6_000_usize];
        let value = length.prop_map(|length| Some([&head(1, 9)[..], &vec![b'x'; length]].concat()));
        (name, prop_oneof![10 => value, removals => Just(None)])
    };
    let changes = |removals, count: std::ops::Range<usize>| proptest::collection::vec(change(removals), count);
    (changes(1, 300..600), changes(200, 0..900)).prop_map(|(grown, shrunk)| [grown, shrunk].concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn large_fields_are_a_sorted_map_too(changes in any_changes(), at_once in 1_usize..20) {
        let (mut changed, mut expected, mut stored) = (Fields::new(), Model::new(), BTreeMap::new());
        for changes in changes.chunks(at_once) {
            let set: Vec<_> = changes.iter().filter_map(|(name, value)| Some((&name[..], value.as_deref()?))).collect();
            let removed: Vec<_> = changes.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| &name[..]).collect();
            expected.extend(set.iter().map(|(name, value)| (name.to_vec(), value.to_vec())));
            expected.retain(|name, _| !removed.contains(&&name[..]));
            let before = (changed.clone(), model(&changed));
            changed = changed.with(&Fields::from_slices(set)).without(removed);
            let differing = before.1.keys().chain(expected.keys()).filter(|name| before.1.get(*name) != expected.get(*name));
            let differing: BTreeSet<&[u8]> = differing.map(Vec::as_slice).collect();
            if let Some(names) = changed.changed_names(&before.0) {
                prop_assert!(names.iter().map(|name| &**name).eq(differing.iter().copied()));
            }
            prop_assert_eq!(Edit::of(&changed, differing).applied_to(&before.0), Some(changed.clone()));
            let [removed, added] = Fields::changed_blocks(Some(&before.0), Some(&changed));
            removed.iter().for_each(|block| drop(stored.remove(block.first_name())));
            stored.extend(added.iter().map(|block| (block.first_name().to_vec(), block.fields())));
            let loaded = Fields::from_blocks(stored.values().rev().cloned());
            prop_assert_eq!(loaded.as_ref().and_then(Fields::layout_hash), changed.layout_hash());
            prop_assert!(loaded.map_or(stored.is_empty(), |loaded| loaded == changed));
            prop_assert_eq!(model(&before.0), before.1, "readers keep what they have");
            prop_assert_eq!(&model(&changed), &expected);
            prop_assert_eq!(&changed, &fields(&expected));
            let bytes: usize = expected.iter().map(|(name, value)| name.len() + value.len() + 2).sum();
            prop_assert_eq!(changed.bytes(), bytes as u64);
            let plain_bytes: usize = expected.keys().map(|name| name.len() + 9 + 2).sum();
            prop_assert_eq!(stored_form::plain_bytes(&changed), plain_bytes as u64);
            prop_assert!(changes.iter().all(|(name, _)| changed.get(name) == expected.get(name).map(Vec::as_slice)));
            prop_assert!(changed.memory_bytes() <= 2 * changed.bytes() + 1_000);
        }
    }
}

#[test]
fn the_last_of_equal_names_wins() {
    let pairs = [("b", "1"), ("a", "2"), ("b", "3"), ("a", "4")];
    let fields = Fields::from_pairs(pairs.map(|(name, value)| (name.as_bytes().into(), value.as_bytes().into())));
    assert_eq!((fields.len(), fields.get(b"a"), fields.get(b"b")), (2, Some(&b"4"[..]), Some(&b"3"[..])));
}

#[test]
fn many_and_large_fields_fit() {
    for (count, length) in [(1, 70_000), (70_000, 1), (300, 300)] {
        let names: Vec<String> = (0..count).map(|number| format!("{number:06}")).collect();
        let value = vec![b'x'; length];
        let fields = Fields::from_slices(names.iter().map(|name| (name.as_bytes(), &value[..])).collect());
        assert_eq!(fields.len(), count);
        assert!(names.iter().all(|name| fields.get(name.as_bytes()) == Some(&value)));
        assert_eq!(fields.get(b"none"), None);
    }
}

#[test]
fn versions_of_a_deep_tree_share_all_but_the_changed_blocks() {
    let name = |number: u32| format!("{:08}", number.wrapping_mul(2_654_435_761) % 100_000_000).into_bytes();
    let value = [b'x'; 200];
    let (mut changed, mut expected) = (Fields::new(), Model::new());
    for (number, is_added) in (0..12_000).map(|number| (number, true)).chain((0..6_000).map(|number| (number, false))) {
        let (before, name) = (changed.clone(), name(number));
        if is_added {
            changed.insert(name.clone().into(), value.into());
            expected.insert(name.clone(), value.into());
        } else {
            changed.remove(&name);
            expected.remove(&name);
        }
        if number >= 100 {
            assert!(changed.unshared_bytes(&before) < 3_000);
            assert_eq!(changed.changed_names(&before), Some(vec![name.into()]));
        }
    }
    assert!(model(&changed) == expected);
    assert!(expected.keys().enumerate().all(|(at, name)| changed.at(at) == Some((name, &value))));
}
