//! Carries out the `read` of a transaction's branch at the event store, and returns the events as
//! rows.
//!
//! With rows, callers and later steps use the result as they use that of an SQL statement, and the
//! same limit of bytes applies. The participant calls this after it has prepared the branch, and a
//! snapshot's reader calls it with its fixed position.

use std::{ops::ControlFlow, time::Duration};

use handfast_core::{
    vote::{Cause, Refusal},
    work::{Param, Rows},
};
use handfast_events::{
    NodeStore, limits,
    query::Filter,
    store::{Check, From, LOCK, Position, Recorded, Version},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_participants::refusal;
use handfast_wire::{self as wire, RawJson, ReadEvents, StoredEvent};
use tokio::time::Instant;

use super::work::lock_of;
use crate::events::{
    Events,
    checks::{self, Begin, LIMIT_MAX, bad_query},
    reading::{
        narrowing::Narrowing,
        pages,
        text::{Text, Writer},
    },
};

const COLUMNS: &str =
    "position stream version type data personal tags metadata id at_ms schema_version time";
/// Most bytes of the events as JSON, as for the rows of a statement.
const BYTES_MAX: usize = 1 << 20;

/// The validated `read` of a branch.
pub(crate) struct Selection {
    stream: Option<String>,
    filter: Filter,
    narrowing: Narrowing,
    begin: Begin,
    before: Option<Position>,
    backwards: bool,
    limit: Option<usize>,
    rows: Option<u64>,
    pub(crate) upcast: wire::Upcast,
}

impl Selection {
    /// # Errors
    /// The first field that cannot be used.
    pub(crate) fn new(read: ReadEvents) -> Result<Self, Problem> {
        let ReadEvents { stream, prefix, types, tags, query, upcast, .. } = read;
        let ReadEvents { after, since_ms, backwards, before, limit, rows, .. } = read;
        if let Some(Err(wrong)) = stream.as_ref().map(|name| limits::name("read.stream", name)) {
            return bad_query(wrong.to_string());
        }
        if stream.is_some() && !prefix.is_empty() {
            return bad_query("`read` has either `stream` or `prefix`");
        }
        checks::direction(backwards, before, false)?;
        let most = checks::limit(limit.or(Some(LIMIT_MAX)))?;
        if let Some(rows) = rows.filter(|rows| *rows > most as u64) {
            return bad_query(format!("`read.rows` is {rows}, and at most {most} are returned"));
        }
        let narrowing = Narrowing::new(read.until_ms, read.correlationid)?;
        let all = wire::EventFilter::default();
        let asked = wire::EventFilter { after, since_ms, prefix, types, tags, query, ..all };
        let (begin, filter) = checks::filter(asked)?;
        Ok(Self { stream, filter, narrowing, begin, before, backwards, limit, rows, upcast })
    }

    /// The check by which a prepared branch keeps others from appending what this would find. The
    /// store has none for a prefix, so that locks the query in all streams.
    pub(crate) fn lock(&self) -> Check {
        match &self.stream {
            Some(stream) => lock_of(stream),
            None => Check::Nothing { query: self.filter.query.clone(), after: LOCK },
        }
    }
}

impl Events {
    /// Reads up to a position. A page at a time, so that it stops when the future is dropped.
    pub(crate) async fn rows(
        &self,
        selection: Selection,
        last: Position,
        within: Duration,
    ) -> Result<Rows, Refusal> {
        let until = Instant::now() + within;
        if !selection.backwards {
            self.check_not_lost(selection.begin).await.map_err(refused)?;
        }
        let writer = self.writer(selection.upcast.clone()).map_err(refused)?;
        let begin = move |store: &dyn NodeStore| {
            let mut scan = Scan::new(store, selection, last)?;
            scan.page(store, &writer).map(|()| (scan, writer))
        };
        let mut read = self.read_page(begin).await;
        loop {
            let (mut scan, writer) = read.unwrap_or_else(|it| Err(it.into())).map_err(refused)?;
            if scan.is_over {
                return scan.end();
            }
            if Instant::now() >= until {
                let why = "`read` has taken too long: narrow it with `types`, `tags` or `after`";
                return Err(refusal("statement_timeout", Cause::Passing, why));
            }
            let next =
                move |store: &dyn NodeStore| scan.page(store, &writer).map(|()| (scan, writer));
            read = self.read_page(next).await;
        }
    }
}

/// Damage stays, so it is no reason to try again.
pub(crate) fn refused(problem: Problem) -> Refusal {
    match problem.wire().code == codes::EVENTS_UNREADABLE.name {
        true => refusal(codes::EVENTS_UNREADABLE.name, Cause::Request, problem.line()),
        false => problem.refusal(),
    }
}

/// A read that is under way.
struct Scan {
    selection: Selection,
    /// The positions between which it reads.
    range: (Position, Position),
    /// Where the next page begins: at this version of the stream, or else beside this position.
    next: u64,
    rows: Vec<Vec<Param>>,
    bytes: usize,
    is_over: bool,
    failure: Option<Problem>,
}

impl Scan {
    fn new(store: &dyn NodeStore, selection: Selection, last: Position) -> Result<Self, Problem> {
        let after = pages::position(store, selection.begin)?;
        let before = selection.before.unwrap_or(Position::MAX).clamp(1, last + 1);
        let before = before.min(selection.narrowing.end(store)?);
        let has_end = selection.before.or(selection.narrowing.until_ms).is_some();
        let next = match (&selection.stream, selection.backwards) {
            (None, false) => after,
            (None, true) => before,
            (Some(_), false) if after == 0 => 1,
            (Some(stream), false) => pages::version_after(store, stream, after)?,
            (Some(_), true) if !has_end => Version::MAX,
            (Some(stream), true) => pages::version_after(store, stream, before - 1)?,
        };
        let range = (after, before);
        let rows = Vec::new();
        Ok(Self { selection, range, next, rows, bytes: 0, is_over: false, failure: None })
    }

    fn page(&mut self, store: &dyn NodeStore, writer: &Writer) -> Result<(), Problem> {
        let Selection { stream, filter, backwards, .. } = &self.selection;
        let stream = stream.clone();
        let filter = filter.clone();
        let backwards = *backwards;
        let (after, before) = self.range;
        let from = self.next;
        let mut text = writer.text();
        // One more than can be returned shows that there are too many.
        let wanted = self.selection.limit.unwrap_or(LIMIT_MAX + 1) - self.rows.len();
        let searches = self.selection.narrowing.correlationid.is_some();
        let wanted = if searches { LIMIT_MAX + 1 } else { wanted };
        let mut seen = None;
        let mut visit = |event: Recorded<'_>| {
            seen = Some(event.version);
            self.visit(&event, &mut text)
        };
        let next = match (stream, backwards) {
            (None, false) => Some(store.read(from, &filter, wanted, &mut visit)?)
                .filter(|next| *next > from && next + 1 < before),
            (None, true) => {
                Some(store.read_backwards((after, from), &filter, wanted, &mut visit)?)
                    .filter(|next| *next < from && *next > after + 1)
            }
            (Some(name), _) => {
                let from = if backwards { From::Down(from) } else { From::Up(from) };
                let size = if filter.query.finds_all() { wanted.max(16) } else { LIMIT_MAX };
                let state = store.read_stream(&name, from, size, &mut visit)?;
                let next = seen.map(|last| if backwards { last - 1 } else { last + 1 });
                next.filter(|next| (state.first.max(1)..=state.last).contains(next))
            }
        };
        self.is_over |= next.is_none();
        self.next = next.unwrap_or_default();
        self.failure.take().map_or(Ok(()), Err)
    }

    fn visit(&mut self, event: &Recorded<'_>, text: &mut Text<'_>) -> ControlFlow<()> {
        let is_early = event.position <= self.range.0;
        let is_late = event.position >= self.range.1;
        self.is_over = if self.selection.backwards { is_early } else { is_late };
        let is_found = self.selection.filter.query.finds(event.event_type, &event.tags)
            && self.selection.narrowing.correlates(event);
        if is_found && !is_early && !is_late {
            self.failure = self.add(event, text).err();
            self.is_over = self.failure.is_some()
                || self.is_too_large()
                || Some(self.rows.len()) == self.selection.limit;
        }
        if self.is_over { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn add(&mut self, event: &Recorded<'_>, text: &mut Text<'_>) -> Result<(), Problem> {
        // The log keeps the reason of an abort, so that must not quote the event.
        let json = text.single(event).map_err(|problem| {
            if problem.wire().code != codes::SCHEMA_INCOMPATIBLE.name {
                return problem;
            }
            let detail = format!("the event at position {} cannot be upcast", event.position);
            let cure = "Read it with `\"upcast\": \"none\"`, or in an earlier version.";
            Problem::new(&codes::SCHEMA_INCOMPATIBLE, detail).cure(cure)
        })?;
        self.bytes += json.len();
        let stored = serde_json::from_slice(json).map_err(|_| {
            let detail = format!("the event at position {} is not JSON", event.position);
            Problem::new(&codes::EVENTS_UNREADABLE, detail)
        })?;
        self.rows.push(row(stored));
        Ok(())
    }

    /// One event can always be read, however large it is.
    fn is_too_large(&self) -> bool {
        self.rows.len() > LIMIT_MAX || self.bytes > BYTES_MAX && self.rows.len() > 1
    }

    fn end(self) -> Result<Rows, Refusal> {
        let count = self.rows.len() as u64;
        let is_too_large = self.is_too_large();
        let is_wrong = |rows: &u64| if is_too_large { *rows < count } else { *rows != count };
        if let Some(rows) = self.selection.rows.filter(is_wrong) {
            let more = if is_too_large { " or more" } else { "" };
            let why = format!("`read` finds {count}{more} events, and `rows` is {rows}");
            return Err(refusal("condition_failed", Cause::Business, why));
        }
        if is_too_large {
            let why = format!(
                "`read` finds more than {LIMIT_MAX} events or {BYTES_MAX} bytes: narrow it, or \
                 read a part with `limit` and `after`"
            );
            return Err(refusal("result_too_large", Cause::Request, why));
        }
        Ok(Rows { columns: COLUMNS.split(' ').map(Into::into).collect(), rows: self.rows })
    }
}

/// JSON is text, as in a column of a database. So its numbers keep all digits.
fn row(event: StoredEvent) -> Vec<Param> {
    let number = |number: u64| Param::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let text = |text: Option<String>| text.map_or(Param::Null, Param::Text);
    let json = |json: RawJson| text((!json.is_null()).then(|| json.text().into()));
    let personal = Some(&event.personal).filter(|personal| !personal.is_empty());
    vec![
        number(event.position),
        Param::Text(event.stream),
        number(event.version),
        Param::Text(event.event_type),
        json(event.data),
        text(personal.map(|all| serde_json::to_string(all).expect("its keys are texts"))),
        Param::List(event.tags.into_iter().map(Param::Text).collect()),
        json(event.metadata),
        text(event.id),
        number(event.at_ms),
        event.schema_version.map_or(Param::Null, |version| number(version.into())),
        text(event.time),
    ]
}
