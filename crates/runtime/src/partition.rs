//! A partition: machines, their log, and the turn.
//!
//! ```text
//! stage:  inputs ──▶ step ──▶ apply records in memory     nothing durable, nothing has left
//! commit:            append + sync ──▶ effects            nothing leaves before
//! ```
//!
//! [`Staged`] separates the two: it holds the effects of a turn, and only [`Partition::commit`]
//! releases them. A commit writes *all* forced records that are not written yet. So no effect can
//! leave before a record that it depends on, in whatever order turns are committed.
//!
//! A machine that only waits for a timer may be **evicted**. The log holds its saved state, and the
//! small part of its live state that is needed stays here. The next input restores the machine
//! exactly. The owner of the partition may also let it **sleep**: nothing of it stays here, and the
//! next input restarts it as after a crash.
//!
//! If the log fails, it is not known what it holds, and memory is ahead of it. Then the partition
//! is broken: every later call fails, and no effect leaves. Only a restart shows what the log
//! holds.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use handfast_core::{
    machine::{Machine, Misfit, Output},
    share::Blocks,
};
use handfast_log::{Batch, Log, LogError};

pub use self::{
    blocks::GivenUp,
    length::SNAPSHOT_FACTOR,
    misfit::{OnMisfit, STOPPED_MAX},
};
use self::{cache::ReplayCache, slot::Slot};

mod blocks;
mod cache;
mod early;
mod length;
mod misfit;
mod opening;
mod reading;
mod slot;
mod stall;

/// Most lazy records that wait for a sync; one more makes the next commit write them.
pub const NOTES_MAX: usize = 4096;
/// With at most this many machines in memory none is evicted, because reading them back costs more
/// than the memory is worth. With more, all machines that can be evicted are.
pub const AWAKE_MAX: usize = 512;

/// Machines of one kind, and their log. One thread owns a partition. A clone has its own copy of
/// the log, so only a partition over [`handfast_log::Memory`] can be cloned.
#[derive(Clone)]
pub struct Partition<M: Machine, L> {
    log: L,
    blocks: Blocks,
    /// Machines with work left, and those that would lose something in a crash.
    machines: BTreeMap<Arc<str>, Box<Slot<M>>>,
    /// Evicted machines: the state that the log does not hold. None of them is in `machines`.
    evicted: BTreeMap<Arc<str>, M::Evicted>,
    /// See [`Partition::cache_replays`]. None of its machines is in `machines`.
    cache: ReplayCache<M>,
    /// Machines that made a record which did not fit, and why. They take no input.
    stopped: BTreeMap<Arc<str>, Misfit>,
    /// Streams with unwritten records, in the order of their first one.
    unwritten: Vec<Arc<str>>,
    /// The number of unwritten records.
    unwritten_records: usize,
    /// Whether one of them is forced.
    forced: bool,
    /// Machines that can perhaps leave memory now.
    touched: Vec<Arc<str>>,
    /// Whether the log failed. Memory is then ahead of it, or behind it.
    broken: bool,
    /// See [`Partition::allow_deferred_requests`].
    may_defer: bool,
    /// See [`Partition::take_early`].
    needs_no_sync: Option<early::NeedsNoSync<M>>,
    on_stall: Option<stall::OnStall<M>>,
    on_change: Vec<OnChange<M>>,
    on_evict: Option<OnEvict<M>>,
    on_wake: Option<OnWake<M>>,
    on_misfit: Option<OnMisfit>,
}

/// Gets the stream of a machine, its saved and live state, and whether it is evicted now.
pub type OnChange<M> =
    Arc<dyn Fn(&Arc<str>, &<M as Machine>::Saved, &<M as Machine>::Live, bool) + Send + Sync>;

/// Gets a machine that is evicted, and returns whether it sleeps instead.
pub type OnEvict<M> =
    Arc<dyn Fn(&Arc<str>, &<M as Machine>::Saved, &<M as Machine>::Live) -> bool + Send + Sync>;

/// Gets a machine that is back in memory, before its next step.
pub type OnWake<M> =
    Arc<dyn Fn(&Arc<str>, &<M as Machine>::Saved, &<M as Machine>::Live) + Send + Sync>;

/// The saved state and the live state of a machine.
pub type State<M> = (<M as Machine>::Saved, <M as Machine>::Live);

/// The effects of a turn, each with its stream.
pub type Effects<M> = Vec<(Arc<str>, <M as Machine>::Effect)>;

