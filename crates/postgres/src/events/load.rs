//! Reads everything but events: the head, streams, tokens, branches and ids.

use handfast_events::tables::{BranchRow, Head, IdRow, Keys, Loaded, Start, StreamRow};
use handfast_log::LogError;
use handfast_storage::StoreName;

use super::{
    Layout,
    params::Params,
    rows::{STREAM, end_of},
};
use crate::{args::capped, reader::Reader, writer::Writer};

fn head_query(layout: &Layout) -> String {
    format!(
        "SELECT number, position, at_ms, clock_resets, is_importing FROM {{s}}.event_head
        WHERE store = {} ORDER BY number DESC LIMIT 1",
        layout.store
    )
}

pub(super) fn head_number(writer: &mut Writer, layout: &Layout) -> Result<i64, LogError> {
    writer.read(&head_query(layout), &[])?.first().map_or(Ok(0), |row| layout.get(row, "number"))
}

pub(super) fn start(reader: &Reader, layout: &Layout) -> Result<Start, LogError> {
    let Some(row) = reader.read(&head_query(layout), &[])?.pop() else {
        return Ok(Start::default());
    };
    let resets: Vec<i64> = layout.get(&row, "clock_resets")?;
    let reset = |pair: &[i64; 2]| (pair[0].cast_unsigned(), pair[1].cast_unsigned());
    let head = Head {
        position: layout.number(&row, "position")?,
        at_ms: layout.number(&row, "at_ms")?,
        clock_resets: resets.as_chunks().0.iter().map(reset).collect(),
        is_importing: layout.get(&row, "is_importing")?,
    };
    let Layout { store, .. } = layout;
    // The store is compared outside, so that only the partial index can serve the query.
    let read = |columns: &str, rest: &str| {
        let all = format!("SELECT store, {columns} FROM {{s}}.{rest} OFFSET 0");
        reader.read(&format!("SELECT * FROM ({all}) few WHERE store = {store}"), &[])
    };
    let prepared = read("name", "event_branch WHERE is_prepared")?;
    let erasing = read(STREAM, "event_stream WHERE erased < first ORDER BY erased")?;
    Ok(Start {
        head: Some(head),
        prepared: prepared.iter().map(|row| layout.text(row, "name")).collect::<Result<_, _>>()?,
        erasing: erasing.iter().map(|row| layout.stream(row)).collect::<Result<_, _>>()?,
    })
}

/// One query for each list that has keys. All return the columns of [`LOADED`].
fn lookups(layout: &Layout, keys: &Keys, params: &mut Params<'_>) -> Vec<String> {
    let Layout { store, event, .. } = layout;
    let by_name = [
        (&keys.streams, "event_stream", "'s', name, first, last, erased, is_closed, NULL::bytea"),
        (&keys.locks, "event_token", "'t', name, token, 0::int8, 0::int8, false, NULL::bytea"),
        (
            &keys.branches,
            "event_branch",
            "'b', name, 0::int8, 0::int8, 0::int8, is_prepared, state",
        ),
    ];
    let mut queries = Vec::new();
    for (names, table, columns) in by_name.into_iter().filter(|(names, ..)| !names.is_empty()) {
        queries.push(format!(
            "SELECT found.* FROM unnest({}) wanted, LATERAL (
                SELECT {columns} FROM {{s}}.{table} WHERE store = {store} AND name = wanted
                OFFSET 0
            ) found",
            params.names(names)
        ));
    }
    if !keys.id_hashes.is_empty() {
        queries.push(format!(
            "SELECT found.* FROM unnest({}) wanted, LATERAL (
                SELECT 'i', id, id_hash, position, version, false, content FROM {event}
                WHERE id_hash = wanted OFFSET 0
            ) found",
            params.numbers(keys.id_hashes.iter().copied())
        ));
    }
    queries
}

/// The columns are named for streams; other rows use them in the order of their query.
const LOADED: &str = "kind, name, first, last, erased, is_closed, bytes";

pub(super) fn load(reader: &Reader, layout: &Layout, keys: &Keys) -> Result<Loaded, LogError> {
    let (mut params, mut loaded) = (Params::new(), Loaded::default());
    let sql = match lookups(layout, keys, &mut params).join(" UNION ALL ") {
        // With `WHERE false`, the planner would drop the fence, too.
        none if none.is_empty() => "SELECT 1 OFFSET 1".into(),
        all => format!("SELECT * FROM ({all}) loaded ({LOADED})"),
    };
    for row in &reader.read(&sql, &params.args())? {
        match layout.get(row, "kind")? {
            "s" => loaded.streams.push(layout.stream(row)?),
            "t" => loaded.tokens.push((layout.text(row, "name")?, layout.number(row, "first")?)),
            "b" => loaded.branches.push(BranchRow {
                name: layout.text(row, "name")?,
                is_prepared: layout.get(row, "is_closed")?,
                state: layout.get(row, "bytes")?,
            }),
            _ => loaded.ids.push(IdRow {
                id_hash: layout.number(row, "first")?,
                position: layout.number(row, "last")?,
                version: layout.number(row, "erased")?,
                content: layout.get(row, "bytes")?,
                id: layout.maybe_text(row, "name")?,
            }),
        }
    }
    Ok(loaded)
}

pub(super) fn streams(
    reader: &Reader,
    layout: &Layout,
    prefix: &str,
    after: &str,
    limit: usize,
) -> Result<Vec<StreamRow>, LogError> {
    let (Layout { store, .. }, mut params) = (layout, Params::new());
    let (sign, from) = if after < prefix { (">=", prefix) } else { (">", after) };
    let sql = format!(
        "SELECT {STREAM} FROM {{s}}.event_stream
        WHERE store = {store} AND name {sign} {} AND name < {} ORDER BY name LIMIT (SELECT {})",
        params.bytes(from),
        params.bytes(end_of(prefix)),
        params.add(capped(limit)),
    );
    reader.read(&sql, &params.args())?.iter().map(|row| layout.stream(row)).collect()
}

/// The tables that all stores share count for the users' events, which have nearly all their rows.
pub(super) fn bytes(reader: &Reader, layout: &Layout) -> Result<u64, LogError> {
    let event = &layout.event;
    let mut tables = vec![event.clone(), format!("{event}_term")];
    if layout.name == StoreName::Events {
        tables.extend(["stream", "token", "branch"].map(|name| format!("{{s}}.event_{name}")));
    }
    let sizes: Vec<_> =
        tables.iter().map(|table| format!("pg_total_relation_size('{table}')")).collect();
    let rows = reader.read(&format!("SELECT {} AS bytes", sizes.join(" + ")), &[])?;
    rows.first().map_or(Ok(0), |row| layout.number(row, "bytes"))
}
