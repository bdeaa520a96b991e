//! Pages of events, as JSON.

use std::ops::ControlFlow;

use handfast_client::wire;
use handfast_events::{
    Engine, Store,
    query::Filter,
    store::{From, Position, Recorded, Version},
};

use super::{
    checks::Begin,
    parts::state,
    text::{Text, Writer, field},
};
use crate::http::{Problem, codes};

/// A page ends after the event with which it has so many bytes.
const PAGE_BYTES: usize = 1 << 20;

/// The position after which a reader begins.
pub(super) fn position(store: &Engine, begin: Begin) -> Result<Position, Problem> {
    let (after, last) = match begin {
        Begin::Since(at_ms) => return Ok(store.position_before(at_ms)?),
        Begin::After(after) => (after, store.last_position()),
    };
    if after > last {
        let detail = format!("position {after} is asked for, and the last one is {last}");
        return Err(Problem::new(&codes::NO_SUCH_POSITION, detail));
    }
    Ok(after)
}

/// A page of events of all streams: a [`wire::EventPage`].
pub(super) fn all(
    store: &Engine,
    writer: &Writer,
    begin: Begin,
    filter: &Filter,
    limit: usize,
) -> Result<Vec<u8>, Problem> {
    // If no event is late enough, those that are appended meanwhile may be too early as well.
    let last = matches!(begin, Begin::Since(_)).then(|| store.last_position());
    let after = position(store, begin)?;
    let mut page = Page::begin(writer);
    let next = match last.is_some_and(|last| after >= last) {
        true => after,
        false => store.read(after, filter, limit, &mut |event| page.add(&event))?,
    };
    field("],\"next\":", &next, &mut page.text.bytes);
    page.end()
}

/// A page of events of one stream: a [`wire::StreamPage`].
pub(super) fn stream(
    store: &Engine,
    writer: &Writer,
    name: String,
    asked: wire::ReadStream,
    limit: usize,
) -> Result<Vec<u8>, Problem> {
    let from = match asked.backwards {
        true => From::Down(asked.from.unwrap_or(Version::MAX)),
        false => From::Up(asked.from.unwrap_or(1)),
    };
    let (mut page, mut last) = (Page::begin(writer), None);
    let stream = store.read_stream(&name, from, limit, &mut |event| {
        last = Some(event.version);
        page.add(&event)
    })?;
    if stream.last == 0 {
        return Err(no_such_stream(&name));
    }
    let next = match asked.backwards {
        true => last.filter(|last| *last > stream.first).map(|last| last - 1),
        false => last.filter(|last| *last < stream.last).map(|last| last + 1),
    };
    field("],\"stream\":", &state(name, stream), &mut page.text.bytes);
    if let Some(next) = next {
        field(",\"next\":", &next, &mut page.text.bytes);
    }
    page.end()
}

pub(super) fn no_such_stream(name: &str) -> Problem {
    Problem::new(&codes::NO_SUCH_STREAM, format!("stream `{name}` never had an event"))
}

/// A page that is being written.
struct Page<'a> {
    text: Text<'a>,
    is_empty: bool,
}

impl<'a> Page<'a> {
    fn begin(writer: &'a Writer) -> Self {
        let mut text = writer.text();
        text.bytes.extend(b"{\"events\":[");
        Self { text, is_empty: true }
    }

    /// Adds an event. The page may end with it.
    fn add(&mut self, event: &Recorded<'_>) -> ControlFlow<()> {
        if !std::mem::take(&mut self.is_empty) {
            self.text.bytes.push(b',');
        }
        self.text.event(event);
        self.text.up_to(PAGE_BYTES)
    }

    fn end(mut self) -> Result<Vec<u8>, Problem> {
        self.text.bytes.push(b'}');
        self.text.end()
    }
}
