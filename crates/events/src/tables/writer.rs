//! The one thread that writes, and the commands that wait for it.
//!
//! A turn is one load and one write. All answers wait for the write, even if it is empty: only then
//! is it known that the rows were those of the owner.

use std::{
    collections::{HashSet, VecDeque},
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, mpsc},
    time::Duration,
};

use handfast_log::LogError;
use parking_lot::{Condvar, Mutex};

use super::{
    Keys, Loaded,
    batch::{Batch, State},
    read::Shared,
};
use crate::{
    engine::{QUEUE_BYTES_MAX, QUEUE_MAX, decide::Looked},
    store::{Command, Done, Receipt, Refusal},
};

/// How long erasing pauses after a load has failed.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// A command that waits for its turn.
pub struct Request {
    pub command: Command,
    pub at_ms: u64,
    /// For each check with a query; `None` if their search was given up.
    pub looked: Option<Vec<Looked>>,
    pub done: Done,
}

/// Gets the prepared branches, with their times.
pub type BranchesSender = mpsc::Sender<Result<Vec<(String, u64)>, Arc<LogError>>>;

/// What waits for the writer.
#[derive(Default)]
pub struct Queue {
    waiting: Mutex<Waiting>,
    wakes: Condvar,
}

#[derive(Default)]
struct Waiting {
    requests: VecDeque<(Request, usize)>,
    bytes: usize,
    askers: Vec<BranchesSender>,
    is_closed: bool,
}

impl Queue {
    /// Adds a command of about so many bytes, or refuses it.
    pub fn push(&self, request: Request, bytes: usize) {
        let mut waiting = self.waiting.lock();
        let refusal = if waiting.is_closed {
            Refusal::Unwritten(Arc::new(LogError::Broken))
        } else if waiting.requests.len() >= QUEUE_MAX
            || (waiting.bytes + bytes > QUEUE_BYTES_MAX && !waiting.requests.is_empty())
        {
            Refusal::Busy("too many appends wait")
        } else {
            waiting.requests.push_back((request, bytes));
            waiting.bytes += bytes;
            self.wakes.notify_one();
            return;
        };
        drop(waiting);
        (request.done)(Err(refusal));
    }

    /// Asks for the prepared branches. After the end, the sender is dropped.
    pub fn ask_prepared(&self, asker: BranchesSender) {
        let mut waiting = self.waiting.lock();
        if !waiting.is_closed {
            waiting.askers.push(asker);
            self.wakes.notify_one();
        }
    }

    /// Lets the writer end after what waits.
    pub fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.wakes.notify_one();
    }

    /// Takes what waits, which is nothing if `pause` is over first. `None` at the end.
    fn take(
        &self,
        state: &State,
        pause: Option<Duration>,
    ) -> Option<(Vec<Request>, Vec<BranchesSender>)> {
        let mut waiting = self.waiting.lock();
        let is_empty = |waiting: &Waiting| waiting.requests.is_empty() && waiting.askers.is_empty();
        let is_idle = |waiting: &mut Waiting| is_empty(waiting) && !waiting.is_closed;
        match pause {
            Some(pause) => _ = self.wakes.wait_while_for(&mut waiting, is_idle, pause),
            None => self.wakes.wait_while(&mut waiting, is_idle),
        }
        if waiting.is_closed && is_empty(&waiting) {
            return None;
        }
        // A short command can load a long branch, so these have a limit of their own.
        let (mut requests, mut branches, mut loaded) = (Vec::new(), HashSet::new(), 0);
        while loaded < QUEUE_BYTES_MAX
            && let Some((request, bytes)) = waiting.requests.pop_front()
        {
            if let Command::Commit { branch } | Command::Prepare { branch, .. } = &request.command
                && let Some((name, bytes)) = state.prepared_bytes.get_key_value(branch)
                && branches.insert(name)
            {
                loaded += bytes;
            }
            waiting.bytes -= bytes;
            requests.push(request);
        }
        // They must see the commands that were submitted before them.
        let is_all = waiting.requests.is_empty();
        Some((requests, if is_all { std::mem::take(&mut waiting.askers) } else { Vec::new() }))
    }
}

/// Why a turn has no results.
enum Failure {
    Unwritten(Arc<LogError>),
    Unknown(Arc<LogError>),
}

/// The work of the store's thread, until the queue is closed and empty.
pub fn run(shared: &Shared, queue: &Queue, mut state: State) {
    let mut has_failed = false;
    loop {
        let is_erasing = !state.cuts.0.is_empty() && shared.failure().is_none();
        let pause = is_erasing.then_some(if has_failed { RETRY_AFTER } else { Duration::ZERO });
        let Some((requests, askers)) = queue.take(&state, pause) else { return };
        let results = guarded(shared, || turn(shared, &mut state, &requests));
        let results = results.unwrap_or_else(|error| Err(Failure::Unknown(error)));
        has_failed = results.is_err();
        for asker in askers {
            let branches = state.holds.branches().iter();
            // It may not wait any more.
            let _ = asker.send(match &results {
                Ok(_) => Ok(branches.map(|(name, branch)| (name.clone(), branch.at_ms)).collect()),
                Err(Failure::Unwritten(error) | Failure::Unknown(error)) => Err(Arc::clone(error)),
            });
        }
        let results = results.unwrap_or_else(|failure| {
            let refusal = match failure {
                Failure::Unwritten(error) => Refusal::Unwritten(error),
                Failure::Unknown(error) => Refusal::Unknown(error),
            };
            vec![Err(refusal); requests.len()]
        });
        for (request, result) in requests.into_iter().zip(results) {
            // The failure is remembered, and the others still get their answers.
            let _ = guarded(shared, || (request.done)(result));
        }
    }
}

/// Turns a panic into the end of the store.
fn guarded<T>(shared: &Shared, work: impl FnOnce() -> T) -> Result<T, Arc<LogError>> {
    catch_unwind(AssertUnwindSafe(work))
        .map_err(|panic| shared.fail(LogError::panicked("the writer of an event store", &*panic)))
}

fn turn(
    shared: &Shared,
    state: &mut State,
    requests: &[Request],
) -> Result<Vec<Result<Receipt, Refusal>>, Failure> {
    if let Some(error) = shared.failure() {
        return Err(Failure::Unwritten(error));
    }
    let keys = state.keys(requests.iter().map(|request| &request.command));
    let loaded = match keys == Keys::default() {
        true => Loaded::default(),
        false => (shared.ask(|tables| tables.load(&keys)))
            .map_err(|error| Failure::Unwritten(Arc::new(error)))?,
    };
    let mut batch = Batch::new(shared, state, loaded);
    let carry_out = |request: &Request| {
        batch.carry_out(&request.command, request.at_ms, request.looked.as_deref())
    };
    let results = requests.iter().map(carry_out).collect();
    let (changes, before) = batch.finish();
    let _writing = shared.writing.lock();
    shared.published.lock().before_write = before;
    // Under the lock, so that no snapshot is taken of a write whose outcome is unknown.
    let written = guarded(shared, || shared.tables.write(&changes)).map_err(Failure::Unknown)?;
    written.map_err(|error| Failure::Unknown(shared.fail(error)))?;
    let mut published = shared.published.lock();
    published.head.clone_from(&state.head);
    published.cuts = Arc::clone(&state.cuts);
    published.before_write.clear();
    shared.is_changed.notify_all();
    Ok(results)
}