/// An input and the stream of the machine it is for.
pub struct Addressed<M: Machine> {
    /// The machine's stream.
    pub stream: Arc<str>,
    /// The input.
    pub input: M::Input,
    /// The caller guarantees that no record of this stream was ever written, so the log is not
    /// searched.
    pub fresh: bool,
}

/// An input that was not taken, because its machine's records in the log are damaged, or
/// [its block is not here](Refused::is_elsewhere).
pub struct Refused<M: Machine> {
    /// The input.
    pub input: Addressed<M>,
    /// What is wrong with its stream.
    pub why: String,
}

/// The output of a turn, sealed until its records are durable.
#[must_use = "the effects of a turn are lost unless it is committed"]
pub struct Staged<M: Machine> {
    effects: Effects<M>,
    records: usize,
    forced: bool,
    refused: Vec<Refused<M>>,
}

impl<M: Machine> Staged<M> {
    /// Takes the refused inputs. They have had no effect and never will, so their senders may be
    /// answered at once.
    pub fn take_refused(&mut self) -> Vec<Refused<M>> {
        std::mem::take(&mut self.refused)
    }

    /// Whether its effects wait for a sync.
    pub fn is_forced(&self) -> bool {
        self.forced
    }

    /// Whether the turn has records, forced or lazy.
    pub fn promises(&self) -> bool {
        self.records > 0
    }

    /// Whether the turn has neither records nor effects.
    pub fn is_empty(&self) -> bool {
        self.effects.is_empty() && self.records == 0
    }
}

impl<M: Machine, L: Log> Partition<M, L> {
    /// Steps the machines. Afterwards nothing is durable, and no effect has left.
    ///
    /// A machine that is not in memory is first read from the log, unless the input is fresh. If it
    /// was evicted it is restored, otherwise it is restarted as after a crash. If its stream is
    /// damaged, its inputs are refused; all others are taken.
    ///
    /// # Errors
    /// The log could not be read: no input was taken, the partition stays as it was. Or a new
    /// record does not fit: see [`Partition::on_misfit`].
    pub fn stage(
        &mut self,
        inputs: impl IntoIterator<Item = Addressed<M>>,
    ) -> Result<Staged<M>, LogError> {
        self.check()?;
        let mut inputs: Vec<_> = inputs.into_iter().collect();
        let mut staged = Staged { refused: self.refuse_others(&mut inputs), ..Staged::default() };
        // Everything that can fail because of the log comes before the first step.
        let named = inputs.iter().filter(|input| self.must_read(input));
        let absent = named.map(|input| Arc::clone(&input.stream)).collect();
        let damaged = self.wake(absent, &mut staged)?;
        for input in inputs {
            let why = damaged.get(&input.stream).cloned();
            if let Some(why) = why.or_else(|| self.why_stopped(&input.stream)) {
                staged.refused.push(Refused { input, why });
                continue;
            }
            let Addressed { stream, input, .. } = input;
            let slot = self.machines.entry(Arc::clone(&stream)).or_default();
            let mut out = Output::new();
            M::step(&slot.saved, &mut slot.live, input, &mut out);
            self.take(stream, out, &mut staged)?;
        }
        Ok(staged)
    }

    /// As [`Partition::stage`], for one step that no input stands for. `None` if the machine is
    /// neither in memory nor evicted.
    ///
    /// # Errors
    /// As for [`Partition::stage`].
    pub fn stage_step(
        &mut self,
        stream: &Arc<str>,
        step: impl FnOnce(&M::Saved, &mut M::Live, &mut Output<M>),
    ) -> Result<Option<Staged<M>>, LogError> {
        self.check()?;
        let (mut staged, mut out) = (Staged::default(), Output::new());
        if self.evicted.contains_key(stream) {
            self.wake(vec![Arc::clone(stream)], &mut staged)?;
        }
        let slot = self.machines.get_mut(stream).filter(|_| !self.stopped.contains_key(stream));
        let Some(slot) = slot else { return Ok(None) };
        step(&slot.saved, &mut slot.live, &mut out);
        self.take(Arc::clone(stream), out, &mut staged)?;
        Ok(Some(staged))
    }

    /// Makes the forced records durable, then releases the effects. If there is nothing to
    /// append, the log must [confirm](Log::confirm) its owner instead.
    ///
    /// # Errors
    /// The records may or may not be in the log. No effect leaves; the partition is broken.
    pub fn commit(&mut self, staged: Staged<M>, now_ms: u64) -> Result<Effects<M>, LogError> {
        self.commit_turn(staged, now_ms, false)
    }

