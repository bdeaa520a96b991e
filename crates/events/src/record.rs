//! What the payloads of the journal's frames mean.
//!
//! | first byte | record | what follows |
//! |---|---|---|
//! | 1 | an event | position, version, time, stream, id, type, tags, data, metadata |
//! | 2 | a deleted event; position 0 if it was only prepared | position, version, time, id's hash |
//! | 3 | a stream was cut or closed | name, first version before and after, whether it is closed |
//! | 4 | the newest token of a lock | lock, token |
//! | 5 | a prepared branch | name, time, checks, changes; its events follow, with position 0 |
//! | 6 | the end of a branch | name, position of its first event, versions; or 0 if rolled back |
//!
//! Numbers have variable length; texts and bytes have their length before them. An event that has
//! a schema version or sealed bytes ends with both, and one with a time of its own with all three.
//! A deleted event with an id ends with as much of its [`content_hash`] as there is room for.
//! One that is older than the event before it stands for a reset of the clock.

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::{
    query::{Item, Query},
    store::{Append, Change, Check, Event, Expect, Position, Receipt, Recorded, Stream, Version},
    varint,
};

const EVENT: u8 = 1;
const DELETED: u8 = 2;
const STREAM: u8 = 3;
const FENCE: u8 = 4;
const PREPARED: u8 = 5;
const ENDED: u8 = 6;

/// In a deleted event: the hashes of id and content follow. With 1, only that of the id does.
const WITH_CONTENT: u8 = 2;
/// The length of a [`content_hash`].
pub(crate) const CONTENT_BYTES: usize = 4;

/// A record, as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record<'a> {
    /// An event, or one that is prepared if its position is 0.
    Event(Recorded<'a>),
    /// An event that was there.
    Deleted {
        /// Its position.
        position: Position,
        /// Its version.
        version: Version,
        /// Its time.
        at_ms: u64,
        /// The [`id_hash`] of its id, so that it is never appended again.
        id: Option<u64>,
        /// The beginning of its [`content_hash`], if it had an id. It may be empty.
        content: &'a [u8],
    },
    /// A stream has changed, other than by events.
    Stream {
        /// Its name.
        name: &'a str,
        /// The version of the first event that was there before.
        before: Version,
        /// The version of the first event that is there.
        first: Version,
        /// Whether it is closed.
        is_closed: bool,
    },
    /// A lock has a newer token.
    Fence {
        /// Its name.
        lock: &'a str,
        /// The token.
        token: u64,
    },
    /// A branch is prepared. The append is without its events.
    Prepared {
        /// Its name.
        branch: &'a str,
        /// When.
        at_ms: u64,
        /// How many events follow.
        events: usize,
        /// Checks and changes.
        append: Append,
    },
    /// A branch has ended.
    Ended {
        /// Its name.
        branch: &'a str,
        /// What it has appended; `None` if it was rolled back.
        receipt: Option<Receipt>,
    },
}

/// Writes an event.
pub fn event(event: &Event, position: Position, version: Version, at_ms: u64, to: &mut Vec<u8>) {
    to.push(EVENT);
    for number in [position, version, at_ms] {
        varint::write(number, to);
    }
    put(event.stream.as_bytes(), to);
    put(event.id.as_deref().unwrap_or_default().as_bytes(), to);
    put(event.event_type.as_bytes(), to);
    put_all(&event.tags, to);
    put(&event.data, to);
    put(&event.metadata, to);
    if event.schema > 0 || !event.sealed.is_empty() || !event.time.is_empty() {
        varint::write(event.schema.into(), to);
        put(&event.sealed, to);
    }
    if !event.time.is_empty() {
        put(event.time.as_bytes(), to);
    }
}

/// Writes an event that was prepared, with its place. False if `payload` is none.
pub fn placed(payload: &[u8], place: (Position, Version, u64), to: &mut Vec<u8>) -> bool {
    let Some((&EVENT, mut rest)) = payload.split_first() else { return false };
    let is_event = (0..3).all(|_| varint::read(&mut rest).is_some());
    to.push(EVENT);
    for number in [place.0, place.1, place.2] {
        varint::write(number, to);
    }
    to.extend(rest);
    is_event
}

/// Writes what remains of an event that is deleted, with the length that it had. There is always
/// room for the id: the shortest event with an id has nine bytes after its time.
pub fn deleted(event: &Recorded<'_>, length: usize) -> Vec<u8> {
    let mut to = Vec::with_capacity(length);
    let content = content_hash(event.stream, event.event_type, &event.tags, event.data);
    let id = event.id.map(|id| (id_hash(id), &content[..]));
    remains((event.position, event.version, event.at_ms), id, &mut to);
    to.resize(length, 0);
    to
}

