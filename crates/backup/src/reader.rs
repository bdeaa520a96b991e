//! Reads a backup, and checks all of it on the way.

use std::{collections::BTreeSet, fs::File, io::Read, path::Path};

use handfast_storage::Part;
use serde::Serialize;

use crate::{
    Count, Error, Header, Kind,
    frame::{self, Cursor, Fault},
    item::{Decoder, Item, sized},
};

/// A backup that is being read, from a file or a pipe.
pub struct Reader<'a> {
    frames: Frames<'a>,
    header: Header,
    /// The parts so far.
    counts: Vec<Count>,
    /// Of the last of them; `None` once that has ended.
    decoder: Option<Decoder>,
    progress: Option<&'a dyn Fn(Progress)>,
}

/// The bytes, and the frame that was read last.
struct Frames<'a> {
    from: Box<dyn Read + 'a>,
    name: String,
    /// For messages, such as "the header".
    place: String,
    cursor: Cursor,
    begins_at: u64,
    kind: u8,
    payload: Vec<u8>,
    /// How much of the payload was taken as items.
    taken: usize,
}

/// How far a [`Reader`] has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The part that it reads.
    pub part: Part,
    /// The items so far, of all parts.
    pub items: u64,
    /// About how many there are in all. Never less than `items`.
    pub estimate: u64,
    /// The bytes so far.
    pub bytes: u64,
}

/// A backup that was read to its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Summary {
    /// Its header, with exact counts instead of estimates.
    #[serde(flatten)]
    pub header: Header,
    /// Its length, without a seal.
    pub bytes: u64,
    /// Whether it is a move whose source is marked, and that was not restored yet.
    #[serde(rename = "sealed")]
    pub is_sealed: bool,
}

impl<'a> Reader<'a> {
    /// Reads the header. `name` stands for the bytes in messages.
    ///
    /// # Errors
    /// It is no backup, has a newer format, or its header is not whole.
    pub fn new(from: impl Read + 'a, name: impl Into<String>) -> Result<Self, Error> {
        let (from, name, place) = (Box::new(from), name.into(), "the header".into());
        let (cursor, begins_at, kind, payload, taken) = Default::default();
        let mut frames = Frames { from, name, place, cursor, begins_at, kind, payload, taken };
        frames.cursor.read_preamble(&mut frames.from).map_err(|fault| frames.fault(fault))?;
        frames.advance()?;
        frames.expect(frame::HEADER)?;
        let header: Header = serde_json::from_slice(&frames.payload)
            .map_err(|error| frames.invalid(format!("cannot be understood: {error}")))?;
        let parts: BTreeSet<Part> = header.parts.iter().map(|count| count.part).collect();
        if parts.len() != header.parts.len() {
            return Err(frames.damaged("it lists a part twice"));
        }
        Ok(Self { frames, header, counts: Vec::new(), decoder: None, progress: None })
    }

    /// As [`Reader::new`], for a file.
    ///
    /// # Errors
    /// As for [`Reader::new`], or the file cannot be opened.
    pub fn open(path: &Path) -> Result<Self, Error> {
        Self::new(File::open(path).map_err(Error::io("open", path))?, path.display().to_string())
    }

    /// Calls `progress` after each frame.
    #[must_use]
    pub fn with_progress(self, progress: &'a dyn Fn(Progress)) -> Self {
        Self { progress: Some(progress), ..self }
    }

    /// What the backup says about itself.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The name of the bytes in messages.
    pub fn name(&self) -> &str {
        &self.frames.name
    }

    /// Reads all the rest: every checksum, every item, their order and their counts.
    ///
    /// # Errors
    /// Says what is wrong, and where.
    pub fn verify(mut self) -> Result<Summary, Error> {
        self.read_to_end()?;
        self.finish()
    }

    /// Reads up to the end mark, and returns the place after it.
    pub(crate) fn read_to_end(&mut self) -> Result<Cursor, Error> {
        while self.next_part()?.is_some() {}
        Ok(self.frames.cursor)
    }

    /// Skips the rest of this part, and begins the next one. `None` after the end mark.
    pub(crate) fn next_part(&mut self) -> Result<Option<Part>, Error> {
        if self.frames.kind == frame::HEADER {
            self.frames.advance()?;
        }
        while self.next_item()?.is_some() {}
        let Some(&Count { part, .. }) = self.header.parts.get(self.counts.len()) else {
            self.frames.place = "the end mark".into();
            self.frames.expect(frame::END)?;
            let counts = serde_json::from_slice::<Vec<Count>>(&self.frames.payload);
            return match counts.is_ok_and(|counts| counts == self.counts) {
                true => Ok(None),
                false => Err(self.frames.damaged("it has other numbers of items than it says")),
            };
        };
        self.frames.place = format!("the part `{part}`");
        if self.frames.kind != frame::PART || self.frames.payload != part.name().as_bytes() {
            return Err(self.frames.damaged("this part is missing"));
        }
        self.counts.push(Count { part, items: 0 });
        self.decoder = Some(Decoder::new(part));
        self.frames.taken = self.frames.payload.len();
        Ok(Some(part))
    }

