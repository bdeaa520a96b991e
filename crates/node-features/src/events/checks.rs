//! Validates requests to the event store, and converts them from the API's types to the engine's.
//!
//! Events cannot be changed once they are stored, so an event that readers could not parse or
//! address must be refused here. Each error names the field of the request. The code for appends,
//! reads and operator commands calls these functions before it touches the store.

use handfast_core::limits::REASON_BYTES_MAX;
use handfast_events::{
    limits::{self, Invalid},
    query::{Filter, Item, Query},
    store::{Append, Check, Event, Expect, LOCK},
};
use handfast_node_base::problem::{
    Problem, codes,
    events::{AppendParts, field_as_sent},
};
use handfast_wire::{self as wire, EventCheck, RawJson};

use super::{
    schemas::Schemas,
    subjects::{self, Personal},
    writing::depth::{check_readable, is_shallow},
};

/// Most entries of a page.
pub(super) const LIMIT_MAX: usize = 1_000;
const LIMIT_DEFAULT: usize = 100;
/// Most subjects of an event.
const SUBJECTS_MAX: usize = 32;

/// An append, the personal data of its events by their indexes, and what is needed to name its
/// parts in an answer.
type ParsedAppend = (Append, Vec<(usize, Personal)>, AppendParts);

/// Parses an append. The caller will check its events with these schemas.
///
/// # Errors
/// The first invalid field.
pub(super) fn append(
    asked: wire::AppendEvents,
    schemas: &Schemas,
) -> Result<ParsedAppend, Invalid> {
    let wire::AppendEvents { mut events, expect, checks, fence } = asked;
    let personal = personal(&mut events)?;
    let given = checks.len();
    let mut checks: Vec<_> = checks.into_iter().map(check).collect();
    if let Some(expect) = expect {
        let mut streams = events.iter().map(|event| &event.stream);
        let Some(stream) = streams.next() else {
            return invalid("expect", "is for the stream of the events, and there are none");
        };
        if let Some(other) = streams.find(|other| *other != stream) {
            let why = format!(
                "is for events of one stream, and these are for `{stream}` and `{other}`: use \
                 `checks`, with an entry for each stream"
            );
            return invalid("expect", why);
        }
        checks.push(Check::Stream { stream: stream.clone(), expect: self::expect(expect) });
    }
    if let Some(wire::Fence { lock, token }) = fence {
        checks.push(Check::Fence { lock, token });
    }
    let events =
        events.into_iter().enumerate().map(|(index, event)| self::event(index, event, schemas));
    let events = events.collect::<Result<Vec<_>, _>>()?;
    let parts = AppendParts::new(given, &checks, &events);
    Ok((Append { checks, events, changes: Vec::new() }, personal, parts))
}

/// Takes the personal data out of events.
fn personal(events: &mut [wire::NewEvent]) -> Result<Vec<(usize, Personal)>, Invalid> {
    let mut all = Vec::new();
    for (index, event) in events.iter_mut().enumerate() {
        if event.personal.is_empty() {
            continue;
        }
        let field = format!("events[{index}].personal");
        if event.personal.len() > SUBJECTS_MAX {
            return invalid(field, format!("has more than {SUBJECTS_MAX} subjects"));
        }
        for (subject, data) in &event.personal {
            if let Err(Invalid { why, .. }) = limits::name("", subject) {
                return invalid(field, format!("has a subject whose name {why}"));
            }
            // `{"name": "Ada"}` would make `name` a subject, which nobody ever forgets.
            if !data.is_null() && !data.text().starts_with('{') {
                let example = r#"{"customer-7": {"name": "Ada"}}"#;
                return invalid(field, format!("needs an object for each subject: {example}"));
            }
            check_readable(data.text()).or_else(|why| invalid(&field, why))?;
        }
        all.push((index, std::mem::take(&mut event.personal)));
    }
    Ok(all)
}

fn invalid<T>(field: impl Into<String>, why: impl Into<String>) -> Result<T, Invalid> {
    Err(Invalid { field: field.into(), why: why.into() })
}

fn event(index: usize, event: wire::NewEvent, schemas: &Schemas) -> Result<Event, Invalid> {
    let wire::NewEvent { stream, event_type, id, tags, data, metadata, schema_version, .. } = event;
    let time = event.time.map(|time| self::time(index, time)).transpose()?.unwrap_or_default();
    if schema_version == Some(0) {
        return invalid(format!("events[{index}].schema_version"), "is 0; the first version is 1");
    }
    check_not_reserved(index, &stream, &event_type, id.as_deref())?;
    // Most clients and proxies change paths with such a segment, so nobody could read the stream.
    if matches!(&*stream, "." | "..") {
        return invalid(format!("events[{index}].stream"), format!("cannot be `{stream}`"));
    }
    // The check of a schema reads the data, too, but allows more levels.
    let is_read_later = schemas.has(&event_type) && is_shallow(data.text());
    let json = |field: &str, json: RawJson, is_read_later: bool| {
        if json.is_null() {
            return Ok(Vec::new());
        }
        if !is_read_later && let Err(why) = check_readable(json.text()) {
            return invalid(format!("events[{index}].{field}"), why);
        }
        Ok(json.into_text().into_boxed_bytes().into_vec())
    };
    let data = json("data", data, is_read_later)?;
    let metadata = json("metadata", metadata, false)?;
    let schema = schema_version.unwrap_or(0);
    Ok(Event { stream, id, event_type, tags, data, metadata, schema, sealed: Vec::new(), time })
}