/// Writes a deleted event, with the hashes of id and content if it had an id.
pub(crate) fn remains(
    (position, version, at_ms): (Position, Version, u64),
    id: Option<(u64, &[u8])>,
    to: &mut Vec<u8>,
) {
    skipped(position, version, at_ms, to);
    if let Some((hash, content)) = id {
        to.pop();
        to.push(WITH_CONTENT);
        to.extend(hash.to_le_bytes());
        to.extend(content);
    }
}

/// Writes a deleted event without an id. One that never was uses up its position.
pub fn skipped(position: Position, version: Version, at_ms: u64, to: &mut Vec<u8>) {
    to.push(DELETED);
    for number in [position, version, at_ms] {
        varint::write(number, to);
    }
    to.push(0);
}

/// Whether this is what remains of a deleted event. It never changes again.
pub fn is_deleted(payload: &[u8]) -> bool {
    payload.first() == Some(&DELETED)
}

/// By which the index has an event's id.
pub fn id_hash(id: &str) -> u64 {
    xxh3_64(id.as_bytes())
}

/// Tells a deleted event that is sent again from another event with its id.
pub fn content_hash(
    stream: &str,
    event_type: &str,
    tags: &[impl AsRef<str>],
    data: &[u8],
) -> [u8; CONTENT_BYTES] {
    let names = [stream, event_type].into_iter().chain(tags.iter().map(AsRef::as_ref));
    let hash = names.fold(xxh3_64(data), |hash, name| xxh3_64_with_seed(name.as_bytes(), hash));
    (hash as u32).to_le_bytes()
}

/// Writes that a stream was cut or closed.
pub fn stream(name: &str, before: Version, now: Stream, to: &mut Vec<u8>) {
    to.push(STREAM);
    put(name.as_bytes(), to);
    varint::write(before, to);
    varint::write(now.first, to);
    to.push(u8::from(now.is_closed));
}

/// Writes the newest token of a lock.
pub fn fence(lock: &str, token: u64, to: &mut Vec<u8>) {
    to.push(FENCE);
    put(lock.as_bytes(), to);
    varint::write(token, to);
}

/// Writes that a branch is prepared. Its events follow as [`event`]s.
pub fn prepared(branch: &str, at_ms: u64, append: &Append, to: &mut Vec<u8>) {
    to.push(PREPARED);
    put(branch.as_bytes(), to);
    varint::write(at_ms, to);
    varint::write(append.events.len() as u64, to);
    varint::write(append.checks.len() as u64, to);
    for check in &append.checks {
        put_check(check, to);
    }
    varint::write(append.changes.len() as u64, to);
    for change in &append.changes {
        put(change.stream().as_bytes(), to);
        // 0 closes. Nothing is before version 1, so a cut there is the same as one at 0.
        let before = if let Change::Cut { before, .. } = change { (*before).max(1) } else { 0 };
        varint::write(before, to);
    }
}

/// Writes the end of a branch.
pub fn ended(branch: &str, receipt: Option<&Receipt>, to: &mut Vec<u8>) {
    to.push(ENDED);
    put(branch.as_bytes(), to);
    to.push(u8::from(receipt.is_some()));
    if let Some(Receipt { first, versions, .. }) = receipt {
        varint::write(*first, to);
        varint::write(versions.len() as u64, to);
        versions.iter().for_each(|version| varint::write(*version, to));
    }
}

/// Reads a record. `None` if it is none of this format.
pub fn read(payload: &[u8]) -> Option<Record<'_>> {
    let (kind, mut rest) = payload.split_first()?;
    let from = &mut rest;
    Some(match *kind {
        EVENT => Record::Event(Recorded {
            position: varint::read(from)?,
            version: varint::read(from)?,
            at_ms: varint::read(from)?,
            stream: text(from)?,
            id: text(from).map(|id| Some(id).filter(|id| !id.is_empty()))?,
            event_type: text(from)?,
            tags: list(from, text)?,
            data: bytes(from)?,
            metadata: bytes(from)?,
            schema: if from.is_empty() { 0 } else { varint::read(from)?.try_into().ok()? },
            sealed: if from.is_empty() { &[] } else { bytes(from)? },
            time: if from.is_empty() { "" } else { text(from)? },
        }),
        DELETED => read_deleted(from)?,
        STREAM => {
            let (name, before, first) = (text(from)?, varint::read(from)?, varint::read(from)?);
            Record::Stream { name, before, first, is_closed: byte(from)? != 0 }
        }
        FENCE => Record::Fence { lock: text(from)?, token: varint::read(from)? },
        PREPARED => {
            let (branch, at_ms) = (text(from)?, varint::read(from)?);
            let events = varint::read(from)? as usize;
            let (checks, changes) = (list(from, check)?, list(from, change)?);
            let append = Append { checks, changes, events: Vec::new() };
            Record::Prepared { branch, at_ms, events, append }
        }
        ENDED => {
            let branch = text(from)?;
            let receipt = match byte(from)? {
                0 => None,
                _ => {
                    let (first, versions) = (varint::read(from)?, list(from, varint::read)?);
                    Some(Receipt { first, versions, is_repeated: true })
                }
            };
            Record::Ended { branch, receipt }
        }
        _ => return None,
    })
}

