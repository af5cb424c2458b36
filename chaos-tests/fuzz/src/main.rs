//! Runs one [`Job`] with LibAFL. It has no `std` here, which would need bincode, so its executors for other processes are missing.

use libafl::{
    Error, Evaluator, Fuzzer, HasMetadata, StdFuzzer,
    corpus::{Corpus, CorpusId, InMemoryCorpus},
    events::NopEventManager,
    executors::{Executor, ExitKind, HasObservers},
    feedbacks::{CrashFeedback, MaxMapFeedback},
    inputs::BytesInput,
    mutators::{HavocScheduledMutator, MutationResult, Mutator, Tokens, havoc_mutations, tokens_mutations},
    observers::{MapObserver, StdMapObserver},
    schedulers::RandScheduler,
    stages::StdMutationalStage,
    state::{HasCorpus, HasRand, StdState},
};
use libafl_bolts::{
    Named,
    rands::{Rand, StdRand},
    tuples::{Merge, RefIndexable, tuple_list},
};
use sojourn_fuzz::{Failure, Job, Outcome, Reply, receive, send};
use std::{
    borrow::Cow,
    ffi::OsString,
    io::{self, Read, stdin, stdout},
    num::NonZero,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

/// Two or four mutations at a time. More leave too little of a valid input.
const STACK_POWER: usize = 2;

/// The clock is read after so many inputs, so that each target gets some on a busy machine.
const INPUTS_AT_ONCE: u64 = 128;

/// How long a shorter input with a failure is looked for.
const SHORTENING: Duration = Duration::from_secs(10);

type Observers = (StdMapObserver<'static, u8, false>, ());

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let job: Job = receive(&mut stdin())?;
    let mut outcome = fuzz(&job).map_err(|error| error.to_string())?;
    if let Some(failure) = &mut outcome.failure {
        shorten(&job.worker, failure)?;
    }
    Ok(send(&mut stdout(), &outcome)?)
}

fn fuzz(job: &Job) -> Result<Outcome, Error> {
    let branches = StdMapObserver::owned("branches", vec![0; if job.has_coverage { 1 << u16::BITS } else { 1 }]);
    let (mut feedback, mut objective) = (MaxMapFeedback::new(&branches), CrashFeedback::new());
    let [corpus, solutions] = [(); 2].map(|()| InMemoryCorpus::<BytesInput>::new());
    let mut state = StdState::new(StdRand::with_seed(job.seed), corpus, solutions, &mut feedback, &mut objective)?;
    state.add_metadata(Tokens::from(&job.tokens));
    let mut fuzzer = StdFuzzer::new(RandScheduler::new(), feedback, objective);
    let worker = Worker::start(&job.worker).map_err(|error| Error::unknown(error.to_string()))?;
    let mut executor = Feeder { worker, observers: tuple_list!(branches), outcome: Outcome::default() };
    let mut events = NopEventManager::new();
    for input in &job.inputs {
        if executor.outcome.failure.is_none() {
            fuzzer.add_input(&mut state, &mut executor, &mut events, BytesInput::new(input.clone()))?;
        }
    }
    let mutations = havoc_mutations().merge(tokens_mutations()).merge(tokens_mutations()).merge(tuple_list!(Nest));
    let mutator = HavocScheduledMutator::with_max_stack_pow(mutations, STACK_POWER);
    let mut stages = tuple_list!(StdMutationalStage::with_max_iterations(mutator, NonZero::<usize>::MIN));
    let (valid, began) = (executor.outcome.tried, Instant::now());
    let is_over = |mutated: u64| {
        mutated >= job.inputs_max
            || mutated > 0 && mutated.is_multiple_of(INPUTS_AT_ONCE) && began.elapsed() >= job.time_max
    };
    while executor.outcome.failure.is_none() && !is_over(executor.outcome.tried - valid) {
        fuzzer.fuzz_one(&mut stages, &mut executor, &mut state, &mut events)?;
    }
    Ok(Outcome { kept: state.corpus().count().saturating_sub(job.inputs.len()), ..executor.outcome })
}

/// Leaves out ever smaller pieces of the input, as long as it still fails.
fn shorten(command: &[OsString], failure: &mut Failure) -> io::Result<()> {
    let (mut worker, mut piece, began) = (Worker::start(command)?, failure.input.len().div_ceil(2), Instant::now());
    while piece > 0 {
        let mut at = 0;
        while at < failure.input.len() && began.elapsed() < SHORTENING {
            let shorter = [&failure.input[..at], failure.input.get(at + piece..).unwrap_or_default()].concat();
            match worker.feed(&shorter) {
                Ok(_) => at += piece,
                Err(found) => (*failure, worker) = (found, Worker::start(command)?),
            }
        }
        piece /= 2;
    }
    Ok(())
}

/// It ends when its input is closed.
struct Worker(Child);

impl Worker {
    fn start(command: &[OsString]) -> io::Result<Self> {
        let mut worker = Command::new(&command[0]);
        worker.args(&command[1..]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().map(Self)
    }

    fn feed(&mut self, input: &[u8]) -> Result<Reply, Failure> {
        let Child { stdin: Some(inputs), stdout: Some(replies), stderr: Some(errors), .. } = &mut self.0 else {
            unreachable!("all three are piped, and a worker that has failed is not fed")
        };
        if let Ok(reply) = send(inputs, &input).and_then(|()| receive(replies)) {
            return Ok(reply);
        }
        let mut said = String::new();
        let ended = errors.read_to_string(&mut said).and_then(|_| self.0.wait());
        let ended = ended.map_or_else(|error| error.to_string(), |status| status.to_string());
        Err(Failure { input: input.to_vec(), why: format!("{} ({ended})", said.trim()) })
    }
}

/// LibAFL's view of a worker.
struct Feeder {
    worker: Worker,
    observers: Observers,
    outcome: Outcome,
}

impl<EM, S, Z> Executor<EM, BytesInput, S, Z> for Feeder {
    fn run_target(&mut self, _: &mut Z, _: &mut S, _: &mut EM, input: &BytesInput) -> Result<ExitKind, Error> {
        self.outcome.tried += 1;
        match self.worker.feed(input.as_ref()) {
            Ok(Reply { is_accepted, branches }) => {
                self.outcome.accepted += u64::from(is_accepted);
                branches.into_iter().for_each(|(branch, bits)| self.observers.0.set(branch.into(), bits));
                Ok(ExitKind::Ok)
            }
            Err(failure) => {
                self.outcome.failure = Some(failure);
                Ok(ExitKind::Crash)
            }
        }
    }
}

impl HasObservers for Feeder {
    type Observers = Observers;

    fn observers(&self) -> RefIndexable<&Observers, Observers> {
        RefIndexable::from(&self.observers)
    }

    fn observers_mut(&mut self) -> RefIndexable<&mut Observers, Observers> {
        RefIndexable::from(&mut self.observers)
    }
}

/// Now and then repeats a few bytes 2000 times, to nest deeply and to exceed limits. LibAFL's mutations grow an input too slowly.
struct Nest;

impl<S: HasRand> Mutator<BytesInput, S> for Nest {
    fn mutate(&mut self, state: &mut S, input: &mut BytesInput) -> Result<MutationResult, Error> {
        let (random, bytes): (_, &mut Vec<u8>) = (state.rand_mut(), input.as_mut());
        if bytes.len() > 1 << 16 || !random.coinflip(0.03) {
            return Ok(MutationResult::Skipped);
        }
        let at = random.between(0, bytes.len());
        let repeated = bytes[at..bytes.len().min(at + random.between(1, 32))].repeat(2_000);
        bytes.splice(at..at, repeated);
        Ok(MutationResult::Mutated)
    }

    fn post_exec(&mut self, _: &mut S, _: Option<CorpusId>) -> Result<(), Error> {
        Ok(())
    }
}

impl Named for Nest {
    fn name(&self) -> &Cow<'static, str> {
        &Cow::Borrowed("Nest")
    }
}

/// LibAFL's clock. It stands still, so that the seed alone decides the inputs.
// SAFETY: nothing else has this name.
#[allow(unsafe_code)]
#[unsafe(no_mangle)]
extern "C" fn external_current_millis() -> u64 {
    0
}