/// Read models erase data when they get `SubjectForgotten`, in whichever stream. And an event with
/// the id of a future one would keep the node from appending it.
fn check_not_reserved(
    index: usize,
    stream: &str,
    event_type: &str,
    id: Option<&str>,
) -> Result<(), Invalid> {
    let (field, name) = match id {
        _ if stream == wire::FORGOTTEN_STREAM => ("stream", stream),
        _ if event_type == wire::SUBJECT_FORGOTTEN => ("type", event_type),
        Some(id) if subjects::is_announcement_id(id) => ("id", id),
        _ => return Ok(()),
    };
    let why = format!(
        "is `{name}`, which is reserved for the node's records of forgotten subjects: use \
         another name, or `handfast subject forget`"
    );
    invalid(format!("events[{index}].{field}"), why)
}

fn time(index: usize, time: String) -> Result<String, Invalid> {
    // The parser takes more than the standard allows, and than other readers take.
    let is_standard = time.is_ascii() && !time.contains(' ');
    if is_standard && chrono::DateTime::parse_from_rfc3339(&time).is_ok() {
        return Ok(time);
    }
    let why = format!(
        "is {time:?}: give a date, a time and a zone in RFC 3339, such as \
         `2019-03-01T14:30:00+01:00` or `2019-03-01T13:30:00Z`"
    );
    invalid(format!("events[{index}].time"), why)
}

fn check(check: EventCheck) -> Check {
    match check {
        EventCheck::Stream(wire::StreamCheck { stream, expect }) => {
            Check::Stream { stream, expect: self::expect(expect) }
        }
        EventCheck::Query(wire::QueryCheck { query, after }) => {
            Check::Nothing { query: self::query(query), after: no_lock(after) }
        }
    }
}

pub(super) fn expect(expect: wire::Expect) -> Expect {
    match expect {
        wire::Expect::Version(version) => Expect::Version(no_lock(version)),
        wire::Expect::None => Expect::None,
        wire::Expect::Exists => Expect::Exists,
        wire::Expect::Any => Expect::Any,
    }
}

/// The engine takes the number `LOCK` as a request for a lock. A caller who sends that number means
/// a version or position that no store reaches, so it is changed to one whose check fails.
fn no_lock(number: u64) -> u64 {
    number + u64::from(number == LOCK)
}

fn query(items: Vec<wire::EventQuery>) -> Query {
    let item = |wire::EventQuery { types, tags }| Item { types, tags };
    Query { items: items.into_iter().map(item).collect() }
}

/// Where a reader of all streams begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begin {
    /// After this position.
    After(u64),
    /// With the first event from this time on.
    Since(u64),
}

/// The beginning of a read, and the events that are wanted.
pub(super) fn filter(asked: wire::EventFilter) -> Result<(Begin, Filter), Problem> {
    let wire::EventFilter { after, since_ms, prefix, types, tags, query, .. } = asked;
    let begin = match (after, since_ms) {
        (Some(_), Some(_)) => return bad_query("either `after` or `since_ms` can be given"),
        (_, Some(since_ms)) => Begin::Since(since_ms),
        (after, _) => Begin::After(after.unwrap_or(0)),
    };
    let has_names = !types.is_empty() || !tags.is_empty();
    let query = match (has_names, query.is_empty()) {
        (true, false) => return bad_query("`query` cannot be given with `types` or `tags`"),
        (true, true) => vec![wire::EventQuery { types, tags }],
        (false, _) => query,
    };
    let query = self::query(query);
    if let Err(Invalid { field, why }) = limits::check_query("query", &query) {
        let field = match has_names {
            true => field.replace("query.items[0].", ""),
            false => field_as_sent(&field),
        };
        return bad_query(format!("`{field}` {why}"));
    }
    Ok((begin, Filter { prefix, query }))
}

pub(super) fn bad_query<T>(why: impl Into<String>) -> Result<T, Problem> {
    Err(Problem::new(&codes::BAD_QUERY, why))
}

/// The number of entries of a page.
pub(super) fn limit(limit: Option<usize>) -> Result<usize, Problem> {
    match limit.unwrap_or(LIMIT_DEFAULT) {
        limit @ 1..=LIMIT_MAX => Ok(limit),
        limit => bad_query(format!("`limit` is {limit}; the range is 1 to {LIMIT_MAX}")),
    }
}

/// Checks the parameters for reading backwards. `waits` tells whether the reader waits for events.
pub(super) fn direction(backwards: bool, before: Option<u64>, waits: bool) -> Result<(), Problem> {
    if backwards && waits {
        return bad_query(
            "`backwards` cannot be given with `wait_ms`, or when events are followed",
        );
    }
    if !backwards && before.is_some() {
        return bad_query("`before` is only for reading with `backwards=true`");
    }
    Ok(())
}

/// Checks the reason of an operator command.
pub(super) fn check_reason(reason: &str) -> Result<(), Problem> {
    if reason.trim().is_empty() || reason.len() > REASON_BYTES_MAX {
        let detail = format!("`reason` must have 1 to {REASON_BYTES_MAX} bytes");
        return Err(Problem::new(&codes::BAD_REASON, detail));
    }
    Ok(())
}
