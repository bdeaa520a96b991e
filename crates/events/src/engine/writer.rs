//! Writes what waits.
//!
//! A turn is everything that waits: the writer decides on each command, writes all of them, syncs
//! once, and answers. What it has decided in a turn counts for the next command of that turn, so
//! answers wait for the sync also if nothing was written for them.

use std::sync::{Arc, mpsc};

use handfast_log::LogError;

use super::{
    Shared,
    cuts::Cut,
    decide::{BranchStep, Looked, Plan, Verdict, admit_cuts, branch_answer, decide},
    export::Moment,
    holds::Holds,
    queue::{Message, Request},
    state::State,
    view::{View, unread_state},
};
use crate::{
    index::Flusher,
    journal::{Address, Fault, Group, Journal, Replacements, Scan},
    record::{self, Record},
    store::{Append, Command, Position, Receipt, Refusal, Reset},
};

/// Most branches that have ended, and whose prepared events are still on disk.
const ENDED_MAX: usize = 256;

/// The writer.
pub struct Writer {
    shared: Arc<Shared>,
    journal: Journal,
    flusher: Flusher,
    state: State,
    cutter: mpsc::Sender<Cut>,
    /// The records of a command, and their addresses.
    group: Group,
    addresses: Vec<Address>,
}

impl Writer {
    /// A writer that goes on after `state`.
    pub fn new(
        shared: Arc<Shared>,
        journal: Journal,
        flusher: Flusher,
        state: State,
        cutter: mpsc::Sender<Cut>,
    ) -> Self {
        let (group, addresses) = (Group::default(), Vec::new());
        Self { shared, journal, flusher, state, cutter, group, addresses }
    }

    /// Leaves little work for the next start.
    ///
    /// # Errors
    /// The next start has more to do.
    pub fn close(mut self) -> Result<(), LogError> {
        self.delete_prepared();
        // After a failure the index may know what the journal does not have.
        let is_sound = self.shared.failure().is_none();
        let checkpoint = is_sound.then(|| self.state.checkpoint(&self.shared.cuts.get()));
        self.flusher.close(checkpoint).and(self.journal.close())
    }

    /// Checks that the files are still in their places.
    pub fn check(&mut self) {
        if let Err(error) = self.journal.check() {
            self.shared.fail(error);
        }
    }

    /// Why nothing can be written now, if nothing can.
    fn prepare_turn(&mut self) -> Option<Arc<LogError>> {
        self.shared.failure().or_else(|| {
            if self.flusher.is_due() {
                // A checkpoint would forget them.
                self.delete_prepared();
            }
            let cuts = self.shared.cuts.get();
            self.flusher.keep_up(|| self.state.checkpoint(&cuts)).err().map(Arc::new)
        })
    }

    /// Deletes what branches had prepared that have ended: committed events are there once more,
    /// and others must not be. It needs syncs of its own, so it is done for many at once.
    pub fn delete_prepared(&mut self) {
        // Their ends may not be synced.
        if self.shared.failure().is_some() {
            return;
        }
        let segments = self.journal.segments();
        let mut replacements = Replacements::new(segments);
        for (at, events) in self.state.ended.iter().copied() {
            let mut scan = Scan::new(Arc::clone(segments), at, self.journal.synced());
            // Its own record stays. What cannot be read needs no deletion.
            let _ = scan.next_frame();
            for _ in 0..events {
                let Ok(Some(frame)) = scan.next_frame() else { break };
                match record::read(frame.payload) {
                    Some(Record::Event(event)) if event.position == 0 => {}
                    Some(Record::Deleted { position: 0, .. }) => continue,
                    // After a loss, other records can stand where the rest of the branch was.
                    _ => break,
                }
                let mut payload = Vec::with_capacity(frame.payload.len());
                record::skipped(0, 0, 0, &mut payload);
                payload.resize(frame.payload.len(), 0);
                self.shared.exports.keep(&frame);
                if replacements.add(frame, &payload).is_err() {
                    return;
                }
            }
        }
        // Otherwise they are tried again.
        if replacements.write().is_ok() {
            self.state.ended.clear();
        }
    }

