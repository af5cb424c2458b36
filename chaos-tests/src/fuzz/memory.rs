//! Counts what a thread allocates while it reads an input: a length that is only claimed must not reserve memory.

use super::worker::fail;
use mimalloc::MiMalloc;
use std::{
    alloc::{GlobalAlloc, Layout},
    cell::Cell,
};

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// The allocator of `sojourn`. It counts only within [`limited`].
struct Counting;

thread_local! {
    static BYTES_LEFT: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Ends the process if `work` holds more than so many further bytes at any time. An allocator may not panic.
pub fn limited<T>(bytes_max: usize, work: impl FnOnce() -> T) -> T {
    BYTES_LEFT.set(Some(bytes_max));
    let result = work();
    BYTES_LEFT.set(None);
    result
}

fn change(taken: usize, given: usize) {
    let Some(left) = BYTES_LEFT.get() else { return };
    BYTES_LEFT.set((left + given).checked_sub(taken));
    if BYTES_LEFT.get().is_none() {
        fail(&format!("the parser asks for {taken} bytes of memory, and its input justifies only {left} more"));
    }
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
