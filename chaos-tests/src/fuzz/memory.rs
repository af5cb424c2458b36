//! Counts what a thread allocates while it reads an input: a length that is only claimed must not reserve memory.

use mimalloc::MiMalloc;
use std::{
    alloc::{GlobalAlloc, Layout},
    cell::Cell,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    thread,
    time::Duration,
};

/// A single request for more than this is not carried out. It would end the process, without a word about the input.
const REQUEST_BYTES_MAX: usize = 1 << 30;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The allocator of `sojourn`. Counts nothing until a thread wants to be counted.
struct Counting;

static IS_COUNTING: AtomicBool = AtomicBool::new(false);

struct Counts {
    held_bytes: Cell<isize>,
    most_bytes: Cell<isize>,
    /// Where the thread says that it was refused memory.
    refused_bytes: Cell<Option<&'static AtomicUsize>>,
}

thread_local! {
    static COUNTS: Counts =
        const { Counts { held_bytes: Cell::new(0), most_bytes: Cell::new(0), refused_bytes: Cell::new(None) } };
}

/// Counts what this thread allocates from now on. If it asks for far too much at once, it says so in `refused_bytes` and stands
/// still, because an allocator can neither panic nor return to whoever began the reading.
pub fn watch(refused_bytes: &'static AtomicUsize) {
    COUNTS.with(|counts| counts.refused_bytes.set(Some(refused_bytes)));
    IS_COUNTING.store(true, Relaxed);
}

/// Begins to count anew.
pub fn begin() {
    COUNTS.with(|counts| {
        counts.held_bytes.set(0);
        counts.most_bytes.set(0);
    });
}

/// The most bytes that this thread held at a time since [`begin`], without what it held before.
pub fn most_bytes() -> usize {
    COUNTS.with(|counts| counts.most_bytes.get().unsigned_abs())
}

fn change(taken: usize, given: usize) {
    if !IS_COUNTING.load(Relaxed) {
        return;
    }
    COUNTS.with(|counts| {
        if taken > REQUEST_BYTES_MAX
            && let Some(refused) = counts.refused_bytes.get()
        {
            refused.store(taken, Relaxed);
            loop {
                thread::sleep(Duration::from_secs(3_600));
            }
        }
        let held = counts.held_bytes.get() + taken as isize - given as isize;
        counts.held_bytes.set(held);
        if held > counts.most_bytes.get() {
            counts.most_bytes.set(held);
        }
    });
}

// SAFETY: mimalloc does everything, and gets exactly what the callers promise.
#[allow(unsafe_code)]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        change(layout.size(), 0);
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        change(layout.size(), 0);
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        change(0, layout.size());
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        change(size, layout.size());
        unsafe { MiMalloc.realloc(pointer, layout, size) }
    }
}