    /// As [`Partition::commit`]. Jobs that follow the turn answer from memory, as effects do.
    pub(crate) fn commit_turn(
        &mut self,
        staged: Staged<M>,
        now_ms: u64,
        has_jobs: bool,
    ) -> Result<Effects<M>, LogError> {
        self.check()?;
        // Includes forced records of earlier turns, because the steps of this turn may have seen
        // them.
        if self.forced || self.unwritten_records > NOTES_MAX {
            self.write(now_ms)?;
        } else if has_jobs || !staged.effects.is_empty() {
            self.confirm()?;
        }
        Ok(staged.effects)
    }

    /// Lets the log check itself while nothing is written.
    pub(crate) fn check_log(&mut self) -> Result<(), LogError> {
        self.log.check()
    }

    /// Breaks the partition unless it still owns the log.
    pub(crate) fn confirm(&mut self) -> Result<(), LogError> {
        self.check()?;
        self.log.confirm().inspect_err(|_| self.broken = true)
    }

    /// Whether lazy records wait for a sync.
    pub fn has_notes(&self) -> bool {
        self.unwritten_records > 0
    }

    /// Writes the records that wait for a sync.
    ///
    /// # Errors
    /// As for [`Partition::commit`].
    pub fn flush(&mut self, now_ms: u64) -> Result<(), LogError> {
        self.check()?;
        self.write(now_ms)
    }

    /// Drops machines that the log restores completely, and evicts others. To be called after each
    /// turn, when its effects have been handed out: the code that does so may still read the
    /// machines.
    pub fn retire(&mut self) {
        for stream in self.touched.drain(..) {
            let Some((name, slot)) = self.machines.get_key_value(&stream) else { continue };
            let Slot { saved, live, unwritten, .. } = &**slot;
            if self.stopped.contains_key(&stream) {
                if unwritten.is_empty() {
                    self.machines.remove(&stream);
                }
                continue;
            }
            // The log would not restore unwritten records.
            let (may_leave, is_open) = (unwritten.is_empty(), M::is_open(saved));
            let must_leave = may_leave && is_open && self.machines.len() > AWAKE_MAX;
            let evicted = must_leave.then(|| M::evict(saved, live)).flatten();
            for on_change in &self.on_change {
                on_change(name, saved, live, evicted.is_some());
            }
            if let Some(evicted) = evicted {
                if !self.on_evict.as_ref().is_some_and(|sleeps| sleeps(name, saved, live)) {
                    // The map's own copy of the name, which is shared. The input may have another.
                    self.evicted.insert(Arc::clone(name), evicted);
                }
            } else if !may_leave || is_open || !M::is_idle(live) {
                continue;
            }
            if let Some((stream, slot)) = self.machines.remove_entry(&stream) {
                self.cache.offer(stream, slot);
            }
        }
        // A start touches all open machines.
        self.touched.shrink_to(8 * AWAKE_MAX);
    }

    /// Makes [`Partition::retire`] show each machine that may have changed to `on_change`.
    pub fn on_change(&mut self, on_change: OnChange<M>) {
        self.on_change.push(on_change);
    }

    /// Lets `on_evict` choose the machines that sleep. It must see to it that each gets an input
    /// when it has work again, such as its earliest timer.
    pub fn on_evict(&mut self, on_evict: OnEvict<M>) {
        self.on_evict = Some(on_evict);
    }

    /// Shows each machine to `on_wake` that was evicted or asleep, and gets an input.
    pub fn on_wake(&mut self, on_wake: OnWake<M>) {
        self.on_wake = Some(on_wake);
    }

    /// A machine's saved state, and its live state if it is in memory or open; `None` if it never
    /// existed.
    ///
    /// # Errors
    /// Its stream could not be read, or its block is not here; nothing was changed.
    pub fn look(&mut self, stream: &str) -> Result<Option<State<M>>, LogError> {
        self.check_holds(stream)?;
        self.check_not_stopped(stream)?;
        match self.machines.get(stream) {
            Some(slot) => Ok(Some((slot.saved.clone(), slot.live.clone()))),
            None => Ok(self.read(stream)?.map(|slot| {
                let Slot { saved, .. } = *slot;
                let mut live = M::Live::default();
                match self.evicted.get(stream) {
                    Some(evicted) => live = M::restore(&saved, evicted.clone()),
                    // It sleeps, and this is how it will wake.
                    None if M::is_open(&saved) => M::restart(&saved, &mut live, &mut Output::new()),
                    None => {}
                }
                (saved, live)
            })),
        }
    }

