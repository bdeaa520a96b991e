//! Remembers what was parsed of long JSON texts.
//!
//! Each item of a list fills in its templates from the same input, which contains that list. To
//! parse it every time would take quadratic time. To compare it is a thousand times as fast.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;

/// A shorter text is parsed every time.
pub const LONG_BYTES: usize = 4 * 1024;
/// The most texts that are kept, and their bytes together.
const TEXTS_MAX: usize = 64;
const BYTES_MAX: usize = 4 << 20;

/// The texts that were used last, each with what was made of it.
pub struct LongTexts<T>(Mutex<VecDeque<(Arc<str>, T)>>);

impl<T> Default for LongTexts<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> LongTexts<T> {
    /// What `parse` gives for this text.
    pub fn get(&self, text: &str, parse: impl FnOnce(&str) -> T) -> T {
        if text.len() < LONG_BYTES {
            return parse(text);
        }
        let mut kept = self.0.lock();
        if let Some(found) =
            kept.iter().position(|(it, _)| **it == *text).and_then(|at| kept.remove(at))
        {
            kept.push_front(found.clone());
            return found.1;
        }
        drop(kept);
        let parsed = parse(text);
        let (mut kept, mut bytes) = (self.0.lock(), 0);
        kept.push_front((text.into(), parsed.clone()));
        kept.truncate(TEXTS_MAX);
        kept.retain(|(text, _)| {
            bytes += text.len();
            bytes <= BYTES_MAX
        });
        parsed
    }
}
