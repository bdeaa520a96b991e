//! Queues the calls that are ready for a worker, and chooses those that a worker's request gets.
//! Undos come first, sagas take turns, and within a saga the oldest run comes first, so that a
//! backlog of one saga starves no other. Each function has its own queue, because a worker may have
//! a limit for a single step. `CallTable` adds and removes the calls.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use tokio::sync::OwnedSemaphorePermit;

use super::run::{FunctionCall, Purpose};

/// A call's position in its queue: the id of its run, then its own number. Older runs come first,
/// so that a backlog does not delay their ends.
type QueuePosition = ((u32, u64), u64);

/// The do or the undo of one step.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FunctionId {
    /// `NAME@VERSION/STEP`.
    pub(crate) step: Arc<str>,
    pub(crate) is_undo: bool,
}

impl FunctionId {
    pub(super) fn of<C>(call: &FunctionCall<C>) -> Self {
        Self { step: Arc::clone(&call.step), is_undo: call.purpose == Purpose::Undo }
    }
}

/// The limits on the calls that one request may take, although its worker has their sagas.
#[derive(Default)]
pub(crate) struct TakeLimits {
    /// How many more dos the worker wants of each step that has a limit.
    by_step: BTreeMap<String, usize>,
    pub(super) bars_suspects: bool,
    /// The functions of which too many attempts are overdue in the worker.
    pub(super) hanging: Vec<FunctionId>,
}

impl TakeLimits {
    pub(crate) fn new(by_step: BTreeMap<String, usize>, bars_suspects: bool) -> Self {
        Self { by_step, bars_suspects, hanging: Vec::new() }
    }

    /// Whether the end of a function may let the worker take a call that it cannot take now.
    pub(crate) fn is_any_reached(&self) -> bool {
        self.bars_suspects || !self.hanging.is_empty() || self.by_step.values().any(|it| *it == 0)
    }

    /// Taking and waking both use this test. Otherwise a request would be woken again and again
    /// for a call that it does not get.
    pub(crate) fn allow(&self, call: &ReadyCall) -> bool {
        self.room_for(&call.function) > 0 && !(call.is_suspect && self.bars_suspects)
    }

    fn room_for(&self, function: &FunctionId) -> usize {
        if self.hanging.contains(function) {
            return 0;
        }
        let limit = self.by_step.get(&*function.step).filter(|_| !function.is_undo);
        limit.copied().unwrap_or(usize::MAX)
    }

    fn count_taken(&mut self, call: &ReadyCall) {
        self.bars_suspects |= call.is_suspect;
        let limit = self.by_step.get_mut(&*call.function.step);
        if let Some(limit) = limit.filter(|_| !call.function.is_undo) {
            *limit -= 1;
        }
    }
}

/// A call that a worker may take now.
#[derive(Clone)]
pub(crate) struct ReadyCall {
    pub(crate) gid: Arc<str>,
    pub(crate) saga: Arc<str>,
    function: FunctionId,
    is_suspect: bool,
    position: QueuePosition,
}

impl ReadyCall {
    pub(super) fn number(&self) -> u64 {
        self.position.1
    }
}

struct QueueEntry {
    call: ReadyCall,
    permit: Option<OwnedSemaphorePermit>,
}

struct QueuesOfSaga {
    /// The saga with the lowest turn is served next.
    turn: u64,
    functions: BTreeMap<FunctionId, BTreeMap<QueuePosition, QueueEntry>>,
}

/// The ready calls, by saga and function. An empty queue is removed.
#[derive(Default)]
pub(super) struct Queues {
    sagas: BTreeMap<Arc<str>, QueuesOfSaga>,
    last_turn: u64,
}

impl Queues {
    pub(super) fn enter<C>(&mut self, gid: &Arc<str>, call: &mut FunctionCall<C>) -> ReadyCall {
        let ready = ReadyCall {
            gid: Arc::clone(gid),
            saga: Arc::clone(&call.saga),
            function: FunctionId::of(call),
            is_suspect: call.is_suspect,
            position: (call.run, call.number),
        };
        self.last_turn += 1;
        let empty = QueuesOfSaga { turn: self.last_turn, functions: BTreeMap::new() };
        let saga = self.sagas.entry(Arc::clone(&call.saga)).or_insert(empty);
        let entry = QueueEntry { call: ready.clone(), permit: call.permit.take() };
        saga.functions.entry(ready.function.clone()).or_default().insert(ready.position, entry);
        ready
    }