    /// Carries out what has waited, with one sync, and answers.
    pub fn turn(&mut self, messages: Vec<Message>) {
        let unwritten = self.prepare_turn();
        let (before, mut now_ms) = (self.state.last, 0);
        let (mut results, mut questions) = (Vec::with_capacity(messages.len()), Vec::new());
        for message in messages {
            match (message, &unwritten) {
                (Message::Request(request), None) => {
                    let Request { command, at_ms, looked, done } = request;
                    now_ms = at_ms;
                    results.push((done, self.carry_out(&command, at_ms, looked.as_deref())));
                }
                (Message::Request(request), Some(error)) => {
                    (request.done)(Err(Refusal::Unwritten(Arc::clone(error))));
                }
                (question, _) => questions.push(question),
            }
        }
        let synced = match self.state.last == before {
            true => Ok(()),
            false => self.journal.sync(now_ms).map_err(|error| self.shared.fail(error)),
        };
        let cuts = !self.state.cuts.is_empty();
        // After a failure, more was applied than is synced.
        if synced.is_ok() && unwritten.is_none() {
            self.publish();
        }
        for (done, result) in results {
            done(synced.clone().map_err(Refusal::Unknown).and(result));
        }
        if cuts || self.state.ended.len() >= ENDED_MAX {
            self.delete_prepared();
        }
        if !questions.is_empty() && self.shared.failure().is_none() {
            questions.into_iter().for_each(|question| self.answer(question));
        }
    }

    /// Answers a question about what is published. Who has asked may not wait any more.
    fn answer(&self, question: Message) {
        match question {
            Message::Prepared(asker) => {
                let branches = self.state.holds.branches().iter();
                let branches = branches.map(|(name, branch)| (name.clone(), branch.at_ms));
                drop(asker.send(branches.collect()));
            }
            Message::Export(asker) => {
                drop(asker.send(Moment::now(&self.shared, &self.state, self.journal.synced())));
            }
            Message::Request(_) => unreachable!("a command is no question"),
        }
    }

    /// Uses up all positions up to this one, after a loss.
    ///
    /// # Errors
    /// It could not be written.
    pub fn skip_to(&mut self, position: Position) -> Result<(), LogError> {
        self.group.add(|to| record::skipped(position, 0, self.state.at_ms, to));
        // It has no conditions, so it can only fail because of the disk.
        match self.finish(0, Plan::default()) {
            Err(Refusal::Unwritten(error)) => {
                Err(Arc::into_inner(error).unwrap_or(LogError::Broken))
            }
            _ => self.journal.sync(0),
        }?;
        // Without a checkpoint, a start after a crash would meet the same damage and refuse.
        self.delete_prepared();
        self.flusher.flush(self.state.checkpoint(&[]))
    }

    /// Shows readers everything, which must be synced.
    pub fn publish(&mut self) {
        self.begin_cuts();
        self.shared.publish(&self.state, self.journal.synced());
    }

    /// Lets the other thread delete what was cut.
    fn begin_cuts(&mut self) {
        let cuts = std::mem::take(&mut self.state.cuts);
        if !cuts.is_empty() {
            self.shared.cuts.change(|all| all.extend(cuts.iter().cloned()));
            // The thread ends only after this one.
            cuts.into_iter().for_each(|cut| drop(self.cutter.send(cut)));
        }
    }

    fn carry_out(
        &mut self,
        command: &Command,
        at_ms: u64,
        looked: Option<&[Looked]>,
    ) -> Result<Receipt, Refusal> {
        match command {
            Command::Append(append) => self.append(append, at_ms, looked),
            Command::Prepare { branch, append } => self.prepare(branch, append, at_ms, looked),
            Command::Commit { branch } => self.commit(branch, at_ms),
            Command::Rollback { branch } => self.roll_back(branch),
            Command::Reset(Reset::Fence { lock, token }) => {
                self.finish(0, Plan { tokens: vec![(lock, *token)], ..Plan::default() })
            }
            Command::Reset(Reset::Clock) => self.reset_clock(at_ms),
        }
    }

