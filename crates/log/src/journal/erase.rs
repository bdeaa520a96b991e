//! Erases all frames of a journal whose content is durable elsewhere.

use std::thread::JoinHandle;

use super::Journal;
use crate::{fault::fault, log::LogError};

impl Journal {
    /// Overwrites every frame with zeros, and removes the files that wait to be used again. The
    /// journal goes on at the same address, and can be read only from there.
    ///
    /// # Errors
    /// Some frames may be left. If a write or a sync has failed, the journal is broken.
    pub(crate) fn erase_all(&mut self) -> Result<(), LogError> {
        self.sync(0)?;
        // The next segment may be an old file, with old frames.
        if let Some(made) = self.ahead.take().map(JoinHandle::join) {
            let made =
                made.map_err(|panic| LogError::panicked("the maker of segments", &*panic))?;
            made.map(|()| self.segments.add(self.next_segment()))?;
        }
        self.segments.release(self.segment.start)?;
        self.segments.remove_spares()?;
        for segment in self.segments.list() {
            let zeroed = self.segments.plain_file(segment)?.fill_with_zeros(segment.length);
            self.is_broken = zeroed.is_err();
            zeroed.map_err(fault("erase", &self.segments.path(segment)))?;
        }
        Ok(())
    }
}
