//! A Bloom filter: tells for most terms that are not in a set that they are not.

use xxhash_rust::xxh3::xxh3_64;

/// Bytes that one term's bits are in: a cache line.
pub const LINE: usize = 64;
/// With these, one term in a hundred that is not there passes.
const BITS_PER_TERM: usize = 10;
const BITS_SET: u32 = 6;

/// A set with more terms has no filter: it would take too much memory.
const TERMS_MAX: u64 = 32 << 20;

/// The filter, as the event store has it on disk. If it is empty, it lets every term pass.
#[derive(Debug, Default)]
pub struct Filter(pub Vec<u8>);

impl Filter {
    /// An empty filter for up to so many terms.
    pub fn new(terms_max: u64) -> Self {
        if terms_max > TERMS_MAX {
            return Self(Vec::new());
        }
        let bytes = terms_max as usize * BITS_PER_TERM / 8;
        Self(vec![0; (bytes / LINE + 1) * LINE])
    }

    /// Adds a term.
    pub fn add(&mut self, term: &[u8]) {
        self.add_hash(hash(term));
    }

    /// Adds a term by its [`hash`].
    pub fn add_hash(&mut self, hash: u64) {
        if self.0.is_empty() {
            return;
        }
        let (line, bits) = place(self.0.len(), hash);
        for (byte, bit) in bits {
            self.0[line + byte] |= bit;
        }
    }

    /// False only if the term was not added.
    pub fn may_have(&self, term: &[u8]) -> bool {
        let (line, mut bits) = place(self.0.len(), hash(term));
        self.0.is_empty() || bits.all(|(byte, bit)| self.0[line + byte] & bit != 0)
    }
}

/// All that a filter uses of a term.
pub fn hash(term: &[u8]) -> u64 {
    xxh3_64(term)
}

/// Which of so many lines has the bits of a term. That line alone is a filter that gives the same
/// answer for it.
pub fn line_of(lines: usize, hash: u64) -> usize {
    (((hash >> 32) * lines as u64) >> 32) as usize
}

/// Where a term's line begins, and its bits there, each as a byte's index and its mask.
fn place(length: usize, hash: u64) -> (usize, impl Iterator<Item = (usize, u8)>) {
    // The lower half, which does not choose the line, spread over all bits.
    let spread = (hash & 0xffff_ffff).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bits = (0..BITS_SET).map(move |index| {
        let bit = (spread >> (index * 9 + 10)) as usize % (LINE * 8);
        (bit / 8, 1 << (bit % 8))
    });
    (line_of(length / LINE, hash) * LINE, bits)
}
