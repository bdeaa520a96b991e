//! The scheduler of the admission queue: it gives each transaction all its rows at once, and then
//! all its connections at once. `tickets.rs` drives it and reads its events. It has no clock and no
//! I/O, so the time is an argument.
//!
//! A transaction that cannot have its rows joins the longest line of those that block it, and no
//! other. So while it waits for a hot row, it does not delay the users of its other rows. Once it
//! is first there, it also joins the line of the next row that blocks it, and keeps its first
//! place. Lines are in the order of arrival. The oldest transaction therefore waits only for
//! running ones: there is no deadlock, and none starves.

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, Instant},
};

use foldhash::fast::RandomState;

use super::{
    line::{Line, TicketNumber},
    rows::Row,
};
use crate::runs::ResourceIndex;

/// Most refusals for one change of a line. Thousands at once would hold up the work of the others.
const REFUSALS_PER_CHANGE: usize = 4;

/// The resource of each branch that needs a connection, sorted.
pub(super) type Connections = Vec<ResourceIndex>;

/// What a transaction waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blocker {
    /// A row, and the transaction that got it last.
    Row(u64, TicketNumber),
    /// A connection to this resource.
    Connection(ResourceIndex),
}

/// The place of a transaction in its longest line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) blocker: Blocker,
    pub(super) ahead: usize,
}

/// What a change did to a waiting transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// It has its rows and connections.
    Admitted(TicketNumber),
    /// It would have to wait so long, which is beyond its deadline. It has left the scheduler.
    TooLate(TicketNumber, Position, Duration),
}

/// The rows and connections that transactions have or wait for.
#[derive(Default)]
pub(super) struct Scheduler {
    requests: HashMap<TicketNumber, Request, RandomState>,
    rows: HashMap<u64, RowState, RandomState>,
    /// How many of the rows have a line.
    row_lines: usize,
    /// By resource: how many connections are given out, and how many there are.
    pools: Vec<(usize, usize)>,
    /// Transactions that have their rows, by the connections that they need.
    lines: BTreeMap<Connections, Line>,
    /// Rows whose line may be able to move.
    changed: Vec<u64>,
    pub(super) events: Vec<Event>,
}

struct Request {
    rows: Vec<Row>,
    connections: Connections,
    deadline: Option<Instant>,
    stage: Stage,
}

enum Stage {
    /// The transaction waits in the lines of these rows.
    Rows(Vec<u64>),
    Connections,
    Admitted,
}

#[derive(Default)]
struct RowState {
    holders: usize,
    is_shared: bool,
    last_holder: TicketNumber,
    line: Option<Box<Line>>,
}

impl RowState {
    fn blocks(&self, number: TicketNumber, row: Row) -> bool {
        let is_held = self.holders > 0 && !(self.is_shared && row.is_shared);
        is_held || self.first().is_some_and(|first| first < number)
    }

    fn first(&self) -> Option<TicketNumber> {
        self.line.as_ref()?.waiting.first().copied()
    }

    fn len(&self) -> usize {
        self.line.as_ref().map_or(0, |line| line.waiting.len())
    }
}

impl Scheduler {
    /// Sets how many connections a resource has.
    pub(super) fn set_capacity(&mut self, resource: ResourceIndex, connections: usize) {
        let at = usize::from(resource);
        self.pools.resize(self.pools.len().max(at + 1), (0, 0));
        self.pools[at].1 = connections;
    }

    /// Adds a transaction. No row may be in `rows` twice.
    pub(super) fn add(
        &mut self,
        number: TicketNumber,
        (rows, connections): (Vec<Row>, Connections),
        deadline: Option<Instant>,
        now: Instant,
    ) {
        let stage = Stage::Rows(Vec::new());
        self.requests.insert(number, Request { rows, connections, deadline, stage });
        self.try_rows(number, now);
    }

    /// Removes a transaction, with all that it has or waits for.
    pub(super) fn remove(&mut self, number: TicketNumber) {
        let Some(request) = self.requests.remove(&number) else { return };
        match request.stage {
            Stage::Rows(lines) => return self.leave_rows(number, lines),
            Stage::Connections => self.leave_line(number, &request.connections),
            Stage::Admitted => {
                request.connections.iter().for_each(|at| self.pools[usize::from(*at)].0 -= 1);
            }
        }
        self.free(request.rows);
    }

