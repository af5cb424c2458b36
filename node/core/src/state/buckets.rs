//! An ordered set in sorted buckets. Deadlines mostly arrive in order, which leaves the nodes of a B-tree half empty.

use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Unbounded},
};

const BUCKET_ITEMS_MAX: usize = 128;

/// By how many items a bucket's memory grows. Doubling would leave a quarter of it unused.
const GROWTH: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Buckets<T> {
    /// By a lower bound that is above all items of earlier buckets. None is empty.
    buckets: BTreeMap<T, Vec<T>>,
    len: usize,
}

impl<T: Copy + Ord> Buckets<T> {
    /// The items must be strictly ascending.
    pub fn of_sorted(items: &[T]) -> Self {
        let buckets = items.chunks(BUCKET_ITEMS_MAX).map(|bucket| (bucket[0], bucket.to_vec()));
        Self { buckets: buckets.collect(), len: items.len() }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the item is new.
    pub fn insert(&mut self, item: T) -> bool {
        let Some((_, bucket)) = self.buckets.range_mut(..=item).next_back() else {
            let first = self.buckets.pop_first().map(|(_, first)| first);
            self.buckets.insert(item, first.unwrap_or_default());
            return self.insert(item);
        };
        let Err(at) = bucket.binary_search(&item) else { return false };
        if bucket.len() == bucket.capacity() {
            bucket.reserve_exact(GROWTH);
        }
        bucket.insert(at, item);
        if bucket.len() >= BUCKET_ITEMS_MAX {
            let upper = bucket.split_off(BUCKET_ITEMS_MAX / 2);
            // Shrinking in place may free nothing.
            *bucket = bucket.clone();
            self.buckets.insert(upper[0], upper);
        }
        self.len += 1;
        true
    }

    pub fn remove(&mut self, item: T) {
        let mut buckets = self.buckets.range_mut(..=item);
        let Some((&bound, bucket)) = buckets.next_back() else { return };
        // The bucket is seldom in the processor's cache, and a binary search would wait for memory at each step.
        let Some(at) = bucket.iter().position(|other| *other == item) else { return };
        bucket.remove(at);
        self.len -= 1;
        if let Some((_, earlier)) =
            buckets.next_back().filter(|(_, earlier)| earlier.len() + bucket.len() <= 2 * GROWTH)
        {
            earlier.append(bucket);
        }
        if bucket.is_empty() {
            self.buckets.remove(&bound);
        } else if bucket.capacity() > bucket.len() + GROWTH {
            *bucket = bucket.clone();
        }
    }

    /// The items from `first` on, in order.
    pub fn starting_at(&self, first: T) -> impl Iterator<Item = T> {
        let own = self.buckets.range(..=first).next_back().map_or(&[][..], |(_, bucket)| bucket);
        let later = self.buckets.range((Excluded(first), Unbounded)).flat_map(|(_, bucket)| bucket);
        own[own.partition_point(|item| *item < first)..].iter().chain(later).copied()
    }
}

impl<T: PartialEq> PartialEq for Buckets<T> {
    fn eq(&self, other: &Self) -> bool {
        self.buckets.values().flatten().eq(other.buckets.values().flatten())
    }
}

impl<T: Eq> Eq for Buckets<T> {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn buckets_behave_like_an_ordered_set(runs in vec((any::<bool>(), 0..600_u32, 0..400_u32, 1..4_usize), 1..20)) {
            let (mut buckets, mut model) = (Buckets::default(), BTreeSet::new());
            for (inserts, first, count, step) in runs {
                for item in (first..first + count).step_by(step) {
                    if inserts {
                        prop_assert_eq!(buckets.insert(item), model.insert(item));
                    } else {
                        buckets.remove(item);
                        model.remove(&item);
                    }
                }
                prop_assert!(buckets.starting_at(count).eq(model.range(count..).copied()));
                prop_assert_eq!(buckets.len(), model.len());
            }
            prop_assert_eq!(buckets, Buckets::of_sorted(&Vec::from_iter(model)));
        }
    }

    #[test]
    fn little_memory_is_unused_after_most_items_have_left() {
        let mut buckets = Buckets::default();
        let capacity = |buckets: &Buckets<u32>| buckets.buckets.values().map(Vec::capacity).sum::<usize>();
        (0..10_000).for_each(|item| assert!(buckets.insert(item)));
        assert!(capacity(&buckets) <= 10_000 + GROWTH);
        (0..10_000).filter(|item| item % 50 != 0).for_each(|item| buckets.remove(item));
        assert!(capacity(&buckets) < 1_000, "{}", capacity(&buckets));
    }
}
