//! Histories of a real node over real servers, and the checker itself.
#![allow(clippy::unwrap_used)]

mod checker;
mod random;
mod request;
mod servers;
mod table;
mod world;

use handfast_testkit::{PATIENCE, until, within};

/// Whether a request is the commit of a prepared branch at PostgreSQL, MariaDB or a shard.
fn is_commit(request: &str) -> bool {
    ["COMMIT PREPARED", "XA COMMIT", "/commit"].iter().any(|commit| request.contains(commit))
}

/// A seeded generator (SplitMix64).
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % bound as u64) as usize
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())]
    }
}
