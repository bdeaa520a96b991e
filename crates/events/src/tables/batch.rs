//! Carries out the commands of a batch on the rows that were loaded for it.
//!
//! Each command sees what the ones before it have done. Nothing here writes: the changes are
//! collected for one write.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use super::{
    BranchRow, Changes, EventRow, Head, IdRow, Keys, Loaded, StreamRow,
    read::{Cuts, Shared},
    recent::Recent,
    rows::{self, Branch},
};
use crate::{
    engine::{
        Budget,
        decide::{
            BranchStep, Holds, Looked, Lookup, Plan, Search, Seen, Verdict, admit_cuts,
            branch_answer, decide,
        },
    },
    query::Query,
    record,
    store::{
        Append, Check, Command, Event, Position, ReadError, Receipt, Refusal, Reset, Stream,
        Version,
    },
};

/// Most events that one write erases.
const ERASED_MAX: u64 = 1_000;

/// What the writer remembers from batch to batch.
#[derive(Default)]
pub struct State {
    pub head: Head,
    pub holds: Holds,
    /// The length of the row of each prepared branch.
    pub prepared_bytes: HashMap<String, usize>,
    pub cuts: Arc<Cuts>,
    pub recent: Recent,
}

impl State {
    /// Remembers a prepared branch.
    pub fn hold(&mut self, row: &BranchRow, at_ms: u64, append: Append) {
        self.holds.add(&row.name, 0, at_ms, append);
        self.prepared_bytes.insert(row.name.clone(), row.state.len());
    }

    /// The rows that these commands and the next step of erasing can need.
    pub fn keys<'a>(&self, commands: impl Iterator<Item = &'a Command>) -> Keys {
        let mut keys = Keys::default();
        let mut committed = BTreeSet::new();
        for command in commands {
            match command {
                Command::Append(append) => add_keys(&mut keys, append),
                Command::Prepare { branch, append } => {
                    keys.branches.push(branch.clone());
                    add_keys(&mut keys, append);
                }
                Command::Commit { branch } => {
                    keys.branches.push(branch.clone());
                    committed.insert(branch);
                }
                // The row of a prepared branch can be long, and has nothing that this needs.
                Command::Rollback { branch } if self.holds.branches().contains_key(branch) => {}
                Command::Rollback { branch } => keys.branches.push(branch.clone()),
                Command::Reset(_) => {}
            }
        }
        for prepared in committed.iter().filter_map(|name| self.holds.branches().get(*name)) {
            add_keys(&mut keys, &prepared.append);
        }
        keys.streams.extend(self.erase_step().map(|(name, _)| name.clone()));
        for names in [&mut keys.streams, &mut keys.locks, &mut keys.branches] {
            names.sort_unstable();
            names.dedup();
        }
        keys.id_hashes.sort_unstable();
        keys.id_hashes.dedup();
        keys
    }

    /// The streams to erase next, each with the version before which to stop.
    fn erase_step(&self) -> impl Iterator<Item = (&String, Version)> {
        self.cuts.0.iter().scan(ERASED_MAX, |left, (name, cut)| {
            let count = (cut.end - cut.start).min(*left);
            *left -= count;
            (count > 0).then_some((name, cut.start + count))
        })
    }
}

fn add_keys(keys: &mut Keys, append: &Append) {
    for check in &append.checks {
        match check {
            Check::Stream { stream, .. } => keys.streams.push(stream.clone()),
            Check::Fence { lock, .. } => keys.locks.push(lock.clone()),
            Check::Nothing { .. } => {}
        }
    }
    for event in &append.events {
        if keys.streams.last() != Some(&event.stream) {
            keys.streams.push(event.stream.clone());
        }
        keys.id_hashes.extend(event.id.as_deref().map(record::id_hash));
    }
    keys.streams.extend(append.changes.iter().map(|change| change.stream().to_owned()));
}

/// The store as it is after the commands of the batch so far.
pub struct Batch<'a> {
    shared: &'a Shared,
    state: &'a mut State,
    streams: HashMap<String, StreamRow>,
    ids: HashMap<u64, Vec<IdRow>>,
    tokens: HashMap<String, u64>,
    branches: HashMap<String, BranchRow>,
    events: Vec<EventRow>,
    /// The streams that have changed, as they were before.
    before: HashMap<String, Stream>,
    changed_locks: BTreeSet<String>,
    changed_branches: BTreeSet<String>,
    /// The next step of erasing. It is of cuts that were acknowledged before this batch.
    erase: Vec<(String, Version)>,
}

impl<'a> Batch<'a> {
    /// A batch on the rows for [`State::keys`].
    pub fn new(shared: &'a Shared, state: &'a mut State, loaded: Loaded) -> Self {
        let mut ids = HashMap::<_, Vec<_>>::new();
        loaded.ids.into_iter().for_each(|row| ids.entry(row.id_hash).or_default().push(row));
        Self {
            shared,
            streams: loaded.streams.into_iter().map(|row| (row.name.clone(), row)).collect(),
            ids,
            tokens: loaded.tokens.into_iter().collect(),
            branches: loaded.branches.into_iter().map(|row| (row.name.clone(), row)).collect(),
            events: Vec::new(),
            before: HashMap::new(),
            changed_locks: BTreeSet::new(),
            changed_branches: BTreeSet::new(),
            erase: state.erase_step().map(|(name, to)| (name.clone(), to)).collect(),
            state,
        }
    }

