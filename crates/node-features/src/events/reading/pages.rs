//! Builds the JSON response to a request for one page of events, of all streams or of one stream.
//!
//! A page ends at its limit of events or bytes, or before an event that cannot be written, and its
//! field `next` says where to continue. `read.rs` calls these functions on a thread that may block.

use std::ops::ControlFlow;

use handfast_events::{
    NodeStore,
    query::Filter,
    store::{From, Position, ReadError, Recorded, Version},
};
use handfast_node_base::{
    platform::scope::Scope,
    problem::{Problem, codes, events::stream_state},
};
use handfast_wire as wire;

use super::{
    narrowing::Narrowing,
    text::{Text, Writer, field},
};
use crate::events::{checks::Begin, scope};

/// A page ends with the event that brings it to this size.
const PAGE_BYTES: usize = 1 << 20;
/// Most events of a stream that one page searches for a correlation id.
const SEARCHED_MAX: usize = 10_000;

/// The position after which a reader begins.
pub(crate) fn position(store: &dyn NodeStore, begin: Begin) -> Result<Position, Problem> {
    let (after, last) = match begin {
        Begin::Since(at_ms) => return Ok(store.position_before(at_ms)?),
        Begin::After(after) => (after, store.last_position()),
    };
    if after > last {
        let detail = format!("position {after} was requested, but the last position is {last}");
        return Err(Problem::new(&codes::NO_SUCH_POSITION, detail));
    }
    Ok(after)
}

/// A page of events of all streams: a [`wire::EventPage`].
pub(crate) fn all(
    store: &dyn NodeStore,
    writer: &Writer,
    begin: Begin,
    (filter, narrowing, scope): (&Filter, &Narrowing, &Scope),
    limit: usize,
) -> Result<Vec<u8>, Problem> {
    // If no event is late enough, those that are appended meanwhile may be too early as well.
    let last = matches!(begin, Begin::Since(_)).then(|| store.last_position());
    let after = position(store, begin)?;
    let mut page = PageBuilder::begin(writer);
    let end = narrowing.end(store)?;
    let mut add = |event: Recorded<'_>| match event.position < end {
        true => page.add(&event),
        false => ControlFlow::Break(()),
    };
    let next = match last.is_some_and(|last| after >= last) || after + 1 >= end {
        true => after,
        false => scope::read_events(scope, store, (after, filter, limit), narrowing, &mut add)?
            .min(end - 1),
    };
    let next = page.left_out.map_or(next, |position| position - 1);
    field("],\"next\":", &next, &mut page.text.bytes);
    page.end()
}

/// As [`all`], from before a position down to where `begin` would begin.
pub(crate) fn backwards(
    store: &dyn NodeStore,
    writer: &Writer,
    (begin, before): (Begin, Position),
    (filter, narrowing, scope): (&Filter, &Narrowing, &Scope),
    limit: usize,
) -> Result<Vec<u8>, Problem> {
    let range = (position(store, begin)?, before.min(narrowing.end(store)?));
    let wanted = (range, filter, limit);
    let mut page = PageBuilder::begin(writer);
    let read =
        scope::read_backwards(scope, store, wanted, narrowing, &mut |event| page.add(&event));
    let next = read.map_err(|error| match error {
        ReadError::Damaged { after, .. } => {
            Problem::from(error).or_cure(&format!("Backwards, go on with `before={}`.", after + 1))
        }
        error => error.into(),
    })?;
    let next = page.left_out.map_or(next, |position| position + 1);
    field("],\"next\":", &next, &mut page.text.bytes);
    page.end()
}

/// A page of events of one stream: a [`wire::StreamPage`].
pub(crate) fn stream(
    store: &dyn NodeStore,
    writer: &Writer,
    name: String,
    asked: wire::ReadStream,
    limit: usize,
) -> Result<Vec<u8>, Problem> {
    let narrowing = Narrowing::new(asked.until_ms, asked.correlationid)?;
    let version_at = |at_ms| version_after(store, &name, store.position_before(at_ms)?);
    let lowest = asked.since_ms.map_or(Ok(0), version_at)?;
    let highest = asked.until_ms.map(version_at).transpose()?;
    let highest = highest.map_or(Version::MAX, |too_late| too_late.saturating_sub(1));
    let from = match asked.backwards {
        true => From::Down(asked.from.unwrap_or(Version::MAX).min(highest)),
        false => From::Up(asked.from.unwrap_or(1).max(lowest)),
    };
    let length = if narrowing.correlationid.is_some() { SEARCHED_MAX } else { limit };
    let mut page = PageBuilder::begin(writer);
    let mut last = None;
    let mut left = limit;
    let stream = store.read_stream(&name, from, length, &mut |event| {
        if !(lowest..=highest).contains(&event.version) {
            last = None;
            return ControlFlow::Break(());
        }
        let is_wanted = narrowing.correlates(&event);
        let is_full = is_wanted && page.add(&event).is_break();
        left -= usize::from(is_wanted);
        if page.left_out.is_none() {
            last = Some(event.version);
        }
        if is_full || left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    })?;
    if stream.last == 0 {
        return Err(no_such_stream(&name));
    }
    let next = match asked.backwards {
        true => last.filter(|last| *last > stream.first.max(lowest)).map(|last| last - 1),
        false => last.filter(|last| *last < stream.last.min(highest)).map(|last| last + 1),
    };
    field("],\"stream\":", &stream_state(name, stream), &mut page.text.bytes);
    if let Some(next) = next {
        field(",\"next\":", &next, &mut page.text.bytes);
    }
    page.end()
}

/// The first version of a stream after a position.
pub(crate) fn version_after(
    store: &dyn NodeStore,
    stream: &str,
    after: Position,
) -> Result<Version, ReadError> {
    let position = |version| {
        let mut found = None;
        let stream = store.read_stream(stream, From::Up(version), 1, &mut |event| {
            found = Some(event.position);
            ControlFlow::Break(())
        })?;
        Ok::<_, ReadError>((stream, found))
    };
    let (stream, first) = position(0)?;
    if first.is_some_and(|first| first > after) {
        return Ok(stream.first);
    }
    let (mut low, mut high) = (stream.first, stream.last + 1);
    while low < high {
        let middle = low + (high - low) / 2;
        match position(middle)?.1 {
            Some(found) if found <= after => low = middle + 1,
            _ => high = middle,
        }
    }
    Ok(low)
}

pub(crate) fn no_such_stream(name: &str) -> Problem {
    Problem::new(&codes::NO_SUCH_STREAM, format!("stream `{name}` never had an event"))
}

/// A page that is being written.
struct PageBuilder<'a> {
    text: Text<'a>,
    is_empty: bool,
    /// The position of an event that could not be written, and before which the page ends.
    left_out: Option<Position>,
}

impl<'a> PageBuilder<'a> {
    fn begin(writer: &'a Writer) -> Self {
        let mut text = writer.text();
        text.bytes.extend(b"{\"events\":[");
        Self { text, is_empty: true, left_out: None }
    }

    /// Adds an event. The page may end with it.
    fn add(&mut self, event: &Recorded<'_>) -> ControlFlow<()> {
        let length = self.text.bytes.len();
        let is_first = std::mem::take(&mut self.is_empty);
        if !is_first {
            self.text.bytes.push(b',');
        }
        self.text.event(event);
        if !is_first && self.text.remove_failed(length) {
            self.left_out = Some(event.position);
            return ControlFlow::Break(());
        }
        self.text.up_to(PAGE_BYTES)
    }

    fn end(mut self) -> Result<Vec<u8>, Problem> {
        self.text.bytes.push(b'}');
        self.text.end_page()
    }
}
