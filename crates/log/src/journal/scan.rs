//! Reads frames one after another.

use std::sync::Arc;

use super::{
    Address, Fault,
    frame::{self, Frame, HEAD, Parsed, SEAL},
    segments::Segments,
};

/// How much is read at once: little at first, since most readers want few frames.
const CHUNKS: [usize; 2] = [16 << 10, 256 << 10];

/// A reader that goes forward through the frames.
#[derive(Debug)]
pub struct Scan {
    segments: Arc<Segments>,
    /// Where the next frame is.
    at: Address,
    /// Where to stop.
    end: Address,
    /// Where the bytes in `buffer` are from.
    from: Address,
    buffer: Vec<u8>,
    chunk: usize,
}

impl Scan {
    /// Reads the frames from `at` on that begin before `end`.
    pub fn new(segments: Arc<Segments>, at: Address, end: Address) -> Self {
        Self { segments, at, end, from: at, buffer: Vec::new(), chunk: CHUNKS[0] }
    }

    /// Where the next frame is.
    pub fn at(&self) -> Address {
        self.at
    }

    /// The next frame; `None` at the end.
    ///
    /// # Errors
    /// After [`Fault::Damaged`] the scan goes on with the next frame that is whole.
    pub fn next_frame(&mut self) -> Result<Option<Frame<'_>>, Fault> {
        let place = loop {
            if self.at >= self.end {
                return Ok(None);
            }
            let bytes = self.buffer.get((self.at - self.from) as usize..).unwrap_or_default();
            match frame::parse(self.segments.id, self.at, bytes) {
                Parsed::Frame(frame) if frame.flags & SEAL != 0 => {
                    self.go_to(self.segments.next_segment(self.at));
                }
                Parsed::Frame(frame) => break frame.place(),
                Parsed::Short(needed) => {
                    if !self.fill(needed)? {
                        self.pass_damage()?;
                    }
                }
                Parsed::Bad => self.pass_damage()?,
            }
        };
        self.at = place.next;
        Ok(Some(place.frame(&self.buffer[(place.at - self.from) as usize..])))
    }

    /// Reads at least `needed` bytes from the next frame on. False if the segment has no more.
    fn fill(&mut self, needed: usize) -> Result<bool, Fault> {
        let Some(segment) = self.segments.find(self.at) else { return Ok(false) };
        let file = self.segments.file(segment)?;
        let length = needed.max((self.end - self.at).min(self.chunk as u64) as usize);
        self.segments.fill(segment, &file, self.at, length, &mut self.buffer)?;
        self.from = self.at;
        self.chunk = CHUNKS[1];
        Ok(self.buffer.len() >= needed.max(HEAD))
    }

    /// Goes to the next whole frame, and tells what it has passed over. That is nothing if a frame
    /// was being replaced while it was read.
    fn pass_damage(&mut self) -> Result<(), Fault> {
        let from = self.at;
        let next = self.segments.survivor(from)?.map(|next| next.at);
        self.go_to(next.unwrap_or_else(|| self.segments.next_segment(from)));
        if next == Some(from) { Ok(()) } else { Err(Fault::Damaged { from, to: next }) }
    }

    fn go_to(&mut self, at: Address) {
        (self.at, self.from) = (at, at);
        self.buffer.clear();
    }
}
