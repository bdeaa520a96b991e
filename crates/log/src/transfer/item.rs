//! The pieces of a log, and their bytes.
//!
//! An item begins with a byte for its kind. A kind's layout never changes: another version of it
//! gets another byte. Numbers have variable length, and a text has its length before it:
//!
//! ```text
//! 1 │ cluster │ id │ secret (32 bytes) │ epoch │ last position │ ms open │ 0, or 1 and a loss
//! 2 │ ms open │ position
//! 3 │ name
//! 4 │ flags │ name │ state │ label │ mark, if flagged │ first │ last │ last version │ time in ms
//! 5 │ position │ version │ time in ms │ body
//! loss:  epoch │ position
//! ```

use handfast_core::id::Cluster;

use crate::{
    log::{Entry, Position},
    sqlite::AcceptedLoss,
    varint::{self, read_text, write_text},
    watermark::Mark,
};

/// A piece of a log. The head comes first, then the notes of age, the held streams, and the
/// streams. Each stream is followed by its records, from its last snapshot on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogItem {
    /// What the log has once.
    Head(LogHead),
    /// A note for [`NodeLog::aged`](crate::NodeLog::aged). The oldest comes first.
    Age(AgeNote),
    /// A name from [`NodeLog::held`](crate::NodeLog::held).
    Held(String),
    /// A stream. The order of the streams is the engine's own.
    Stream(StreamHead),
    /// The next record of the last stream.
    Record(Entry),
}

/// The identity of a log, and how far it has come.
#[derive(Clone, PartialEq, Eq)]
pub struct LogHead {
    /// The cluster that it belongs to.
    pub cluster: Cluster,
    /// See [`NodeLog::id`](crate::NodeLog::id).
    pub id: u64,
    /// See [`NodeLog::secret`](crate::NodeLog::secret).
    pub secret: [u8; 32],
    /// The epoch of its last opening. The next opening has a higher one.
    pub epoch: u32,
    /// The last position that was used, or skipped.
    pub last_position: Position,
    /// How long it was open, in all openings.
    pub open_ms: u64,
    /// The last loss that was accepted.
    pub accepted_loss: Option<AcceptedLoss>,
}

/// Which position a log had reached when it had been open for so long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgeNote {
    /// The time open, in all openings.
    pub open_ms: u64,
    /// The last position at that time.
    pub position: Position,
}

/// A stream without its records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamHead {
    /// Its name.
    pub name: String,
    /// Its machine's state.
    pub state: String,
    /// Its machine's label.
    pub label: String,
    /// The [mark](handfast_core::machine::Summary::mark) of its first change.
    pub mark: Option<String>,
    /// Whether work is left.
    pub open: bool,
    /// Whether it is never pruned.
    pub kept: bool,
    /// The position of its last snapshot, or of its first record.
    pub first_position: Position,
    /// The position of its last record.
    pub last_position: Position,
    /// The version of its last record.
    pub last_version: u64,
    /// When it last changed, in milliseconds since 1970.
    pub changed_at_ms: u64,
}

impl LogHead {
    /// The head for [`Gap::Lost`](super::Gap::Lost): the loss is recorded, and positions and epochs
    /// skip those that the source may have used. The import must also hold every open stream.
    #[must_use]
    pub fn after_loss(self) -> Self {
        let there = Mark { position: self.last_position, epoch: self.epoch };
        let Mark { position, epoch } = there.after_any_loss();
        let accepted_loss = Some(AcceptedLoss { epoch, position });
        // The epoch of the loss is that of the first opening after it.
        Self { epoch: epoch - 1, last_position: position, accepted_loss, ..self }
    }
}

/// Without the secret.
impl std::fmt::Debug for LogHead {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        (formatter.debug_struct("LogHead"))
            .field("cluster", &self.cluster)
            .field("id", &self.id)
            .field("epoch", &self.epoch)
            .field("last_position", &self.last_position)
            .field("open_ms", &self.open_ms)
            .field("accepted_loss", &self.accepted_loss)
            .finish_non_exhaustive()
    }
}

const HEAD: u8 = 1;
const AGE: u8 = 2;
const HELD: u8 = 3;
const STREAM: u8 = 4;
const RECORD: u8 = 5;

const OPEN: u64 = 1;
const KEPT: u64 = 2;
const MARKED: u64 = 4;

