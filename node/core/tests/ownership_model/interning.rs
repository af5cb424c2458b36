//! Stores each distinct shard, control state and task once, and computes each step on them once.
//!
//! Millions of worlds are combinations of a few thousand such parts. With interning a world is a few pointers, and most
//! transitions are table lookups.

use std::{
    any::{Any, TypeId},
    cell::RefCell,
    collections::HashMap,
    fmt::{self, Debug},
    hash::{BuildHasherDefault, Hash, Hasher},
    ops::Deref,
};

/// A value that lives until the process ends. Two values are equal if their `Debug` output is, so a field that is added
/// to a product type becomes part of the model's state by itself.
pub struct Interned<T: 'static>(&'static (usize, T));

pub fn intern<T: Debug>(value: T) -> Interned<T> {
    let text = format!("{value:?}");
    with_table::<T, HashMap<String, Interned<T>>, _>(|table| {
        let number = table.len();
        *table.entry(text).or_insert_with(|| Interned(Box::leak(Box::new((number, value)))))
    })
}

/// `compute(arguments)`, computed once for equal arguments.
pub fn cached<A: Copy + Eq + Hash + 'static, R: Copy + 'static, F: Fn(A) -> R + 'static>(
    arguments: A,
    compute: F,
) -> R {
    const { assert!(size_of::<F>() == 0, "a captured variable would be missing from the cache key") };
    if let Some(known) = with_table::<F, FastMap<A, R>, _>(|table| table.get(&arguments).copied()) {
        return known;
    }
    let result = compute(arguments);
    with_table::<F, FastMap<A, R>, _>(|table| table.insert(arguments, result));
    result
}

/// Gives access to this thread's table for the type `Owner`.
fn with_table<Owner: 'static, Table: Default + 'static, R>(access: impl FnOnce(&mut Table) -> R) -> R {
    thread_local!(static TABLES: RefCell<FastMap<TypeId, Box<dyn Any>>> = RefCell::default());
    TABLES.with_borrow_mut(|tables| {
        let table = tables.entry(TypeId::of::<Owner>()).or_insert_with(|| Box::new(Table::default()));
        access(table.downcast_mut().expect("each owner has one type of table"))
    })
}

pub type FastMap<K, V> = HashMap<K, V, BuildHasherDefault<WordHasher>>;

/// Mixes whole words with the finaliser of SplitMix64. The standard hasher would take most of the search's time.
#[derive(Default)]
pub struct WordHasher(u64);

impl Hasher for WordHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u8(*byte));
    }

    fn write_u8(&mut self, number: u8) {
        self.write_u64(number.into());
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(number.into());
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn write_u64(&mut self, number: u64) {
        let mut mixed = (self.0 ^ number).wrapping_add(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.0 = mixed ^ (mixed >> 31);
    }
}

impl<T> Deref for Interned<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.1
    }
}

impl<T> Clone for Interned<T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Interned<T> {}

impl<T> PartialEq for Interned<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.0 == other.0.0
    }
}

impl<T> Eq for Interned<T> {}

impl<T> Hash for Interned<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_usize(self.0.0);
    }
}

impl<T: Debug> Debug for Interned<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.1.fmt(f)
    }
}
