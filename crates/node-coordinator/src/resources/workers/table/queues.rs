//! Queues the calls that are ready for a worker, and chooses those that a worker's request gets.
//! Undos come first, sagas take turns, so do the keys of a saga, and within a key the oldest run
//! comes first. So a backlog starves nothing else. Each function has its own queue, because a
//! worker may have a limit for a single step. `CallTable` adds and removes the calls.

use std::{
    collections::{BTreeMap, VecDeque, btree_map::Values},
    iter::Peekable,
    sync::Arc,
};

use tokio::sync::OwnedSemaphorePermit;

use super::run::{FunctionCall, Purpose};
use crate::model::KeyHash;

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
    key: KeyHash,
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

#[derive(Default)]
struct QueuesOfSaga {
    /// The saga with the lowest turn is served next.
    turn: u64,
    /// The key that was served last. The next higher one follows.
    last_key: KeyHash,
    functions: BTreeMap<(KeyHash, FunctionId), BTreeMap<QueuePosition, QueueEntry>>,
}

/// What is left of the queues of one key while a request chooses its calls.
type QueuesOfKey<'a> = Vec<(&'a FunctionId, Peekable<Values<'a, QueuePosition, QueueEntry>>)>;

impl QueuesOfSaga {
    /// The queues of the dos or of the undos, by their keys, in the order of their turns.
    fn keys_in_turn(&self, is_undo: bool) -> VecDeque<QueuesOfKey<'_>> {
        let mut keys = VecDeque::<QueuesOfKey<'_>>::new();
        let mut previous = None;
        let mut served = 0;
        for ((key, function), queue) in &self.functions {
            if function.is_undo != is_undo {
                continue;
            }
            if previous.replace(key) != Some(key) {
                keys.push_back(Vec::new());
                served += usize::from(*key <= self.last_key);
            }
            keys.back_mut()
                .into_iter()
                .for_each(|it| it.push((function, queue.values().peekable())));
        }
        keys.rotate_left(served);
        keys
    }
}

/// Takes the call of the oldest run that a request may have.
fn take_oldest<'a>(
    queues: &mut QueuesOfKey<'a>,
    limits: &TakeLimits,
    is_in_scope: impl Fn(&str) -> bool,
) -> Option<&'a ReadyCall> {
    queues.retain(|(function, _)| limits.room_for(function) > 0);
    let may_take = |call: &ReadyCall| is_in_scope(&call.gid) && limits.allow(call);
    let heads = queues.iter_mut().filter_map(|(_, entries)| {
        while entries.next_if(|entry| !may_take(&entry.call)).is_some() {}
        let position = entries.peek()?.call.position;
        Some((position, entries))
    });
    let (_, entries) = heads.min_by_key(|(position, _)| *position)?;
    Some(&entries.next()?.call)
}

/// The ready calls, by saga, key and function. An empty queue is removed.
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
            key: call.key,
            function: FunctionId::of(call),
            is_suspect: call.is_suspect,
            position: (call.run, call.number),
        };
        self.last_turn += 1;
        let empty = QueuesOfSaga { turn: self.last_turn, ..QueuesOfSaga::default() };
        let saga = self.sagas.entry(Arc::clone(&call.saga)).or_insert(empty);
        let entry = QueueEntry { call: ready.clone(), permit: call.permit.take() };
        let queue = saga.functions.entry((ready.key, ready.function.clone())).or_default();
        queue.insert(ready.position, entry);
        ready
    }

    pub(super) fn leave<C>(&mut self, call: &FunctionCall<C>) {
        let function = (call.key, FunctionId::of(call));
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
        let open = queues.filter(|((_, function), _)| limits.room_for(function) > 0);
        let mut entries = open.flat_map(|(_, queue)| queue.values());
        entries.any(|entry| is_in_scope(&entry.call.gid) && limits.allow(&entry.call))
    }

    /// The calls for one request: undos first, sagas and keys in turn, and then the oldest run.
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
            let mut turns = VecDeque::from_iter(sagas.iter().map(|it| it.keys_in_turn(is_undo)));
            while chosen.len() < most
                && let Some(mut keys) = turns.pop_front()
            {
                while let Some(mut queues) = keys.pop_front() {
                    if let Some(call) = take_oldest(&mut queues, limits, &is_in_scope) {
                        limits.count_taken(call);
                        chosen.push(call.clone());
                        keys.push_back(queues);
                        turns.push_back(keys);
                        break;
                    }
                }
            }
        }
        chosen
    }

    /// Puts the saga and the key of a call behind all others.
    pub(super) fn end_turn(&mut self, call: &ReadyCall) {
        self.last_turn += 1;
        if let Some(saga) = self.sagas.get_mut(&call.saga) {
            saga.turn = self.last_turn;
            saga.last_key = call.key;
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
            let open = saga.functions.iter_mut().filter(|((_, it), _)| limits.room_for(it) > 0);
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
        let queue =
            saga.and_then(|saga| saga.functions.get_mut(&(call.key, call.function.clone())));
        if let Some(entry) = queue.and_then(|queue| queue.get_mut(&call.position)) {
            entry.permit = None;
        }
    }

    fn of<'a>(&'a self, sagas: &'a [String]) -> impl Iterator<Item = &'a QueuesOfSaga> {
        sagas.iter().filter_map(|saga| self.sagas.get(saga.as_str()))
    }
}
