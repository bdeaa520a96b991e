//! Hides the events outside an API token's stream prefixes, from its reads and from the conditions
//! of its appends.
//!
//! The storage engine knows nothing of tokens. So a read is filtered here, and repeated a limited
//! number of times to fill its page. An append that conflicts only with hidden events is retried
//! with its conditions moved past them, since the caller could never read those events.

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
use handfast_node_base::platform::scope::Scope;
use handfast_wire as wire;

use super::{Events, reading::narrowing::Narrowing};

/// A page is filled by at most so many reads of the store, each after the first of this length.
const READS_MAX: usize = 8;
const READ_LENGTH: usize = 1_000;
/// The limit of reads in a search for a correlation id, which few events have.
const READS_FOR_CORRELATION_MAX: usize = 100;
/// Most pages that are searched for a condition.
const PAGES_MAX: usize = 12;
/// How often an append is tried while events in other streams match its conditions.
const TRIES_MAX: usize = 8;

/// Whether a reader gets this event. It also learns that its own subjects are forgotten, or its
/// read models would keep their data.
fn is_visible(scope: &Scope, event: &Recorded<'_>) -> bool {
    scope.has_name(event.stream) || forgotten(event).is_some_and(|name| scope.has_name(&name))
}

/// As `NodeStore::read`, for the events that the token sees.
pub(super) fn read_events(
    scope: &Scope,
    store: &dyn NodeStore,
    (after, filter, limit): (Position, &Filter, usize),
    narrowing: &Narrowing,
    visit: &mut Visit<'_>,
) -> Result<Position, ReadError> {
    scan(scope, (after, filter, limit), narrowing, visit, &|at, most, visit| {
        store.read(at, filter, most, visit)
    })
}

/// As [`NodeStore::read_backwards`], for the events that the token sees.
pub(super) fn read_backwards(
    scope: &Scope,
    store: &dyn NodeStore,
    ((after, before), filter, limit): ((Position, Position), &Filter, usize),
    narrowing: &Narrowing,
    visit: &mut Visit<'_>,
) -> Result<Position, ReadError> {
    scan(scope, (before, filter, limit), narrowing, visit, &|at, most, visit| {
        store.read_backwards((after, at), filter, most, visit)
    })
}

fn scan(
    scope: &Scope,
    (from, filter, limit): (Position, &Filter, usize),
    narrowing: &Narrowing,
    visit: &mut Visit<'_>,
    read: &ReadStore<'_>,
) -> Result<Position, ReadError> {
    let reads_max = match narrowing.correlationid {
        Some(_) => READS_FOR_CORRELATION_MAX,
        None if scope.has_name(&filter.prefix) => return read(from, limit, visit),
        None => READS_MAX,
    };
    let mut at = from;
    let mut left = limit;
    let mut length = limit;
    for _ in 0..reads_max {
        let left_before = left;
        let next = read(at, length, &mut |event| {
            if is_visible(scope, &event) && narrowing.correlates(&event) {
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
    scope: &Scope,
    store: &dyn NodeStore,
    (index, query): (usize, &Query),
    (after, mut before): (Position, Position),
) -> Result<Option<Position>, Refusal> {
    let filter = Filter { query: query.clone(), ..Filter::default() };
    let mut found = None;
    for _ in 0..PAGES_MAX {
        let wanted = ((after, before), &filter, 1);
        let all = Narrowing::default();
        let next = read_backwards(scope, store, wanted, &all, &mut |event| {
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

/// Reads at most so many events from a position on, and returns where to go on.
type ReadStore<'a> = dyn Fn(Position, usize, &mut Visit<'_>) -> Result<Position, ReadError> + 'a;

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
            let Some(found) = last_found(scope, store, (*index, query), (*after, last + 1))? else {
                *after = last.max(*after);
                continue;
            };
            *position = found;
        }
        own.push(conflict);
    }
    Ok(own)
}
