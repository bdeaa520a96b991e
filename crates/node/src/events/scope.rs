//! Keeps a token with prefixes within its own streams.

use std::ops::ControlFlow;

use handfast_events::{
    NodeStore,
    limits::Invalid,
    query::{Filter, Query},
    store::{
        Append, Check, Command, Conflict, Found, Part, Position, ReadError, Receipt, Recorded,
        Refusal, Visit,
    },
};
use handfast_wire::{self as wire, EventCheck};

use super::{Events, narrowing::Narrowing};
use crate::{platform::scope::Scope, problem::Problem};

/// A page is filled by at most so many reads of the store, each after the first of this length.
const READS_MAX: usize = 8;
const READ_LENGTH: usize = 1_000;
/// The same for a correlation id, which few events have.
const READS_FOR_CORRELATION_MAX: usize = 100;
/// Most pages that are searched for a condition.
const PAGES_MAX: usize = 12;
/// How often an append is tried while events in other streams match its conditions.
const TRIES_MAX: usize = 8;

impl Scope {
    /// Checks the streams, subjects and lock that an append names. Its queries need no check:
    /// see [`Events::append_in_scope`].
    pub(super) fn check_appended(&self, append: &wire::AppendEvents) -> Result<(), Problem> {
        if self.prefixes().is_none() {
            return Ok(());
        }
        for (index, event) in append.events.iter().enumerate() {
            self.check_name(&format!("events[{index}].stream"), &event.stream)?;
            for subject in event.personal.keys() {
                self.check_name(&format!("events[{index}].personal"), subject)?;
            }
        }
        for (index, check) in append.checks.iter().enumerate() {
            if let EventCheck::Stream(check) = check {
                self.check_name(&format!("checks[{index}].stream"), &check.stream)?;
            }
        }
        self.check_fence_lock(append.fence.as_ref())
    }

    /// Checks a query that a prepared branch keeps true. That holds up appends to all streams, so
    /// it must find only events with a tag of the token's own.
    ///
    /// # Errors
    /// An alternative has no such tag.
    pub fn check_held_query(&self, field: &str, query: &[wire::EventQuery]) -> Result<(), Problem> {
        let is_own = |item: &wire::EventQuery| item.tags.iter().any(|tag| self.has_name(tag));
        let tag = match query.iter().find(|item| !is_own(item)) {
            Some(item) => item.tags.first().map_or("", String::as_str),
            None if query.is_empty() => "",
            None => return Ok(()),
        };
        self.check_name(&format!("{field}.tags"), tag).map_err(|problem| {
            problem.or_cure("In a transaction, each query needs such a tag: it locks all streams.")
        })
    }

    pub(super) fn check_fence_lock(&self, fence: Option<&wire::Fence>) -> Result<(), Problem> {
        fence.map_or(Ok(()), |fence| self.check_name("fence.lock", &fence.lock))
    }

    /// The prefixes to list for the parameter `prefix`, as [`Scope::within`].
    ///
    /// # Errors
    /// No name in scope begins with it.
    pub fn ranges(&self, prefix: &str) -> Result<Vec<String>, Problem> {
        let ranges = self.within(prefix);
        if ranges.is_empty() {
            self.check_name("prefix", prefix)?;
        }
        Ok(ranges)
    }

    /// One page of a list by name. `read` gives at most so many entries that have a prefix, and
    /// its own `next`.
    pub(crate) async fn page<T, F: Future<Output = Result<(Vec<T>, Option<String>), Problem>>>(
        &self,
        (prefix, limit): (&str, usize),
        name: fn(&T) -> &str,
        read: impl Fn(String, usize) -> F,
    ) -> Result<(Vec<T>, Option<String>), Problem> {
        let mut all: Vec<T> = Vec::new();
        for range in self.ranges(prefix)? {
            if all.len() >= limit {
                let next = all.last().map(|last| name(last).to_owned());
                return Ok((all, next));
            }
            let (found, next) = read(range, limit - all.len()).await?;
            all.extend(found);
            if next.is_some() {
                return Ok((all, next));
            }
        }
        Ok((all, None))
    }

    /// Whether a reader gets this event. It also learns that its own subjects are forgotten, or its
    /// read models would keep their data.
    pub(super) fn sees(&self, event: &Recorded<'_>) -> bool {
        self.has_name(event.stream) || forgotten(event).is_some_and(|name| self.has_name(&name))
    }

    /// As `NodeStore::read`, for the events that the token sees.
    pub(super) fn read_events(
        &self,
        store: &dyn NodeStore,
        (after, filter, limit): (Position, &Filter, usize),
        narrowing: &Narrowing,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        self.scan((after, filter, limit), narrowing, visit, &|at, most, visit| {
            store.read(at, filter, most, visit)
        })
    }

