//! Turns changes into the parameters of `write_events` and its like: one array for each column.

use std::fmt::Write as _;

use handfast_events::{
    store::Event,
    tables::{Changes, ERASED_CONTENT_BYTES, EventRow, Head},
};

use super::{Layout, params::Params};

// The functions have this number in their text.
const _: () = assert!(ERASED_CONTENT_BYTES == 4);

/// The parameters, in the order of the function's. The head comes with its new number.
pub(super) fn params<'a>(
    layout: &Layout,
    (head, number): (&Head, i64),
    changes: &'a Changes,
) -> Params<'a> {
    let (Changes { events, streams, tokens, branches, erase, .. }, mut to) =
        (changes, Params::new());
    to.add(number);
    to.add(head.position.cast_signed());
    to.add(head.at_ms.cast_signed());
    to.numbers(head.clock_resets.iter().flat_map(|(position, at_ms)| [*position, *at_ms]));
    to.add(head.is_importing);

    add_events(layout, events, &mut to);

    to.list(streams.iter().map(|row| row.name.as_bytes()));
    to.numbers(streams.iter().map(|row| row.state.first));
    to.numbers(streams.iter().map(|row| row.state.last));
    to.numbers(streams.iter().map(|row| row.erased));
    to.list(streams.iter().map(|row| row.state.is_closed));

    to.list(tokens.iter().map(|(lock, _)| lock.as_bytes()));
    to.numbers(tokens.iter().map(|(_, token)| *token));

    to.list(branches.iter().map(|row| row.name.as_bytes()));
    to.list(branches.iter().map(|row| row.is_prepared));
    to.list(branches.iter().map(|row| row.state.as_slice()));

    to.list(erase.iter().map(|(stream, _)| stream.as_bytes()));
    to.numbers(erase.iter().map(|(_, versions)| versions.start));
    to.numbers(erase.iter().map(|(_, versions)| versions.end));
    to
}

fn add_events<'a>(layout: &Layout, rows: &'a [EventRow], to: &mut Params<'a>) {
    let events = || rows.iter().map(|row| row.event.as_ref());
    let part = |of: fn(&Event) -> &[u8]| events().map(move |event| event.map(of));
    let stored = |row: &EventRow| match (&row.event, &layout.key) {
        (Some(event), Some(key)) if !event.data.is_empty() => {
            (Some(key.id()), Some(key.seal(row.position, event.stream.as_bytes(), &event.data)))
        }
        (event, _) => (None, event.as_ref().map(|event| event.data.clone())),
    };
    let (key_ids, data): (Vec<_>, Vec<_>) = rows.iter().map(stored).unzip();
    to.numbers(rows.iter().map(|row| row.position));
    to.numbers(rows.iter().map(|row| row.version));
    to.numbers(rows.iter().map(|row| row.at_ms));
    to.list(rows.iter().map(|row| row.id_hash.map(u64::cast_signed)));
    to.list(rows.iter().map(|row| row.content.as_slice()));
    to.list(part(|event| event.stream.as_bytes()));
    to.list(events().map(|event| event?.id.as_deref().map(str::as_bytes)));
    to.list(part(|event| event.event_type.as_bytes()));
    to.list(events().map(|event| event.map(|event| array_text(&event.tags))));
    to.list(events().map(|event| event.map(|event| i64::from(event.schema))));
    to.list(part(|event| event.time.as_bytes()));
    to.add(key_ids);
    to.add(data);
    to.list(part(|event| &event.metadata));
    to.list(part(|event| &event.sealed));
}

/// Tags as the text of a `bytea[]`. PostgreSQL has no array of arrays of different lengths.
fn array_text(tags: &[String]) -> String {
    let mut text = String::from("{");
    for (index, tag) in tags.iter().enumerate() {
        text.push_str(if index == 0 { r"\\x" } else { r",\\x" });
        tag.bytes().for_each(|byte| _ = write!(text, "{byte:02x}"));
    }
    text + "}"
}
