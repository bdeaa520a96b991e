//! The watermark: the last synced position of the log, kept in a file beside it.
//!
//! A journal whose end was damaged looks like one whose last write never finished. The watermark
//! tells them apart: an opening that finds fewer records is refused.
//!
//! It is written *after* each sync of the log, so it is never ahead of what is durable. It is not
//! itself synced each time. If only the process is killed, the system keeps the written bytes, and
//! in that case damage could be mistaken for an unfinished write. After a loss of power the
//! watermark may be up to [`SYNC_EVERY_MS`] of work behind, and then it detects that much less.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use crate::{
    files::private,
    log::{LogError, Position},
    sqlite::{ACCEPTED_LOSS, ACCEPTED_LOSS_EPOCHS},
};

/// The file's name within the data directory.
pub const FILE: &str = "watermark";
/// Least time between two syncs of the file, in milliseconds. The first write after it syncs.
pub const SYNC_EVERY_MS: u64 = 1_000;

/// The last synced position and start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    /// The log's last position.
    pub position: Position,
    /// The number of starts of the node.
    pub epoch: u32,
}

impl Mark {
    /// Where a log goes on that may have lost the end of its journal.
    pub(crate) fn after_lost_end(self) -> Self {
        Self {
            position: self.position.saturating_add(ACCEPTED_LOSS),
            epoch: self.epoch.saturating_add(1 + ACCEPTED_LOSS_EPOCHS),
        }
    }

    /// Where a log goes on that may have lost any part. The current time is above all used numbers:
    /// since 1970, a node has had fewer starts than there were seconds, and fewer records than
    /// microseconds. That also holds if it began at such a number after an earlier loss.
    pub(crate) fn after_any_loss(self) -> Self {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let least = self.after_lost_end();
        Self {
            position: least.position.max(u64::try_from(now.as_micros()).unwrap_or(0)),
            epoch: least.epoch.max(u32::try_from(now.as_secs()).unwrap_or(0)),
        }
    }

    /// One line of fixed length. It is within one sector, so it is replaced as a whole.
    pub fn to_line(self) -> String {
        // By hand, because this runs with every sync, and `format!` pads digit by digit.
        let mut line = *b"position 00000000000000000000 epoch 0000000000 check 0000000000000000\n";
        write_digits::<10>(&mut line[9..29], self.position);
        write_digits::<10>(&mut line[36..46], self.epoch.into());
        let check = checksum(&line[..46]);
        write_digits::<16>(&mut line[53..69], check);
        String::from_utf8(line.into()).expect("it is ASCII")
    }

    /// Reads a line of [`Mark::to_line`]; `None` if it is damaged.
    pub fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_ascii_whitespace();
        let mark =
            Self { position: words.nth(1)?.parse().ok()?, epoch: words.nth(1)?.parse().ok()? };
        (mark.to_line() == line).then_some(mark)
    }
}

/// Writes a number at the end of a field of zeros that is wide enough.
fn write_digits<const BASE: u64>(field: &mut [u8], mut number: u64) {
    for digit in field.iter_mut().rev() {
        if number == 0 {
            return;
        }
        *digit = b"0123456789abcdef"[(number % BASE) as usize];
        number /= BASE;
    }
}

/// A file in another directory whose first line repeats a watermark. An old copy of a log has an
/// old watermark, too, so only a witness can tell that it is old.
#[derive(Debug)]
pub struct Witness {
    /// The file, open for writing.
    pub file: File,
    /// Its path, for messages.
    pub path: PathBuf,
    /// Whether each write is synced. Otherwise it may be behind after a loss of power.
    pub is_exact: bool,
}

impl Witness {
    fn write(&self, line: &str) -> Result<(), LogError> {
        let written = self.file.write_all_at(line.as_bytes(), 0);
        let synced =
            written.and_then(|()| if self.is_exact { self.file.sync_data() } else { Ok(()) });
        synced.map_err(|error| LogError::from_io(error, "write", self.path.clone()))
    }
}

/// The file.
#[derive(Debug)]
pub struct Watermark {
    file: File,
    path: PathBuf,
    synced_at_ms: u64,
    witnesses: Vec<Witness>,
}

impl Watermark {
    /// Reads the mark; `None` if there is no file.
    ///
    /// # Errors
    /// The file cannot be read, or its checksum is wrong.
    pub fn read(dir: &Path) -> Result<Option<Mark>, LogError> {
        let path = dir.join(FILE);
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(LogError::from_io(error, "read", path)),
        };
        let mark = std::str::from_utf8(&bytes).ok().and_then(Mark::parse);
        mark.map(Some).ok_or_else(|| LogError::Damaged {
            file: path,
            what: "its checksum does not match, so nobody can tell whether the log is whole \
                   (removing it accepts whatever the log still holds)"
                .into(),
        })
    }

    /// Opens or creates the file, and writes this mark durably.
    ///
    /// # Errors
    /// It could not be written.
    pub fn start(dir: &Path, mark: Mark) -> Result<Self, LogError> {
        let path = dir.join(FILE);
        let write = || {
            let file = private().write(true).create(true).truncate(false).open(&path)?;
            file.write_all_at(mark.to_line().as_bytes(), 0)?;
            file.sync_all()?;
            File::open(dir)?.sync_all()?;
            Ok(file)
        };
        let file = write().map_err(|error| LogError::from_io(error, "write", path.clone()))?;
        Ok(Self { file, path, synced_at_ms: 0, witnesses: Vec::new() })
    }

    /// Writes every later mark to this witness, too.
    pub(crate) fn add_witness(&mut self, witness: Witness) {
        self.witnesses.push(witness);
    }

    /// Raises the mark. The log must have been synced up to it.
    ///
    /// # Errors
    /// It could not be written. The log still holds all its records.
    pub fn raise(&mut self, mark: Mark, now_ms: u64) -> Result<(), LogError> {
        let line = mark.to_line();
        let written = self.file.write_all_at(line.as_bytes(), 0);
        written.map_err(|error| LogError::from_io(error, "write", self.path.clone()))?;
        self.witnesses.iter().try_for_each(|witness| witness.write(&line))?;
        if now_ms.abs_diff(self.synced_at_ms) >= SYNC_EVERY_MS {
            self.synced_at_ms = now_ms;
            self.sync()?;
        }
        Ok(())
    }

    /// Makes the mark durable.
    ///
    /// # Errors
    /// It may be behind after a loss of power.
    pub fn sync(&self) -> Result<(), LogError> {
        let synced = self.file.sync_data();
        synced.map_err(|error| LogError::from_io(error, "sync", self.path.clone()))
    }
}

/// FNV-1a, 64 bits: detects bit rot and torn writes, not manipulation.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_as_in_the_released_format() {
        for (position, epoch) in [(0, 0), (1, 10), (1_234_567_890_123, 7), (u64::MAX, u32::MAX)] {
            let text = format!("position {position:020} epoch {epoch:010}");
            let line = format!("{text} check {:016x}\n", checksum(text.as_bytes()));
            assert_eq!(Mark { position, epoch }.to_line(), line);
        }
    }
}