    /// A deleted event that is older than the one before it sets the clock back.
    fn reset_clock(&mut self, at_ms: u64) -> Result<Receipt, Refusal> {
        if at_ms >= self.state.at_ms {
            return Ok(Receipt { is_repeated: true, ..Receipt::default() });
        }
        let first = self.state.position + 1;
        self.group.add(|to| record::skipped(first, 0, at_ms, to));
        self.finish(0, Plan::default()).map(|receipt| Receipt { first, ..receipt })
    }

    fn append(
        &mut self,
        append: &Append,
        at_ms: u64,
        looked: Option<&[Looked]>,
    ) -> Result<Receipt, Refusal> {
        let plan = match self.decide(append, looked, false)? {
            Verdict::Accepted(plan) => plan,
            Verdict::Refused(refusal) => return Err(refusal),
            Verdict::Repeated(receipt) => return Ok(receipt),
        };
        let (first, at_ms) = (self.state.position + 1, at_ms.max(self.state.at_ms));
        let places = (first..).zip(&plan.versions);
        for (event, (position, version)) in append.events.iter().zip(places) {
            self.group.add(|to| record::event(event, position, *version, at_ms, to));
        }
        self.finish(first, plan)
    }

    fn prepare(
        &mut self,
        branch: &str,
        append: &Append,
        at_ms: u64,
        looked: Option<&[Looked]>,
    ) -> Result<Receipt, Refusal> {
        if let Some(receipt) = self.done_before(BranchStep::Prepare, branch)? {
            return Ok(receipt);
        }
        if let Some(why) = self.state.holds.is_full(append) {
            return Err(Refusal::Busy(why));
        }
        let plan = match self.decide(append, looked, true)? {
            Verdict::Accepted(plan) => plan,
            Verdict::Refused(refusal) => return Err(refusal),
            Verdict::Repeated(_) => unreachable!("prepared appends are never taken for repeated"),
        };
        self.group.add(|to| record::prepared(branch, at_ms, append, to));
        for event in &append.events {
            self.group.add(|to| record::event(event, 0, 0, 0, to));
        }
        let tokens = plan.tokens;
        self.finish(0, Plan { tokens, ..Plan::default() })
    }

    fn commit(&mut self, branch: &str, at_ms: u64) -> Result<Receipt, Refusal> {
        if let Some(receipt) = self.done_before(BranchStep::Commit, branch)? {
            return Ok(receipt);
        }
        let prepared = &self.state.holds.branches()[branch];
        // What it has checked is still true, and its ids are still free.
        let append = Append { checks: Vec::new(), ..prepared.append.clone() };
        let at = prepared.at;
        let view = self.view();
        let plan = match decide(&view, &Holds::default(), &append, Some(&[]), false) {
            Ok(Verdict::Accepted(plan)) => plan,
            Ok(_) => return self.end_again(branch, &append),
            Err(error) => return Err(self.shared.refusal(error)),
        };
        let (first, at_ms) = (self.state.position + 1, at_ms.max(self.state.at_ms));
        let places = (first..).zip(plan.versions.iter().copied());
        let places = places.map(|(position, version)| (position, version, at_ms));
        self.copy_prepared(branch, at, places.take(append.events.len()))?;
        let versions = plan.versions.clone();
        let first_or_none = if versions.is_empty() { 0 } else { first };
        let receipt = Receipt { first: first_or_none, versions, is_repeated: false };
        self.group.add(|to| record::ended(branch, Some(&receipt), to));
        self.finish(first, plan)
    }

    /// Ends a branch that has committed, and whose end was lost to damage. Nothing else can be in
    /// the way of a prepared branch than what it has written itself.
    fn end_again(&mut self, branch: &str, append: &Append) -> Result<Receipt, Refusal> {
        let view = self.view();
        let seen = append.events.iter().filter_map(|event| view.same_id(event).transpose());
        let seen: Vec<_> =
            seen.collect::<Result<_, _>>().map_err(|why| self.shared.refusal(why))?;
        if seen.len() < append.events.iter().filter(|event| event.id.is_some()).count() {
            // Some of its events were lost with its end, so it must not count as committed.
            return Err(self.shared.refusal(unread_state(None, "branch", branch)));
        }
        let first = seen.first().map_or(0, |seen| seen.position);
        let versions = seen.iter().map(|seen| seen.version).collect();
        let receipt = Receipt { first, versions, is_repeated: true };
        self.group.add(|to| record::ended(branch, Some(&receipt), to));
        self.finish(0, Plan::default()).map(|_| receipt)
    }

