//! Writes the frames of a backup in their order.

use std::io::{self, Write};

use handfast_log::varint;
use handfast_storage::Part;

use crate::{
    Count, Header,
    frame::{self, BATCH_BYTES, Cursor},
    item::Item,
};

pub(crate) struct Writer<W> {
    pub to: W,
    cursor: Cursor,
    /// The payload of the next frame of items.
    batch: Vec<u8>,
    item: Vec<u8>,
    counts: Vec<Count>,
}

impl<W: Write> Writer<W> {
    pub fn begin(mut to: W, header: &Header) -> io::Result<Self> {
        let mut cursor = Cursor::default();
        cursor.write_preamble(&mut to)?;
        cursor.write_frame(&mut to, frame::HEADER, &serde_json::to_vec(header)?)?;
        Ok(Self { to, cursor, batch: Vec::new(), item: Vec::new(), counts: Vec::new() })
    }

    /// Begins the next part of the header.
    pub fn part(&mut self, part: Part) -> io::Result<()> {
        self.counts.push(Count { part, items: 0 });
        self.frame(frame::PART, part.name().as_bytes())
    }

    pub fn item(&mut self, item: &Item) -> io::Result<()> {
        self.item.clear();
        item.write(&mut self.item);
        varint::write(self.item.len() as u64, &mut self.batch);
        self.batch.extend(&self.item);
        self.counts.last_mut().expect("a part was begun").items += 1;
        if self.batch.len() >= BATCH_BYTES { self.write_batch() } else { Ok(()) }
    }

    pub fn end(&mut self) -> io::Result<()> {
        self.frame(frame::END, &serde_json::to_vec(&self.counts)?)?;
        self.to.flush()
    }

    /// The bytes that were written.
    pub fn length(&self) -> u64 {
        self.cursor.offset
    }

    /// Tells the reader why there will be no end.
    pub fn fail(&mut self, why: &str) -> io::Result<()> {
        self.batch.clear();
        self.frame(frame::FAILURE, why.as_bytes())
    }

    fn frame(&mut self, kind: u8, payload: &[u8]) -> io::Result<()> {
        self.write_batch()?;
        self.cursor.write_frame(&mut self.to, kind, payload)
    }

    fn write_batch(&mut self) -> io::Result<()> {
        if !self.batch.is_empty() {
            self.cursor.write_frame(&mut self.to, frame::ITEMS, &self.batch)?;
            self.batch.clear();
        }
        Ok(())
    }
}
