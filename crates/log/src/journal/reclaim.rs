//! Gives the space of replaced frames back, by packing the segments that have much of it.
//!
//! To know how much a segment would give back, it is read once. After that, replacements are
//! counted. The file `slack` keeps the counts for the next start; it is only a cache, and a line of
//! it counts only if its segment has not changed since.

use std::{
    collections::BTreeMap, fs, io::Write as _, ops::Range, os::unix::fs::MetadataExt as _,
    sync::Arc,
};

use super::{
    Address, Fault, Scan, Segment, Segments,
    file::{Head, packed_size, trailing_zeros},
    frame::HEAD,
    segments::REWRITTEN,
};
use crate::{fault::fault, files::private, log::LogError};

const FILE: &str = "slack";
/// A segment is packed if that makes its file smaller by a quarter, and by at least so many bytes.
const SLACK_MIN: u64 = 64 << 10;

/// Packs the segments of a journal.
#[derive(Debug)]
pub struct Reclaimer {
    segments: Arc<Segments>,
    is_final: fn(&[u8]) -> bool,
    /// By the start of a segment. `None` before the first step.
    known: Option<BTreeMap<Address, Usage>>,
    is_saved: bool,
}

/// What is known of a segment's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Usage {
    /// About how many bytes packing would save.
    slack: u64,
    size: u64,
    modified_ns: u64,
}

impl Reclaimer {
    /// `is_final` tells payloads that are never replaced by others. Only their zeros are left out.
    pub fn new(segments: Arc<Segments>, is_final: fn(&[u8]) -> bool) -> Self {
        // A crash may have left one, with copies of frames that are replaced later.
        let files = fs::read_dir(&segments.dir).into_iter().flatten().flatten();
        for file in files.map(|file| file.path()) {
            if file.extension() == Some(REWRITTEN.as_ref()) {
                let _ = fs::remove_file(file);
            }
        }
        Self { segments, is_final, known: None, is_saved: true }
    }

    /// Reads or packs one of the segments that end at or before `end`, which must not get frames
    /// any more. Returns false if there is nothing to do for now.
    ///
    /// # Errors
    /// The segment stays as it was.
    pub fn step(&mut self, end: Address) -> Result<bool, LogError> {
        let mut known = self.known.take().unwrap_or_else(|| self.load());
        let stepped = self.next(&mut known, end);
        if !self.is_saved && !matches!(stepped, Ok(true)) {
            self.is_saved = self.save(&known).is_ok();
        }
        self.known = Some(known);
        stepped
    }

    fn next(
        &mut self,
        known: &mut BTreeMap<Address, Usage>,
        end: Address,
    ) -> Result<bool, LogError> {
        let replaced = std::mem::take(&mut *self.segments.replaced.lock());
        for (start, zeros) in replaced {
            if let Some((usage, segment)) = known.remove(&start).zip(self.segments.find(start)) {
                known.insert(start, self.usage(segment, usage.slack + zeros)?);
                self.is_saved = false;
            }
        }
        let full = self.segments.list().into_iter().filter(|segment| segment.end() <= end);
        let mut new = full.clone().filter(|segment| !known.contains_key(&segment.start));
        let slack = |segment: &Segment| known.get(&segment.start).map_or(0, Usage::worth_packing);
        let most = || full.filter(|segment| slack(segment) > 0).max_by_key(slack);
        let Some(segment) = new.next().or_else(most) else { return Ok(false) };

        let holes = self.holes(segment)?;
        let mut usage = self.usage(segment, 0)?;
        usage.slack = usage.size.saturating_sub(packed_size(segment.length, &holes));
        known.insert(segment.start, usage);
        self.is_saved = false;
        if usage.worth_packing() == 0 {
            return Ok(true);
        }
        let head = Head::new(self.segments.id, segment);
        let is_packed = self.segments.rewrite(segment, |old, new| old.pack(head, &holes, new))?;
        if is_packed {
            known.insert(segment.start, self.usage(segment, 0)?);
        }
        Ok(is_packed)
    }

    /// The parts of a segment that stay zeros for ever.
    fn holes(&self, segment: Segment) -> Result<Vec<Range<u64>>, LogError> {
        let mut scan = Scan::new(Arc::clone(&self.segments), segment.first(), segment.end());
        let (mut holes, mut seal) = (Vec::new(), Some(segment.first() - segment.start));
        loop {
            match scan.next_frame() {
                Ok(Some(frame)) => {
                    let end = frame.next - segment.start;
                    if (self.is_final)(frame.payload) {
                        holes.push(end - trailing_zeros(frame.payload) as u64..end);
                    }
                    seal = Some(end);
                }
                Ok(None) => break,
                Err(Fault::Damaged { .. }) => seal = None,
                Err(Fault::Log(error)) => return Err(error),
            }
        }
        holes.extend(seal.map(|seal| seal + HEAD as u64..segment.length));
        holes.retain(|hole| !hole.is_empty());
        Ok(holes)
    }

    fn usage(&self, segment: Segment, slack: u64) -> Result<Usage, LogError> {
        let path = self.segments.path(segment);
        let file = fs::metadata(&path).map_err(fault("read", &path))?;
        let modified_ns = file.mtime().wrapping_mul(1_000_000_000).wrapping_add(file.mtime_nsec());
        Ok(Usage { slack, size: file.len(), modified_ns: modified_ns.cast_unsigned() })
    }

    fn load(&self) -> BTreeMap<Address, Usage> {
        let text = fs::read_to_string(self.segments.dir.join(FILE)).unwrap_or_default();
        let valid = |line: &str| {
            let numbers: Vec<u64> = line.split(' ').map_while(|word| word.parse().ok()).collect();
            let [start, slack, size, modified_ns] = numbers[..] else { return None };
            let usage = self.usage(self.segments.find(start)?, slack).ok()?;
            (usage == Usage { slack, size, modified_ns }).then_some((start, usage))
        };
        text.lines().filter_map(valid).collect()
    }

    fn save(&self, known: &BTreeMap<Address, Usage>) -> std::io::Result<()> {
        let mut text = Vec::new();
        for (start, Usage { slack, size, modified_ns }) in known {
            writeln!(text, "{start} {slack} {size} {modified_ns}")?;
        }
        let path = self.segments.dir.join(FILE);
        private().write(true).create(true).truncate(true).open(path)?.write_all(&text)
    }
}

impl Usage {
    /// The slack if it is enough for packing, and otherwise 0.
    fn worth_packing(&self) -> u64 {
        if self.slack >= SLACK_MIN.max(self.size / 4) { self.slack } else { 0 }
    }
}
