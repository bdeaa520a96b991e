//! Lists of what is rare or old, and the limits of reads that look at a whole log.

use std::{ops::ControlFlow, time::Duration};

use parking_lot::{Mutex, MutexGuard};

/// Most streams that one scan looks at.
pub const SCAN_MAX: u64 = 2_000_000;

/// How long a scan waits for the one before it.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Takes the name and the mark of a stream, and says whether it wants more.
pub type VisitMark<'v> = &'v mut dyn FnMut(&str, &str) -> ControlFlow<()>;

/// Lets one scan run at a time, so that viewers cannot take the processors from the writers.
#[derive(Debug, Default)]
pub struct OneAtATime(Mutex<()>);

impl OneAtATime {
    /// The permit for a scan; `None` if others keep it for too long. Blocks.
    pub fn enter(&self) -> Option<MutexGuard<'_, ()>> {
        self.0.try_lock_for(WAIT_MAX)
    }
}