fn read_deleted<'a>(from: &mut &'a [u8]) -> Option<Record<'a>> {
    let (position, version) = (varint::read(from)?, varint::read(from)?);
    let (at_ms, hashes) = (varint::read(from)?, byte(from)?);
    let (mut id, mut content) = (None, &[][..]);
    if hashes != 0 {
        let (hash, rest) = from.split_first_chunk()?;
        id = Some(u64::from_le_bytes(*hash));
        if hashes == WITH_CONTENT {
            content = &rest[..rest.len().min(CONTENT_BYTES)];
        }
    }
    Some(Record::Deleted { position, version, at_ms, id, content })
}

fn put(bytes: &[u8], to: &mut Vec<u8>) {
    varint::write(bytes.len() as u64, to);
    to.extend(bytes);
}

fn put_all(texts: &[String], to: &mut Vec<u8>) {
    varint::write(texts.len() as u64, to);
    texts.iter().for_each(|text| put(text.as_bytes(), to));
}

fn bytes<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = varint::read(from)? as usize;
    let (bytes, rest) = from.split_at_checked(length)?;
    *from = rest;
    Some(bytes)
}

fn byte(from: &mut &[u8]) -> Option<u8> {
    let (byte, rest) = from.split_first()?;
    *from = rest;
    Some(*byte)
}

fn text<'a>(from: &mut &'a [u8]) -> Option<&'a str> {
    std::str::from_utf8(bytes(from)?).ok()
}

fn owned(from: &mut &[u8]) -> Option<String> {
    text(from).map(str::to_owned)
}

fn list<'a, T>(from: &mut &'a [u8], one: impl Fn(&mut &'a [u8]) -> Option<T>) -> Option<Vec<T>> {
    let count = varint::read(from)?;
    (0..count).map(|_| one(from)).collect()
}

const STREAM_IS: u8 = 0;
const NOTHING: u8 = 1;
const NO_NEWER: u8 = 2;

fn put_check(check: &Check, to: &mut Vec<u8>) {
    match check {
        Check::Stream { stream, expect } => {
            to.push(STREAM_IS);
            put(stream.as_bytes(), to);
            let number = match expect {
                Expect::Any => 0,
                Expect::Exists => 1,
                Expect::None => 2,
                Expect::Version(version) => version.saturating_add(3),
            };
            varint::write(number, to);
        }
        Check::Nothing { query, after } => {
            to.push(NOTHING);
            varint::write(*after, to);
            varint::write(query.items.len() as u64, to);
            for item in &query.items {
                put_all(&item.types, to);
                put_all(&item.tags, to);
            }
        }
        Check::Fence { lock, token } => {
            to.push(NO_NEWER);
            put(lock.as_bytes(), to);
            varint::write(*token, to);
        }
    }
}

fn check(from: &mut &[u8]) -> Option<Check> {
    Some(match byte(from)? {
        STREAM_IS => {
            let (stream, number) = (owned(from)?, varint::read(from)?);
            let expect = match number {
                0 => Expect::Any,
                1 => Expect::Exists,
                2 => Expect::None,
                version => Expect::Version(version - 3),
            };
            Check::Stream { stream, expect }
        }
        NOTHING => {
            let after = varint::read(from)?;
            let item = |from: &mut &[u8]| {
                Some(Item { types: list(from, owned)?, tags: list(from, owned)? })
            };
            Check::Nothing { query: Query { items: list(from, item)? }, after }
        }
        NO_NEWER => Check::Fence { lock: owned(from)?, token: varint::read(from)? },
        _ => return None,
    })
}

fn change(from: &mut &[u8]) -> Option<Change> {
    let (stream, before) = (owned(from)?, varint::read(from)?);
    Some(match before {
        0 => Change::Close { stream },
        before => Change::Cut { stream, before },
    })
}

impl Recorded<'_> {
    /// The event as it was appended.
    pub(crate) fn to_event(&self) -> Event {
        Event {
            stream: self.stream.into(),
            id: self.id.map(Into::into),
            event_type: self.event_type.into(),
            tags: self.tags.iter().map(ToString::to_string).collect(),
            data: self.data.into(),
            metadata: self.metadata.into(),
            schema: self.schema,
            sealed: self.sealed.into(),
            time: self.time.into(),
        }
    }
}