    /// Writes the events of a prepared branch once more, with their places.
    fn copy_prepared(
        &mut self,
        branch: &str,
        at: Address,
        places: impl Iterator<Item = (u64, u64, u64)>,
    ) -> Result<(), Refusal> {
        self.journal.write().map_err(|error| Refusal::Unwritten(Arc::new(error)))?;
        let segments = self.journal.segments();
        let mut scan = Scan::new(Arc::clone(segments), at, self.journal.end());
        let copy = || {
            // Its own record.
            scan.next_frame()?;
            for place in places {
                let from = scan.at();
                let mut is_event = false;
                if let Some(frame) = scan.next_frame()? {
                    self.group.add(|to| is_event = record::placed(frame.payload, place, to));
                }
                if !is_event {
                    return Err(Fault::Damaged { from, to: None });
                }
            }
            Ok(())
        };
        let copied = copy();
        copied.map_err(|fault| {
            self.group.clear();
            self.shared.refusal(unread_state(Some(fault), "branch", branch))
        })
    }

    fn roll_back(&mut self, branch: &str) -> Result<Receipt, Refusal> {
        if let Some(receipt) = self.done_before(BranchStep::Rollback, branch)? {
            return Ok(receipt);
        }
        self.group.add(|to| record::ended(branch, None, to));
        self.finish(0, Plan::default())
    }

    /// Writes the records of a command, and applies them.
    fn finish(&mut self, first: u64, plan: Plan<'_>) -> Result<Receipt, Refusal> {
        for (name, before, stream) in plan.changed {
            self.group.add(|to| record::stream(name, before, stream, to));
        }
        for (lock, token) in plan.tokens {
            self.group.add(|to| record::fence(lock, token, to));
        }
        self.addresses.clear();
        let pushed = match self.group.length() {
            0 => Ok(()),
            _ => self.journal.push(&self.group, &mut self.addresses),
        };
        if pushed.is_ok() {
            self.state.apply_written(&self.group, &self.addresses, &self.shared.index);
        }
        self.group.clear();
        pushed.map_err(|error| {
            Refusal::Unwritten(match self.journal.is_broken() {
                true => self.shared.fail(error),
                false => Arc::new(error),
            })
        })?;
        let first = if plan.versions.is_empty() { 0 } else { first };
        Ok(Receipt { first, versions: plan.versions, is_repeated: false })
    }

    fn decide<'a>(
        &self,
        append: &'a Append,
        looked: Option<&[Looked]>,
        is_prepared: bool,
    ) -> Result<Verdict<'a>, Refusal> {
        admit_cuts(append, || self.shared.cuts.get().len() + self.state.cuts.len())?;
        let decided = decide(&self.view(), &self.state.holds, append, looked, is_prepared);
        decided.map_err(|error| self.shared.refusal(error))
    }

    /// The receipt of a step that was done before, or its refusal by the state of the branch.
    fn done_before(&self, step: BranchStep, branch: &str) -> Result<Option<Receipt>, Refusal> {
        let ended = || self.view().ended(branch).map_err(|error| self.shared.refusal(error));
        branch_answer(step, self.state.holds.branches().contains_key(branch), ended)
    }

    fn view(&self) -> View<'_> {
        View {
            segments: self.journal.segments(),
            index: &self.shared.index,
            last: self.state.position,
            end: Address::MAX,
            unwritten: self.journal.unwritten(),
            cuts: match self.state.cuts.is_empty() {
                true => self.shared.cuts.get(),
                false => Arc::new([&*self.shared.cuts.get(), &*self.state.cuts].concat()),
            },
        }
    }
}
