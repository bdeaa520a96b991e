//! Replaces frames in their places, which is how their content is deleted from the disk.
//!
//! A loss of power can leave half of such a write, and so damage a frame that was acknowledged long
//! ago. So the new frames are first synced in a file of their own, each after its address, and an
//! opening writes them again.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Write as _},
};

use super::{
    Address, Frame, Segments,
    frame::{self, Parsed},
};
use crate::{fault::fault, files::private, log::LogError};

const FILE: &str = "replacements";
/// About the most bytes that are replaced at once.
const BYTES_MAX: usize = 4 << 20;

/// Frames that are to be replaced.
#[derive(Debug)]
pub struct Replacements<'a> {
    segments: &'a Segments,
    bytes: Vec<u8>,
}

impl<'a> Replacements<'a> {
    /// None yet.
    pub fn new(segments: &'a Segments) -> Self {
        Self { segments, bytes: Vec::new() }
    }

    /// Gives a frame another payload, at the latest with [`Replacements::write`].
    ///
    /// # Errors
    /// As for [`Replacements::write`].
    ///
    /// # Panics
    /// If the length differs.
    pub fn add(&mut self, frame: Frame<'_>, payload: &[u8]) -> Result<(), LogError> {
        assert_eq!(frame.payload.len(), payload.len(), "frames keep their length");
        let Frame { at, synced, flags, .. } = frame;
        self.bytes.extend(at.to_le_bytes());
        frame::write(self.segments.id, at, synced, flags, payload, &mut self.bytes);
        if self.bytes.len() < BYTES_MAX { Ok(()) } else { self.write() }
    }

    /// Replaces the frames durably.
    ///
    /// # Errors
    /// Some of them may be as they were.
    pub fn write(&mut self) -> Result<(), LogError> {
        let (segments, bytes) = (self.segments, std::mem::take(&mut self.bytes));
        if bytes.is_empty() {
            return Ok(());
        }
        let _alone = segments.replacements.lock();
        // Those of a call that has failed.
        Self::finish(segments)?;
        let path = segments.dir.join(FILE);
        let announce = || {
            let mut file = private().write(true).create_new(true).open(&path)?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            File::open(&segments.dir)?.sync_all()
        };
        announce().map_err(fault("write", &path))?;
        Self::finish(segments)
    }

    /// Carries out the replacements that were begun. An opening calls it before it reads.
    ///
    /// # Errors
    /// They are still to be done.
    pub fn finish(segments: &Segments) -> Result<(), LogError> {
        let path = segments.dir.join(FILE);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            read => read.map_err(fault("read", &path))?,
        };
        let (mut rest, mut changed) = (&*bytes, BTreeMap::new());
        // If the file itself is not whole, nothing was replaced yet.
        while let Some((at, after)) = rest.split_first_chunk()
            && let at = Address::from_le_bytes(*at)
            && let Parsed::Frame(frame) = frame::parse(segments.id, at, after)
        {
            let (frame, after) = after.split_at((frame.next - at) as usize);
            changed.extend(segments.overwrite(at, frame)?.map(|segment| (segment.start, segment)));
            rest = after;
        }
        changed.into_values().try_for_each(|segment| segments.sync(segment))?;
        fs::remove_file(&path).map_err(fault("remove", &path))
    }
}
