//! Leased names: an application begins session branches under them without asking the node.
//!
//! A lease is a range of run ids, which no other run can have. In base 36, as a branch id shows it,
//! the number of such a run has twelve digits:
//!
//! ```text
//! 1000007 4711 b
//! │       │    └ the resource that joined first, by its place in the lease; 0 if none has
//! │       └ the name within the lease, in decimal digits
//! └ the lease
//! ```
//!
//! Decimal digits sort alike in every collation, so a database finds the marks of a range of names
//! by its index. And a prepared branch says which database may have decided about it.

use alloc::{format, string::String};
use core::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::id::{BranchId, Cluster, RunId};

/// The numbers of the names of one lease. The one after the last must have four digits too.
pub const NUMBERS: RangeInclusive<u16> = 1_000..=9_998;
/// Most resources of a lease: each has a letter.
pub const RESOURCES_MAX: usize = 26;
/// Most sessions that begin under one name: the index of each is one decimal digit.
pub const SESSIONS_MAX: usize = 10;

const FIRST_LEASE: u64 = 36_u64.pow(6);
const RUNS_PER_LEASE: u64 = 36_u64.pow(5);
/// The value of the digit `a`.
const FIRST_LETTER: u64 = 10;

/// Identifies a lease. It is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LeaseId {
    /// The start of the node that gave it out.
    pub epoch: u32,
    /// Counts the leases of that start.
    pub count: u32,
}

/// What the id of a leased run says.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeasedName {
    /// Its lease.
    pub lease: LeaseId,
    /// One of [`NUMBERS`].
    pub number: u16,
    /// The place in the lease of the resource that joined first.
    pub first: Option<u8>,
}

impl LeaseId {
    /// The beginning of all its branch ids, up to the number of the name.
    pub fn prefix(self, cluster: &Cluster) -> String {
        let run = LeasedName { lease: self, number: *NUMBERS.start(), first: None }.run();
        let mut id = format!("{}", BranchId { cluster: cluster.clone(), run, index: 0 });
        id.truncate(id.len() - "10000_0".len());
        id
    }
}

impl LeasedName {
    /// `None` if the run is not leased.
    pub fn of(run: RunId) -> Option<Self> {
        let count = (run.number / RUNS_PER_LEASE).checked_sub(FIRST_LEASE)?;
        let lease = LeaseId { epoch: run.epoch, count: count.try_into().ok()? };
        let digit = |place: u32| run.number / 36_u64.pow(place) % 36;
        let mut number = 0;
        for place in (1..=4).rev() {
            number = number * 10 + u16::try_from(digit(place)).ok().filter(|it| *it < 10)?;
        }
        let first = match digit(0) {
            0 => None,
            letter => Some(u8::try_from(letter.checked_sub(FIRST_LETTER)?).ok()?),
        };
        NUMBERS.contains(&number).then_some(Self { lease, number, first })
    }

    /// The id of its run.
    pub fn run(self) -> RunId {
        let digits = [1_000, 100, 10, 1].map(|unit| u64::from(self.number / unit % 10));
        let first = self.first.map_or(0, |place| FIRST_LETTER + u64::from(place));
        let lease = FIRST_LEASE + u64::from(self.lease.count);
        let number = digits.into_iter().chain([first]).fold(lease, |all, digit| all * 36 + digit);
        RunId { epoch: self.lease.epoch, number }
    }
}

impl RunId {
    /// Whether an application took it from a lease.
    pub fn is_leased(self) -> bool {
        LeasedName::of(self).is_some()
    }
}

/// The letter of the resource with this place in its lease.
pub fn letter(place: u8) -> char {
    char::from(b'a'.saturating_add(place))
}

/// The place of the resource with this letter.
pub fn place(letter: &str) -> Option<u8> {
    match letter.as_bytes() {
        [letter @ b'a'..=b'z'] => Some(letter - b'a'),
        _ => None,
    }
}
