//! Which requests of a batch depend on each other.

use crate::{Command, Key};
use std::collections::BTreeMap;

/// How many of the first commands may share a log entry. A command is refused if any of its keys is elsewhere, and is then sent
/// there. So a later one that shares some of its keys but lacks others could be applied before it.
pub fn ordered_prefix<'a>(commands: impl IntoIterator<Item = &'a Command>) -> usize {
    let (mut groups, mut group_of) = (Vec::<Vec<&Key>>::new(), BTreeMap::<&Key, usize>::new());
    let fits = |command: &&'a Command| {
        if groups.is_empty() && !command.op.may_span_keys() {
            return true;
        }
        let mut keys = command.keys();
        keys.sort_unstable();
        let mut earlier = Vec::from_iter(keys.iter().filter_map(|key| group_of.get(key).copied()));
        earlier.dedup();
        let fits = earlier.into_iter().all(|group| groups[group] == keys);
        if keys.len() > 1 {
            group_of.extend(keys.iter().map(|key| (*key, groups.len())));
            groups.push(keys);
        }
        fits
    };
    commands.into_iter().take_while(fits).count()
}

/// The smallest parts such that no two share a key, given the keys of each request. A part has positions in ascending order.
pub fn split_by_key<K: Ord>(requests: impl Iterator<Item = Vec<K>>) -> Vec<Vec<usize>> {
    // A forest in which each request points to a later one of its part, and the last one to itself.
    let (mut later, mut last_use) = (Vec::new(), BTreeMap::new());
    for (position, keys) in requests.enumerate() {
        later.push(position);
        for mut earlier in keys.into_iter().filter_map(|key| last_use.insert(key, position)) {
            while earlier != position {
                earlier = std::mem::replace(&mut later[earlier], position);
            }
        }
    }
    for position in (0..later.len()).rev() {
        later[position] = later[later[position]];
    }
    let mut parts = BTreeMap::<usize, Vec<usize>>::new();
    for (position, last) in later.into_iter().enumerate() {
        parts.entry(last).or_default().push(position);
    }
    parts.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_that_are_linked_by_keys_stay_together_and_in_order() {
        let split = |requests: &[&str]| split_by_key(requests.iter().map(|keys| Vec::from_iter(keys.chars())));
        assert_eq!(split(&["a", "b", "a", ""]), [vec![1], vec![0, 2], vec![3]]);
        assert_eq!(split(&["ab", "c", "x", "b", "cdd", "ad", "x"]), [vec![0, 1, 3, 4, 5], vec![2, 6]]);
    }

    #[test]
    fn a_command_does_not_share_an_entry_with_an_earlier_one_that_may_be_refused_without_it() {
        let key = |id: &str| Key::new(crate::NamespaceId(0), id.as_bytes()).expect("an id");
        let touch = |id| Command::internal(key(id), crate::Op::Touch);
        let rename = |id, to| Command::internal(key(id), crate::Op::Rename { to: key(to), replace: true });
        assert_eq!(ordered_prefix(&[touch("a"), rename("a", "b"), touch("c"), rename("b", "a")]), 4);
        assert_eq!(ordered_prefix(&[rename("a", "b"), touch("c"), touch("a")]), 2);
        assert_eq!(ordered_prefix(&[rename("a", "b"), rename("b", "c")]), 1);
    }
}