    /// Takes the rows back from an admitted transaction.
    pub(super) fn release_rows(&mut self, number: TicketNumber) {
        let rows = self.admitted(number).map(|request| std::mem::take(&mut request.rows));
        self.free(rows.unwrap_or_default());
    }

    /// Takes one connection back from an admitted transaction.
    pub(super) fn release_connection(&mut self, number: TicketNumber, resource: ResourceIndex) {
        if let Some(Request { connections, .. }) = self.admitted(number)
            && let Ok(at) = connections.binary_search(&resource)
        {
            connections.remove(at);
            self.pools[usize::from(resource)].0 -= 1;
        }
    }

    /// Moves all lines as far as they can go. Must follow every change.
    pub(super) fn settle(&mut self, now: Instant) {
        loop {
            if let Some(row) = self.changed.pop() {
                if let Some(first) = self.rows.get(&row).and_then(RowState::first) {
                    self.try_rows(first, now);
                }
            } else if let Some(number) = self.next_to_connect() {
                let connections = self.requests[&number].connections.clone();
                self.lines.get_mut(&connections).into_iter().for_each(|line| line.served(now));
                self.leave_line(number, &connections);
                self.connect(number);
                self.refuse_late(|all| all.lines.get(&connections), now);
            } else {
                return;
            }
        }
    }

    /// Where a transaction waits; `None` if it does not.
    pub(super) fn position(&self, number: TicketNumber) -> Option<Position> {
        let Request { stage, connections, .. } = self.requests.get(&number)?;
        let (blocker, line) = match stage {
            Stage::Rows(lines) => {
                let (id, row) = self.rows.get_key_value(lines.last()?)?;
                (Blocker::Row(*id, row.last_holder), row.line.as_deref()?)
            }
            Stage::Connections => {
                let spare = |at: &&ResourceIndex| {
                    let (used, all) = self.pools[usize::from(**at)];
                    all.saturating_sub(used)
                };
                let fullest = connections.iter().min_by_key(spare)?;
                (Blocker::Connection(*fullest), self.lines.get(connections)?)
            }
            Stage::Admitted => return None,
        };
        Some(Position { blocker, ahead: line.ahead_of(number) })
    }

    /// Whether a transaction waits for a row.
    pub(super) fn has_row_lines(&self) -> bool {
        self.row_lines > 0
    }

    /// Whether a transaction waits for this row.
    pub(super) fn has_line(&self, row: Row) -> bool {
        self.rows.get(&row.id).is_some_and(|row| row.line.is_some())
    }

    /// How many transactions wait for a row, and how many for connections.
    pub(super) fn counts(&self) -> (usize, usize) {
        let for_rows = self.requests.values().filter(|one| matches!(one.stage, Stage::Rows(_)));
        (for_rows.count(), self.lines.values().map(|line| line.waiting.len()).sum())
    }

    fn admitted(&mut self, number: TicketNumber) -> Option<&mut Request> {
        self.requests.get_mut(&number).filter(|request| matches!(request.stage, Stage::Admitted))
    }

    /// Gives a transaction all its rows, or puts it in the line of one that blocks it.
    fn try_rows(&mut self, number: TicketNumber, now: Instant) {
        let Some(request) = self.requests.get_mut(&number) else { return };
        let Stage::Rows(lines) = &mut request.stage else { return };
        let blocking = request.rows.iter().filter_map(|row| {
            let state = self.rows.get(&row.id).filter(|state| state.blocks(number, *row))?;
            Some((lines.contains(&row.id), state.len(), row.id))
        });
        match blocking.max() {
            // The transaction is in that line already, and is tried again when the line moves.
            Some((true, ..)) => {}
            Some((false, _, id)) => {
                lines.push(id);
                let line = &mut self.rows.entry(id).or_default().line;
                self.row_lines += usize::from(line.is_none());
                line.get_or_insert_default().waiting.insert(number);
                self.refuse_late(|all| all.rows.get(&id)?.line.as_deref(), now);
            }
            None => {
                let lines = std::mem::take(lines);
                request.stage = Stage::Connections;
                for row in &request.rows {
                    let state = self.rows.entry(row.id).or_default();
                    state.holders += 1;
                    (state.is_shared, state.last_holder) = (row.is_shared, number);
                    let line = state.line.as_mut().filter(|_| lines.contains(&row.id));
                    line.into_iter().for_each(|line| line.served(now));
                }
                self.leave_rows(number, lines.iter().copied());
                self.try_connections(number, now);
                for id in lines {
                    self.refuse_late(|all| all.rows.get(&id)?.line.as_deref(), now);
                }
            }
        }
    }