    /// As [`NodeStore::read_backwards`], for the events that the token sees.
    pub(super) fn read_backwards(
        &self,
        store: &dyn NodeStore,
        ((after, before), filter, limit): ((Position, Position), &Filter, usize),
        narrowing: &Narrowing,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        self.scan((before, filter, limit), narrowing, visit, &|at, most, visit| {
            store.read_backwards((after, at), filter, most, visit)
        })
    }

    fn scan(
        &self,
        (from, filter, limit): (Position, &Filter, usize),
        narrowing: &Narrowing,
        visit: &mut Visit<'_>,
        read: &Read<'_>,
    ) -> Result<Position, ReadError> {
        let reads_max = match narrowing.correlationid {
            Some(_) => READS_FOR_CORRELATION_MAX,
            None if self.has_name(&filter.prefix) => return read(from, limit, visit),
            None => READS_MAX,
        };
        let (mut at, mut left, mut length) = (from, limit, limit);
        for _ in 0..reads_max {
            let left_before = left;
            let next = read(at, length, &mut |event| {
                if self.sees(&event) && narrowing.correlates(&event) {
                    left = if visit(event).is_break() { 0 } else { left - 1 };
                }
                if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
            });
            match next {
                Ok(next) if left == 0 || next == at => return Ok(next),
                Ok(next) => (at, length) = (next, READ_LENGTH),
                // The page ends before the damage, and the next one reports it.
                Err(_) if at != from && left == left_before => break,
                Err(error) => return Err(error),
            }
        }
        Ok(at)
    }

    /// The last event between two positions that a query finds in the token's streams.
    fn last_found(
        &self,
        store: &dyn NodeStore,
        (index, query): (usize, &Query),
        (after, mut before): (Position, Position),
    ) -> Result<Option<Position>, Refusal> {
        let (filter, mut found) = (Filter { query: query.clone(), ..Filter::default() }, None);
        for _ in 0..PAGES_MAX {
            let (wanted, all) = (((after, before), &filter, 1), Narrowing::default());
            let next = self.read_backwards(store, wanted, &all, &mut |event| {
                found = Some(event.position);
                ControlFlow::Break(())
            });
            let next = next.map_err(|error| Refusal::Damaged(error.into()))?;
            if found.is_some() || next == before {
                return Ok(found);
            }
            before = next;
        }
        let why = "matches too many events outside the token's scope: narrow it with `tags`";
        Err(Refusal::Invalid(Invalid { field: format!("checks[{index}].query"), why: why.into() }))
    }
}

/// Reads at most so many events from a position on, and returns where to go on.
type Read<'a> = dyn Fn(Position, usize, &mut Visit<'_>) -> Result<Position, ReadError> + 'a;

/// The subject, if the event says that one is forgotten.
pub(super) fn forgotten(event: &Recorded<'_>) -> Option<String> {
    let data = (event.stream == wire::FORGOTTEN_STREAM).then_some(event.data)?;
    serde_json::from_slice::<wire::ForgottenSubject>(data).ok().map(|data| data.subject)
}

impl Events {
    /// Appends. The queries of its conditions find only what the token sees, as its reads do.
    pub(super) async fn append_in_scope(&self, mut append: Append) -> Result<Receipt, Refusal> {
        let has_query = append.checks.iter().any(|check| matches!(check, Check::Nothing { .. }));
        if self.scope().prefixes().is_none() || !has_query {
            return self.carry_out(Command::Append(append)).await;
        }
        for _ in 0..TRIES_MAX {
            let conflicts = match self.carry_out(Command::Append(append.clone())).await {
                Err(Refusal::Conflict(conflicts)) => conflicts,
                done => return done,
            };
            let judge = move |events: &Self, store: &dyn NodeStore| {
                own_conflicts(events.scope(), store, &mut append, conflicts)
                    .map(|own| (append, own))
            };
            match self.blocking(judge).await?? {
                (again, own) if own.is_empty() => append = again,
                (_, own) => return Err(Refusal::Conflict(own)),
            }
        }
        Err(Refusal::Busy("other appends keep matching the queries of this one"))
    }
}

/// Leaves out the conflicts with foreign events, and moves their conditions past these events.
fn own_conflicts(
    scope: &Scope,
    store: &dyn NodeStore,
    append: &mut Append,
    conflicts: Vec<Conflict>,
) -> Result<Vec<Conflict>, Refusal> {
    let mut own = Vec::new();
    for mut conflict in conflicts {
        if let Conflict { part: Part::Check(index), found: Found::Event(position) } = &mut conflict
            && let Some(Check::Nothing { query, after }) = append.checks.get_mut(*index)
        {
            // The store may have found an event that is not synced yet, and so cannot be read.
            let last = store.last_position().min(*position);
            let Some(found) = scope.last_found(store, (*index, query), (*after, last + 1))? else {
                *after = last.max(*after);
                continue;
            };
            *position = found;
        }
        own.push(conflict);
    }
    Ok(own)
}