    /// The result counts only when the batch is written.
    pub fn carry_out(
        &mut self,
        command: &Command,
        at_ms: u64,
        looked: Option<&[Looked]>,
    ) -> Result<Receipt, Refusal> {
        match command {
            Command::Append(append) => match self.decide(append, looked, false)? {
                Verdict::Accepted(plan) => Ok(self.apply(append, plan, at_ms)),
                Verdict::Refused(refusal) => Err(refusal),
                Verdict::Repeated(receipt) => Ok(receipt),
            },
            Command::Prepare { branch, append } => (self
                .done_before(BranchStep::Prepare, branch)?)
            .map_or_else(|| self.prepare(branch, append, at_ms, looked), Ok),
            Command::Commit { branch } => (self.done_before(BranchStep::Commit, branch)?)
                .map_or_else(|| self.commit(branch, at_ms), Ok),
            Command::Rollback { branch } => {
                Ok(self.done_before(BranchStep::Rollback, branch)?.unwrap_or_else(|| {
                    self.end_branch(branch, None);
                    Receipt::default()
                }))
            }
            Command::Reset(Reset::Fence { lock, token }) => {
                self.set_tokens(&[(lock, *token)]);
                Ok(Receipt::default())
            }
            Command::Reset(Reset::Clock) => Ok(self.reset_clock(at_ms)),
        }
    }

    /// What to write, and the streams that it changes as they were before.
    pub fn finish(mut self) -> (Changes, HashMap<String, Stream>) {
        let mut changes = Changes::default();
        for (name, to) in std::mem::take(&mut self.erase) {
            let row = self.change_stream(&name);
            let versions = std::mem::replace(&mut row.erased, to)..to;
            Arc::make_mut(&mut self.state.cuts).set(&self.streams[&name]);
            if !self.state.cuts.0.contains_key(&name) {
                // Nothing would hide the erased events among them any more.
                self.state.recent = Recent::new(self.state.head.position);
            }
            changes.erase.push((name, versions));
        }
        self.state.recent.trim();
        changes.streams = self.before.keys().filter_map(|name| self.streams.remove(name)).collect();
        let locks = self.changed_locks.iter();
        changes.tokens = locks.filter_map(|name| self.tokens.remove_entry(name)).collect();
        let branches = self.changed_branches.iter();
        changes.branches = branches.filter_map(|name| self.branches.remove(name)).collect();
        changes.events = self.events;
        if changes != Changes::default() {
            changes.head = Some(self.state.head.clone());
        }
        (changes, self.before)
    }