    fn try_connections(&mut self, number: TicketNumber, now: Instant) {
        let connections = &self.requests[&number].connections;
        if connections.is_empty() || self.lines.is_empty() && fits(connections, &self.pools) {
            return self.connect(number);
        }
        let connections = connections.clone();
        self.lines.entry(connections.clone()).or_default().waiting.insert(number);
        self.refuse_late(|all| all.lines.get(&connections), now);
    }

    /// The oldest transaction that can have its connections without taking one that the first of
    /// an older line needs. So a resource that hangs delays only its own transactions.
    fn next_to_connect(&self) -> Option<TicketNumber> {
        if !self.lines.keys().any(|connections| fits(connections, &self.pools)) {
            return None;
        }
        let firsts =
            self.lines.iter().filter_map(|(needs, line)| line.waiting.first().zip(Some(needs)));
        let mut firsts: Vec<_> = firsts.collect();
        firsts.sort_unstable();
        let mut pools = self.pools.clone();
        for (number, connections) in firsts {
            if fits(connections, &pools) {
                return Some(*number);
            }
            connections.iter().for_each(|at| pools[usize::from(*at)].0 += 1);
        }
        None
    }

    fn connect(&mut self, number: TicketNumber) {
        let Some(request) = self.requests.get_mut(&number) else { return };
        request.connections.iter().for_each(|at| self.pools[usize::from(*at)].0 += 1);
        request.stage = Stage::Admitted;
        self.events.push(Event::Admitted(number));
    }

    /// Removes transactions from the end of a line whose turn would come too late.
    fn refuse_late(&mut self, line: impl Fn(&Self) -> Option<&Line>, now: Instant) {
        for _ in 0..REFUSALS_PER_CHANGE {
            if !self.refuse_last(&line, now) {
                return;
            }
        }
    }

    /// Removes the last transaction of a line if its turn would come too late.
    fn refuse_last(&mut self, line: impl Fn(&Self) -> Option<&Line>, now: Instant) -> bool {
        let late = line(self).and_then(|line| {
            let last = *line.waiting.last()?;
            let wait = line.expected_wait();
            let is_late = !wait.is_zero() && now + wait > self.requests[&last].deadline?;
            Some((last, is_late.then(|| self.position(last))??, wait))
        });
        let Some((last, position, wait)) = late else { return false };
        self.remove(last);
        self.events.push(Event::TooLate(last, position, wait));
        true
    }

    fn leave_rows(&mut self, number: TicketNumber, lines: impl IntoIterator<Item = u64>) {
        for id in lines {
            self.change_row(id, |row| {
                row.line.take_if(|line| line.waiting.remove(&number) && line.waiting.is_empty());
            });
        }
    }

    fn leave_line(&mut self, number: TicketNumber, connections: &Connections) {
        let Some(line) = self.lines.get_mut(connections) else { return };
        line.waiting.remove(&number);
        if line.waiting.is_empty() {
            self.lines.remove(connections);
        }
    }

    fn free(&mut self, rows: Vec<Row>) {
        rows.into_iter().for_each(|row| self.change_row(row.id, |row| row.holders -= 1));
    }

    fn change_row(&mut self, id: u64, change: impl FnOnce(&mut RowState)) {
        let Some(row) = self.rows.get_mut(&id) else { return };
        let had_line = row.line.is_some();
        change(row);
        if row.line.is_some() {
            return self.changed.push(id);
        }
        self.row_lines -= usize::from(had_line);
        if row.holders == 0 {
            self.rows.remove(&id);
        }
    }
}

/// Whether the connections are free. A transaction that needs more than a resource has runs alone
/// there: its branches take turns.
fn fits(connections: &[ResourceIndex], pools: &[(usize, usize)]) -> bool {
    connections.chunk_by(PartialEq::eq).all(|same| {
        let (used, all) = pools[usize::from(same[0])];
        used == 0 || used + same.len() <= all
    })
}

#[cfg(test)]
mod tests;