    /// The next item of this part. `None` once the part is known to be whole.
    pub(crate) fn next_item(&mut self) -> Result<Option<Item>, Error> {
        while self.decoder.is_some() && self.frames.taken == self.frames.payload.len() {
            self.frames.advance()?;
            self.report();
            if self.frames.kind != frame::ITEMS {
                let finished = self.decoder.take().map_or(Ok(()), Decoder::finish);
                finished.map_err(|why| self.frames.damaged(&why))?;
            }
        }
        let (Some(decoder), Some(count)) = (&mut self.decoder, self.counts.last_mut()) else {
            return Ok(None);
        };
        let frames = &mut self.frames;
        let mut rest = &frames.payload[frames.taken..];
        let bytes = sized(&mut rest).ok_or_else(|| frames.damaged("an item leaves its frame"))?;
        let item = decoder.read(bytes).map_err(|why| frames.damaged(&why))?;
        frames.taken = frames.payload.len() - rest.len();
        count.items += 1;
        Ok(Some(item))
    }

    /// Reads what follows the end mark: nothing, or the seal of a move.
    pub(crate) fn finish(mut self) -> Result<Summary, Error> {
        let bytes = self.frames.cursor.offset;
        let is_sealed = self.header.kind == Kind::Move && self.frames.advance_unless_over()?;
        if is_sealed {
            self.frames.expect(frame::SEAL)?;
        }
        if !matches!(self.frames.advance_unless_over(), Ok(false)) {
            return Err(self.frames.damaged("it goes on after its end"));
        }
        Ok(Summary { header: Header { parts: self.counts, ..self.header }, bytes, is_sealed })
    }

    fn report(&self) {
        let (Some(progress), Some(last)) = (self.progress, self.counts.last()) else { return };
        let sum = |all: &[Count]| all.iter().fold(0, |sum, one| one.items.saturating_add(sum));
        let (items, begun) = (sum(&self.counts), self.counts.len());
        let rest = sum(&self.header.parts[begun..]);
        let rest_of_part = self.header.parts[begun - 1].items.saturating_sub(last.items);
        let estimate = items.saturating_add(rest_of_part).saturating_add(rest);
        progress(Progress { part: last.part, items, estimate, bytes: self.frames.cursor.offset });
    }
}

impl Frames<'_> {
    fn advance(&mut self) -> Result<(), Error> {
        if self.advance_unless_over()? { Ok(()) } else { Err(self.fault(Fault::CutOff)) }
    }

    /// Reads the next frame. Returns false if the bytes end exactly before it.
    fn advance_unless_over(&mut self) -> Result<bool, Error> {
        (self.begins_at, self.taken) = (self.cursor.offset, 0);
        match self.cursor.read_frame(&mut self.from, &mut self.payload) {
            Ok(frame::FAILURE) => {
                let why = String::from_utf8_lossy(&self.payload);
                Err(self.invalid(format!("is not complete, because its source failed: {why}")))
            }
            Ok(kind) => {
                self.kind = kind;
                Ok(true)
            }
            Err(Fault::CutOff) if self.cursor.offset == self.begins_at => Ok(false),
            Err(fault) => Err(self.fault(fault)),
        }
    }

    fn expect(&self, kind: u8) -> Result<(), Error> {
        if self.kind == kind { Ok(()) } else { Err(self.damaged("a frame is out of place")) }
    }

    fn fault(&self, fault: Fault) -> Error {
        let at_cursor = |what| self.invalid_at(self.cursor.offset, what);
        match fault {
            Fault::CutOff => at_cursor("is cut off".into()),
            Fault::Io(error) => at_cursor(format!("could not be read to its end: {error}")),
            Fault::Checksum => self.damaged("the checksum of a frame is wrong"),
            Fault::NoBackup => self.invalid("is not a backup of Handfast".into()),
            Fault::Newer(found) => Error::Newer { name: self.name.clone(), found },
        }
    }

    fn damaged(&self, why: &str) -> Error {
        self.invalid(format!("is damaged: {why}"))
    }

    fn invalid(&self, what: String) -> Error {
        self.invalid_at(self.begins_at, what)
    }

    fn invalid_at(&self, offset: u64, what: String) -> Error {
        Error::Invalid { name: self.name.clone(), part: self.place.clone(), offset, what }
    }
}
