//! The process in which a parser reads inputs. It ends with the reason as soon as the parser does what none may do.

use super::{memory, targets::Target};
use crate::figures::tell;
use sojourn_fuzz::{Reply, receive, send};
use sojourn_test_kit::usage;
use std::{
    io::{stdin, stdout},
    panic, process, ptr,
    sync::atomic::{AtomicPtr, AtomicU64, AtomicUsize, Ordering::Relaxed},
    thread,
    time::{Duration, Instant},
};

/// The longest that a parser may work on one input, in CPU time, so that a busy machine makes no findings. A virtual machine may
/// count as work what its host was doing meanwhile, so this is far above the milliseconds that the slowest input takes.
const WORK_MAX: Duration = Duration::from_secs(5);

/// The longest that it may wait without working.
const REST_MAX: Duration = Duration::from_secs(30);

/// Odd while an input is read.
static STEPS: AtomicU64 = AtomicU64::new(0);

/// The branch counters of a build with coverage.
static COUNTERS: AtomicPtr<u8> = AtomicPtr::new(ptr::dangling_mut());
static COUNTERS_LEN: AtomicUsize = AtomicUsize::new(0);

/// Answers the engine until that closes the pipe.
pub fn serve(target: &'static Target) -> anyhow::Result<()> {
    let mut worker = Worker::start(target);
    while let Ok(input) = receive::<Vec<u8>>(&mut stdin()) {
        send(&mut stdout(), &worker.read(&input))?;
    }
    Ok(())
}

pub struct Worker {
    target: &'static Target,
    /// A copy of the counters, which go on counting while they are searched.
    counts: Vec<u8>,
}

impl Worker {
    pub fn start(target: &'static Target) -> Self {
        // Also for a task that panics without its caller.
        panic::set_hook(Box::new(|panic| fail(&format!("{} {panic}", target.name))));
        thread::spawn(|| watch(target.name));
        Self { target, counts: vec![0; COUNTERS_LEN.load(Relaxed)] }
    }

    #[allow(unsafe_code)]
    pub fn read(&mut self, input: &[u8]) -> Reply {
        let counters = COUNTERS.load(Relaxed);
        STEPS.fetch_add(1, Relaxed);
        // SAFETY: the counters are static, and as many as `counts` has. Only compiled-in increments touch them otherwise.
        unsafe { counters.write_bytes(0, self.counts.len()) };
        let is_accepted = memory::limited(self.target.memory_bytes_max(input.len()), || (self.target.read)(input));
        // SAFETY: as above.
        unsafe { counters.copy_to(self.counts.as_mut_ptr(), self.counts.len()) };
        STEPS.fetch_add(1, Relaxed);
        // Nearly all are zero, and comparing whole chunks is quick even without optimisation.
        let chunks = self.counts.chunks(256).zip((0_usize..).step_by(256)).filter(|(chunk, _)| **chunk != [0; 256]);
        let taken = chunks.flat_map(|(chunk, first)| (first..).zip(chunk).filter(|(_, count)| **count > 0));
        Reply { is_accepted, branches: taken.map(|(branch, count)| (branch as u16, count.ilog2() as u8 + 1)).collect() }
    }
}

pub fn fail(why: &str) -> ! {
    tell(why);
    process::exit(1)
}

/// Notices a parser that does not come back.
fn watch(name: &str) {
    let cpu = || usage(process::id()).map(|usage| usage.cpu).unwrap_or_default();
    loop {
        let (step, since, used) = (STEPS.load(Relaxed), Instant::now(), cpu());
        while STEPS.load(Relaxed) == step {
            let (lasted, worked) = (since.elapsed(), cpu().saturating_sub(used));
            if step % 2 == 1 && (worked > WORK_MAX || lasted > REST_MAX) {
                fail(&format!("{name} is not done after {lasted:.1?}, {worked:.1?} of them at work"));
            }
            thread::sleep(Duration::from_millis(100));
        }
        thread::sleep(Duration::from_millis(100));
    }
}

/// A build with coverage calls this before `main`, with the bounds of all its counters.
// SAFETY: nothing else has this name, since no sanitizer is linked.
#[allow(unsafe_code)]
#[unsafe(no_mangle)]
extern "C" fn __sanitizer_cov_8bit_counters_init(start: *mut u8, end: *mut u8) {
    COUNTERS.store(start, Relaxed);
    COUNTERS_LEN.store(end.addr() - start.addr(), Relaxed);
}