    pub(super) fn leave<C>(&mut self, call: &FunctionCall<C>) {
        let function = FunctionId::of(call);
        let Some(saga) = self.sagas.get_mut(&call.saga) else { return };
        let Some(queue) = saga.functions.get_mut(&function) else { return };
        queue.remove(&(call.run, call.number));
        if queue.is_empty() {
            saga.functions.remove(&function);
        }
        if saga.functions.is_empty() {
            self.sagas.remove(&call.saga);
        }
    }

    pub(super) fn forget(&mut self, has_left: impl Fn(&str) -> bool) {
        self.sagas.retain(|_, saga| {
            saga.functions.retain(|_, queue| {
                queue.retain(|_, entry| !has_left(&entry.call.gid));
                !queue.is_empty()
            });
            !saga.functions.is_empty()
        });
    }

    pub(super) fn count(&self) -> usize {
        self.sagas.values().flat_map(|saga| saga.functions.values()).map(BTreeMap::len).sum()
    }

    pub(super) fn has_calls(
        &self,
        sagas: &[String],
        limits: &TakeLimits,
        is_in_scope: impl Fn(&str) -> bool,
    ) -> bool {
        let queues = self.of(sagas).flat_map(|saga| &saga.functions);
        let open = queues.filter(|(function, _)| limits.room_for(function) > 0);
        let mut entries = open.flat_map(|(_, queue)| queue.values());
        entries.any(|entry| is_in_scope(&entry.call.gid) && limits.allow(&entry.call))
    }

    /// The calls for one request: undos first, the sagas in turn, and of each saga the oldest run.
    pub(super) fn choose(
        &self,
        (sagas, most): (&[String], usize),
        limits: &mut TakeLimits,
        is_in_scope: impl Fn(&str) -> bool,
    ) -> Vec<ReadyCall> {
        let mut sagas = Vec::from_iter(self.of(sagas));
        sagas.sort_unstable_by_key(|saga| saga.turn);
        sagas.dedup_by_key(|saga| saga.turn);
        let mut chosen = Vec::new();
        for is_undo in [true, false] {
            let mut turns = VecDeque::new();
            for saga in &sagas {
                let queues = saga.functions.iter().filter(|it| it.0.is_undo == is_undo);
                turns.push_back(Vec::from_iter(queues.map(|it| (it.0, it.1.values().peekable()))));
            }
            while chosen.len() < most
                && let Some(mut queues) = turns.pop_front()
            {
                queues.retain(|(function, _)| limits.room_for(function) > 0);
                let may_take = |call: &ReadyCall| is_in_scope(&call.gid) && limits.allow(call);
                let heads = queues.iter_mut().filter_map(|(_, entries)| {
                    while entries.next_if(|entry| !may_take(&entry.call)).is_some() {}
                    let position = entries.peek()?.call.position;
                    Some((position, entries))
                });
                let oldest = heads.min_by_key(|(position, _)| *position);
                let Some(entry) = oldest.and_then(|(_, entries)| entries.next()) else { continue };
                limits.count_taken(&entry.call);
                chosen.push(entry.call.clone());
                turns.push_back(queues);
            }
        }
        chosen
    }

    /// Puts a saga behind all others.
    pub(super) fn end_turn(&mut self, saga: &str) {
        self.last_turn += 1;
        if let Some(saga) = self.sagas.get_mut(saga) {
            saga.turn = self.last_turn;
        }
    }

    /// Drops the backlog permits of the calls that an idle worker cannot take because of its scope.
    /// Otherwise the calls that it could take might stay asleep in the backlog behind them.
    pub(super) fn pass_over_all(
        &mut self,
        sagas: &[String],
        limits: &TakeLimits,
        is_in_scope: impl Fn(&str) -> bool,
    ) {
        for name in sagas {
            let Some(saga) = self.sagas.get_mut(name.as_str()) else { continue };
            let open = saga.functions.iter_mut().filter(|it| limits.room_for(it.0) > 0);
            for entry in open.flat_map(|(_, queue)| queue.values_mut()) {
                if entry.permit.is_some() && !is_in_scope(&entry.call.gid) {
                    entry.permit = None;
                }
            }
        }
    }

    /// As [`Self::pass_over_all`], for one call.
    pub(super) fn pass_over(&mut self, call: &ReadyCall) {
        let saga = self.sagas.get_mut(&call.saga);
        let queue = saga.and_then(|saga| saga.functions.get_mut(&call.function));
        if let Some(entry) = queue.and_then(|queue| queue.get_mut(&call.position)) {
            entry.permit = None;
        }
    }

    fn of<'a>(&'a self, sagas: &'a [String]) -> impl Iterator<Item = &'a QueuesOfSaga> {
        sagas.iter().filter_map(|saga| self.sagas.get(saga.as_str()))
    }
}