    /// The machines in memory, by stream: all open ones that are neither evicted nor asleep, and
    /// some others.
    pub fn machines(&self) -> impl ExactSizeIterator<Item = (&Arc<str>, &M::Saved, &M::Live)> {
        self.machines.iter().map(|(stream, slot)| (stream, &slot.saved, &slot.live))
    }

    /// As [`Partition::machines`], from this stream on.
    pub fn machines_from(
        &self,
        first: &str,
    ) -> impl Iterator<Item = (&Arc<str>, &M::Saved, &M::Live)> {
        let from = self.machines.range::<str, _>((Bound::Included(first), Bound::Unbounded));
        from.map(|(stream, slot)| (stream, &slot.saved, &slot.live))
    }

    /// A machine, if it is in memory.
    pub fn machine(&self, stream: &str) -> Option<(&M::Saved, &M::Live)> {
        self.machines.get(stream).map(|slot| (&slot.saved, &slot.live))
    }

    /// The log, for pruning and reading. Appending to it directly breaks the contract. So does
    /// pruning up to the last position: a stream that is closed in the log may have a lazy record
    /// here that waits for a sync.
    pub fn log(&mut self) -> &mut L {
        // The caller may prune a stream that is cached.
        self.cache.clear();
        &mut self.log
    }

    /// The log, read-only.
    pub fn log_ref(&self) -> &L {
        &self.log
    }

    /// Writes the waiting records and closes the log.
    ///
    /// # Errors
    /// As for [`Partition::commit`].
    pub fn close(mut self, now_ms: u64) -> Result<(), LogError> {
        self.flush(now_ms)?;
        self.log.close()
    }

    fn check(&self) -> Result<(), LogError> {
        if self.broken { Err(LogError::Broken) } else { Ok(()) }
    }

    /// As [`Partition::take_or_stop`], and reports a machine that is stopped.
    fn take(
        &mut self,
        stream: Arc<str>,
        out: Output<M>,
        staged: &mut Staged<M>,
    ) -> Result<(), LogError> {
        match self.take_or_stop(stream, out, staged)? {
            Some(stopped) => self.report_stopped(&stopped),
            None => Ok(()),
        }
    }

    /// Applies the records of a step, so that the next step sees them, and adds its effects to
    /// `staged`. If a record does not fit, it stops the machine instead, and returns its stream.
    fn take_or_stop(
        &mut self,
        stream: Arc<str>,
        out: Output<M>,
        staged: &mut Staged<M>,
    ) -> Result<Option<Arc<str>>, LogError> {
        let (records, effects, forced) = out.into_parts();
        let slot = self.machines.get_mut(&stream).expect("it was stepped just now");
        let earlier = slot.unwritten.len();
        for record in &records {
            if let Err(misfit) = M::check(&slot.saved, record) {
                slot.unwritten.truncate(earlier);
                self.stop(&stream, misfit, staged).inspect_err(|_| self.broken = true)?;
                return Ok(Some(stream));
            }
            // Earlier records of the step are applied already.
            slot.apply(&stream, record).inspect_err(|_| self.broken = true)?;
        }
        if earlier == 0 && !records.is_empty() {
            self.unwritten.push(Arc::clone(&stream));
        }
        self.unwritten_records += records.len();
        staged.records += records.len();
        staged.effects.extend(effects.into_iter().map(|effect| (Arc::clone(&stream), effect)));
        staged.forced |= forced;
        self.forced |= forced;
        self.touched.push(stream);
        Ok(None)
    }

    fn write(&mut self, now_ms: u64) -> Result<(), LogError> {
        if self.unwritten.is_empty() {
            return Ok(());
        }
        // Broken until the append has succeeded, however this function returns.
        self.broken = true;
        let mut batch = Batch::default();
        for stream in self.unwritten.drain(..) {
            let slot = self.machines.get_mut(&stream).expect("unwritten records keep it here");
            batch.push(slot.change(Arc::clone(&stream))?);
            if let Some(lanes) = self.log.lanes()
                && let Some(queued) = M::queued(&slot.saved)
            {
                lanes.set(&stream, queued);
            }
            self.touched.push(stream);
        }
        self.log.append(&batch, now_ms)?;
        self.unwritten_records = 0;
        self.forced = false;
        self.broken = false;
        Ok(())
    }
}

impl<M: Machine> Default for Staged<M> {
    fn default() -> Self {
        Self { effects: Vec::new(), records: 0, forced: false, refused: Vec::new() }
    }
}