impl LogItem {
    /// Appends the item's bytes.
    pub fn write(&self, bytes: &mut Vec<u8>) {
        match self {
            Self::Head(head) => {
                bytes.push(HEAD);
                head.write(bytes);
            }
            Self::Age(note) => {
                bytes.push(AGE);
                write_numbers([note.open_ms, note.position], bytes);
            }
            Self::Held(name) => {
                bytes.push(HELD);
                write_text(name, bytes);
            }
            Self::Stream(stream) => {
                bytes.push(STREAM);
                stream.write(bytes);
            }
            Self::Record(entry) => {
                bytes.push(RECORD);
                write_numbers([entry.position, entry.version, entry.at_ms], bytes);
                write_text(&entry.body, bytes);
            }
        }
    }

    /// Reads what [`LogItem::write`] wrote; `None` unless the bytes are exactly one item.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let (kind, mut bytes) = bytes.split_first()?;
        let bytes = &mut bytes;
        let item = match *kind {
            HEAD => Self::Head(LogHead::read(bytes)?),
            AGE => {
                let [open_ms, position] = read_numbers(bytes)?;
                Self::Age(AgeNote { open_ms, position })
            }
            HELD => Self::Held(read_text(bytes)?.into()),
            STREAM => Self::Stream(StreamHead::read(bytes)?),
            RECORD => {
                let [position, version, at_ms] = read_numbers(bytes)?;
                Self::Record(Entry { position, version, at_ms, body: read_text(bytes)?.into() })
            }
            _ => return None,
        };
        bytes.is_empty().then_some(item)
    }
}

impl LogHead {
    fn write(&self, bytes: &mut Vec<u8>) {
        write_text(self.cluster.as_str(), bytes);
        varint::write(self.id, bytes);
        bytes.extend(self.secret);
        write_numbers([self.epoch.into(), self.last_position, self.open_ms], bytes);
        match self.accepted_loss {
            Some(loss) => write_numbers([1, loss.epoch.into(), loss.position], bytes),
            None => bytes.push(0),
        }
    }

    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let (cluster, id) = (Cluster::new(read_text(bytes)?).ok()?, varint::read(bytes)?);
        let (&secret, rest) = bytes.split_first_chunk()?;
        *bytes = rest;
        let [epoch, last_position, open_ms, losses] = read_numbers(bytes)?;
        let accepted_loss = match losses {
            0 => None,
            1 => {
                let [epoch, position] = read_numbers(bytes)?;
                Some(AcceptedLoss { epoch: epoch.try_into().ok()?, position })
            }
            _ => return None,
        };
        let epoch = epoch.try_into().ok()?;
        Some(Self { cluster, id, secret, epoch, last_position, open_ms, accepted_loss })
    }
}

impl StreamHead {
    fn write(&self, bytes: &mut Vec<u8>) {
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let flags = flag(self.open, OPEN) | flag(self.kept, KEPT);
        varint::write(flags | flag(self.mark.is_some(), MARKED), bytes);
        for text in [&self.name, &self.state, &self.label].into_iter().chain(&self.mark) {
            write_text(text, bytes);
        }
        let Self { first_position, last_position, last_version, changed_at_ms, .. } = *self;
        write_numbers([first_position, last_position, last_version, changed_at_ms], bytes);
    }

    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let flags = varint::read(bytes).filter(|flags| flags & !(OPEN | KEPT | MARKED) == 0)?;
        let mut text = || read_text(bytes).map(String::from);
        Some(Self {
            name: text()?,
            state: text()?,
            label: text()?,
            mark: if flags & MARKED == 0 { None } else { Some(text()?) },
            open: flags & OPEN != 0,
            kept: flags & KEPT != 0,
            first_position: varint::read(bytes)?,
            last_position: varint::read(bytes)?,
            last_version: varint::read(bytes)?,
            changed_at_ms: varint::read(bytes)?,
        })
    }
}

fn write_numbers<const N: usize>(numbers: [u64; N], bytes: &mut Vec<u8>) {
    numbers.into_iter().for_each(|number| varint::write(number, bytes));
}

fn read_numbers<const N: usize>(bytes: &mut &[u8]) -> Option<[u64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        *number = varint::read(bytes)?;
    }
    Some(numbers)
}
