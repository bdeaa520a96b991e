//! Shares: how the nodes of a cluster divide transactions and idempotency keys among them.
//!
//! A name belongs to one of 256 *blocks*, by its hash. A *share* is the set of blocks that one node
//! holds in one epoch. Every node reads the same [`Map`] from the store, and takes its own next
//! [`Step`], so nobody has to lead the moves.

use alloc::vec::Vec;
use core::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::id::RunId;

/// How many blocks there are. This is stored, so it never changes.
pub const BLOCKS: usize = 256;
/// Most shares of a cluster. They are numbered from 1; 0 is a node that has everything.
pub const SHARES_MAX: u8 = 64;
/// How many run numbers each share has in an epoch. All of them stay below 2⁵³.
const RUNS_PER_SHARE: u64 = 36_u64.pow(9);

/// The CRC-32 of each byte. This crate depends on no library but serde.
const CRC_TABLE: [u32; 256] = {
    let (mut table, mut byte) = ([0; 256], 0_u32);
    while byte < 256 {
        let (mut crc, mut bit) = (byte, 0);
        while bit < 8 {
            crc = (crc >> 1) ^ ((crc & 1) * 0xEDB8_8320);
            bit += 1;
        }
        table[byte as usize] = crc;
        byte += 1;
    }
    table
};

/// The slot of a stream: the low 16 bits of the CRC-32 of its name.
pub fn slot(name: &str) -> u16 {
    let add = |crc: u32, byte: u8| CRC_TABLE[usize::from(crc.to_le_bytes()[0] ^ byte)] ^ (crc >> 8);
    let [.., high, low] = (!name.bytes().fold(u32::MAX, add)).to_be_bytes();
    u16::from_be_bytes([high, low])
}

/// The block of a stream: the high byte of its slot.
pub fn block(name: &str) -> u8 {
    slot(name).to_be_bytes()[0]
}

/// The lowest run number of a share.
pub fn first_run(share: u8) -> u64 {
    u64::from(share) * RUNS_PER_SHARE
}

/// How far above [`first_run`] a log begins to count. Services get keys that are made from run
/// numbers, so a new log of the same cluster must not count as the lost one did.
pub fn runs_skipped_by(log_id: u64) -> u64 {
    log_id % (RUNS_PER_SHARE / 2 / RunId::RESERVED) * RunId::RESERVED
}

/// The number of the share that began a run. Another share may hold its transaction by now.
pub fn share_of(run: RunId) -> u8 {
    u8::try_from(run.number / RUNS_PER_SHARE).unwrap_or(u8::MAX)
}

/// A set of blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Blocks([u64; 4]);

impl Blocks {
    /// No block.
    pub const NONE: Self = Self([0; 4]);
    /// Every block.
    pub const ALL: Self = Self([u64::MAX; 4]);

    /// Whether it has this block.
    pub fn contains(self, block: u8) -> bool {
        self.0[usize::from(block / 64)] >> (block % 64) & 1 == 1
    }

    /// Whether it has the block of this stream.
    pub fn holds(self, name: &str) -> bool {
        self == Self::ALL || self.contains(block(name))
    }

    /// How many blocks it has.
    pub fn len(self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Whether it has none.
    pub fn is_empty(self) -> bool {
        self == Self::NONE
    }

    /// Its blocks and the others.
    pub fn with(self, others: Self) -> Self {
        Self(core::array::from_fn(|at| self.0[at] | others.0[at]))
    }

    /// Its blocks that are not among the others.
    pub fn without(self, others: Self) -> Self {
        Self(core::array::from_fn(|at| self.0[at] & !others.0[at]))
    }

    /// Its blocks, in rising order.
    pub fn iter(self) -> impl DoubleEndedIterator<Item = u8> {
        (0..=u8::MAX).filter(move |block| self.contains(*block))
    }
}

impl FromIterator<u8> for Blocks {
    fn from_iter<I: IntoIterator<Item = u8>>(blocks: I) -> Self {
        blocks.into_iter().fold(Self::NONE, |mut all, block| {
            all.0[usize::from(block / 64)] |= 1 << (block % 64);
            all
        })
    }
}

/// A share whose epoch has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Share {
    /// From 1 to [`SHARES_MAX`]. A later share may get the same number.
    pub number: u8,
    /// No other share or owner ever has the same one.
    pub epoch: u32,
    /// What it holds.
    pub blocks: Blocks,
    /// Its node is stopping, so it gives all blocks away.
    pub is_leaving: bool,
}

/// Who holds which blocks, as the store had it at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Map {
    /// Rises with every change.
    pub version: u64,
    /// The newest epoch of any share or owner.
    pub last_epoch: u32,
    /// In the order of their numbers.
    pub shares: Vec<Share>,
}

/// What a share does next, so that all get the same number of blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing.
    Stay,
    /// It takes these free blocks.
    Take(Blocks),
    /// It frees these of its blocks.
    Give(Blocks),
}

impl Map {
    /// The share with this number.
    pub fn share(&self, number: u8) -> Option<&Share> {
        self.shares.iter().find(|share| share.number == number)
    }

    /// The share that holds a block; `None` if the block is free.
    pub fn holder(&self, block: u8) -> Option<&Share> {
        self.shares.iter().find(|share| share.blocks.contains(block))
    }

    /// The blocks that nobody holds.
    pub fn free(&self) -> Blocks {
        self.shares.iter().fold(Blocks::ALL, |free, share| free.without(share.blocks))
    }

    /// Whether the share that began this run can never write again. A run of such a share that has
    /// no record after this map was read will never have one.
    pub fn has_ended(&self, run: RunId) -> bool {
        run.epoch <= self.last_epoch && self.shares.iter().all(|share| share.epoch != run.epoch)
    }

    /// The next step of the share with this number. With the same map, no two take the same block.
    pub fn step(&self, number: u8) -> Step {
        let Some(own) = self.share(number) else { return Step::Stay };
        let mut staying: Vec<_> = self.shares.iter().filter(|share| !share.is_leaving).collect();
        if own.is_leaving {
            let is_done = own.blocks.is_empty() || staying.is_empty();
            return if is_done { Step::Stay } else { Step::Give(own.blocks) };
        }
        // The largest keep the blocks that do not divide evenly, so that none moves twice.
        staying.sort_by_key(|share| (Reverse(share.blocks.len()), share.number));
        let mut free = self.free();
        for (rank, share) in staying.iter().enumerate() {
            let due = BLOCKS / staying.len() + usize::from(rank < BLOCKS % staying.len());
            let has = share.blocks.len();
            let taken: Blocks = free.iter().take(due.saturating_sub(has)).collect();
            if share.number != number {
                free = free.without(taken);
            } else if has > due {
                return Step::Give(share.blocks.iter().rev().take(has - due).collect());
            } else if !taken.is_empty() {
                return Step::Take(taken);
            }
        }
        Step::Stay
    }
}