    fn decide<'p>(
        &self,
        append: &'p Append,
        looked: Option<&[Looked]>,
        is_prepared: bool,
    ) -> Result<Verdict<'p>, Refusal> {
        admit_cuts(append, || self.state.cuts.0.len())?;
        decide(self, &self.state.holds, append, looked, is_prepared).map_err(refusal)
    }

    /// The receipt of a step that was done before, or its refusal by the state of the branch.
    fn done_before(&self, step: BranchStep, branch: &str) -> Result<Option<Receipt>, Refusal> {
        let row = self.branches.get(branch).filter(|row| !row.is_prepared);
        let ended = || match row.map(BranchRow::read) {
            None => Ok(None),
            Some(Some(Branch::Ended(receipt))) => Ok(Some(receipt)),
            Some(_) => Err(damaged(branch)),
        };
        branch_answer(step, self.state.holds.branches().contains_key(branch), ended)
    }

    fn prepare(
        &mut self,
        branch: &str,
        append: &Append,
        at_ms: u64,
        looked: Option<&[Looked]>,
    ) -> Result<Receipt, Refusal> {
        if let Some(why) = self.state.holds.is_full(append) {
            return Err(Refusal::Busy(why));
        }
        match self.decide(append, looked, true)? {
            Verdict::Accepted(plan) => self.set_tokens(&plan.tokens),
            Verdict::Refused(refusal) => return Err(refusal),
            Verdict::Repeated(_) => unreachable!("prepared appends are never taken for repeated"),
        }
        let row = BranchRow::prepared(branch, at_ms, append);
        self.state.hold(&row, at_ms, append.clone());
        self.set_branch(row);
        Ok(Receipt::default())
    }

    fn commit(&mut self, branch: &str, at_ms: u64) -> Result<Receipt, Refusal> {
        let Some(Branch::Prepared(_, append)) = self.branches.get(branch).and_then(BranchRow::read)
        else {
            return Err(damaged(branch));
        };
        // What it has checked is still true, and its ids are still free.
        let append = Append { checks: Vec::new(), ..append };
        let verdict = decide(self, &Holds::default(), &append, Some(&[]), false);
        let Verdict::Accepted(plan) = verdict.map_err(refusal)? else {
            return Err(damaged(branch));
        };
        let receipt = self.apply(&append, plan, at_ms);
        self.end_branch(branch, Some(&receipt));
        Ok(receipt)
    }

    fn end_branch(&mut self, branch: &str, receipt: Option<&Receipt>) {
        self.state.holds.remove(branch);
        self.state.prepared_bytes.remove(branch);
        self.set_branch(BranchRow::ended(branch, receipt));
    }

    fn reset_clock(&mut self, at_ms: u64) -> Receipt {
        let head = &mut self.state.head;
        if at_ms >= head.at_ms {
            return Receipt { is_repeated: true, ..Receipt::default() };
        }
        (head.position, head.at_ms) = (head.position + 1, at_ms);
        head.clock_resets.push((head.position, at_ms));
        self.events.push(EventRow { position: head.position, at_ms, ..EventRow::default() });
        Receipt { first: head.position, ..Receipt::default() }
    }

    fn apply(&mut self, append: &Append, plan: Plan<'_>, at_ms: u64) -> Receipt {
        let first = if append.events.is_empty() { 0 } else { self.state.head.position + 1 };
        let at_ms = at_ms.max(self.state.head.at_ms);
        for (event, (position, version)) in append.events.iter().zip((first..).zip(&plan.versions))
        {
            (self.state.head.position, self.state.head.at_ms) = (position, at_ms);
            self.change_stream(&event.stream).state.last = *version;
            self.state.recent.add(position, *version, event);
            let row = EventRow::new(event.clone(), position, *version, at_ms);
            if let Some(id) = row.id_row() {
                self.ids.entry(id.id_hash).or_default().push(id);
            }
            self.events.push(row);
        }
        for (name, first_before, stream) in plan.changed {
            self.change_stream(name).state = stream;
            if first_before < stream.first {
                Arc::make_mut(&mut self.state.cuts).set(&self.streams[name]);
            }
        }
        self.set_tokens(&plan.tokens);
        Receipt { first, versions: plan.versions, is_repeated: false }
    }

    fn change_stream(&mut self, name: &str) -> &mut StreamRow {
        let row = self.streams.entry(name.into()).or_insert_with(|| StreamRow::unused(name));
        if !self.before.contains_key(name) {
            self.before.insert(name.into(), row.state);
        }
        row
    }

    fn set_tokens(&mut self, tokens: &[(&str, u64)]) {
        for (lock, token) in tokens {
            self.tokens.insert((*lock).into(), *token);
            self.changed_locks.insert((*lock).into());
        }
    }

    fn set_branch(&mut self, row: BranchRow) {
        self.changed_branches.insert(row.name.clone());
        self.branches.insert(row.name.clone(), row);
    }
}

impl Lookup for Batch<'_> {
    fn stream(&self, name: &str) -> Result<Stream, ReadError> {
        Ok(self.streams.get(name).map_or_else(|| StreamRow::unused("").state, |row| row.state))
    }

    fn token(&self, lock: &str) -> Result<u64, ReadError> {
        Ok(self.tokens.get(lock).copied().unwrap_or(0))
    }

    fn same_id(&self, event: &Event) -> Result<Option<Seen>, ReadError> {
        let Some(id) = &event.id else { return Ok(None) };
        let rows = self.ids.get(&record::id_hash(id)).into_iter().flatten();
        let rows = rows.filter(|row| row.id.as_ref().is_none_or(|there| there == id));
        let Some(row) = rows.max_by_key(|row| row.position) else { return Ok(None) };
        // Of an erased event the hash is short or absent, but its stream has been cut in any case.
        let is_same = rows::content(event).starts_with(&row.content)
            && (row.id.is_some() || row.version < self.stream(&event.stream)?.first);
        Ok(Some(Seen { position: row.position, version: row.version, is_same }))
    }

    fn find(
        &self,
        query: &Query,
        after: Position,
        budget: &mut Budget,
    ) -> Result<Search, ReadError> {
        let State { head, cuts, recent, .. } = &*self.state;
        if let Some(search) = Search::obvious(query, after, head.position) {
            return Ok(search);
        }
        match recent.find(query, after, cuts, budget) {
            Search::Ended(None) if after < recent.after() => {
                Ok(self.shared.find(query, after + 1..=recent.after(), cuts, budget)?)
            }
            search => Ok(search),
        }
    }
}

fn damaged(branch: &str) -> Refusal {
    refusal(ReadError::DamagedState { kind: "branch", name: branch.into() })
}

/// Refuses a command because something that it depends on cannot be read.
fn refusal(error: ReadError) -> Refusal {
    match error {
        ReadError::Log(error) => Refusal::Unwritten(Arc::new(error)),
        damage => Refusal::Damaged(Arc::new(damage)),
    }
}
