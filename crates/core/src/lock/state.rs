//! The state of a lock.

use alloc::{boxed::Box, collections::VecDeque, format, vec::Vec};
use core::mem;

use serde::{Deserialize, Serialize};

use super::{Queue, REMEMBERED_MAX, REMEMBERED_MIN, REMEMBERED_US, Record, SHARED_MAX};
use crate::{
    machine::{Misfit, require},
    time::Now,
};

/// How a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// By one holder alone.
    Exclusive,
    /// By any number of holders that share it.
    Shared,
    /// By several holders, each with some of a number of permits.
    #[serde(untagged)]
    Permits {
        /// The permits of this holder, at least one.
        permits: u32,
        /// All permits of the lock.
        of: u32,
    },
}

/// The permits that the holders of a lock have together.
#[derive(Default)]
pub(super) struct Used {
    /// The mode of one holder. All others are of the same kind.
    mode: Option<Mode>,
    permits: u64,
}

impl Mode {
    /// The permits of a holder, and all permits of the lock.
    fn permits(self) -> (u64, u64) {
        match self {
            Self::Exclusive => (1, 1),
            Self::Shared => (1, SHARED_MAX.into()),
            Self::Permits { permits, of } => (permits.into(), of.into()),
        }
    }

    /// Whether two holders count the same permits. Those that disagree on the number of all permits
    /// exclude each other.
    fn is_like(self, other: Self) -> bool {
        let is_same_kind = mem::discriminant(&self) == mem::discriminant(&other);
        is_same_kind && self.permits().1 == other.permits().1
    }
}

impl Used {
    /// Whether one more can hold the lock, in this mode.
    pub(super) fn fits(&self, mode: Mode) -> bool {
        let (permits, of) = mode.permits();
        self.mode.is_none_or(|other| mode.is_like(other)) && self.permits + permits <= of
    }

    pub(super) fn add(&mut self, mode: Mode) {
        self.mode = Some(mode);
        self.permits += mode.permits().0;
    }
}

impl FromIterator<Mode> for Used {
    fn from_iter<I: IntoIterator<Item = Mode>>(holders: I) -> Self {
        let mut used = Self::default();
        holders.into_iter().for_each(|mode| used.add(mode));
        used
    }
}

/// A request for a lock.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Wanted {
    /// The request's name: the same name is the same request.
    pub request: Box<str>,
    /// Who will hold the lock: a name for people, or the gid of a transaction.
    pub owner: Box<str>,
    /// How it will be held.
    pub mode: Mode,
    /// How long the lease lasts without a renewal. A transaction has none: it holds its locks until
    /// it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// How long nobody gets the lock after this lease was lost.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub delay_ms: u64,
}

impl Wanted {
    /// Whether this can be the same request, sent again.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.owner == other.owner && self.mode == other.mode
    }
}

/// A lock that was granted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Lease {
    /// The fencing token, which also identifies the lease.
    pub token: u64,
    /// What was asked for.
    #[serde(flatten)]
    pub wanted: Wanted,
    /// Whether it was lost. Then nobody gets the lock until the delay is over.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub lost: bool,
}

impl Lease {
    /// How long it lasts without a renewal, or how long the delay is.
    pub(super) fn lasts_ms(&self) -> Option<u64> {
        if self.lost { Some(self.wanted.delay_ms) } else { self.wanted.ttl_ms }
    }
}

/// How a lease ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// Its holder released it.
    Released,
    /// It was not renewed in time.
    Lost,
    /// An operator took it away.
    TakenAway,
    /// It ended so long ago that nobody remembers how.
    Forgotten,
}

/// A lease that has ended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ended {
    /// Its token.
    pub token: u64,
    /// What was asked for.
    #[serde(flatten)]
    pub wanted: Wanted,
    /// How it ended.
    pub end: End,
    /// When, as a [stamp](Now::stamp).
    pub at: u64,
    /// Who took it away, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<Box<str>>,
}

/// What the log holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Saved {
    /// The highest token that was ever granted.
    pub token: u64,
    /// The current leases, in the order of their tokens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<Lease>,
    /// Those that ended lately, the oldest first.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub ended: VecDeque<Ended>,
}

impl Saved {
    pub(super) fn lease(&self, token: u64) -> Option<&Lease> {
        Some(&self.leases[self.place(token)?])
    }

    fn place(&self, token: u64) -> Option<usize> {
        self.leases.binary_search_by_key(&token, |lease| lease.token).ok()
    }

    pub(super) fn check(&self, record: &Record) -> Result<(), Misfit> {
        match record {
            Record::Granted(lease) => require(lease.token > self.token, "its token is not new"),
            Record::Renewed { token, .. }
            | Record::Released { token, .. }
            | Record::Lost { token, .. }
            | Record::Freed { token, .. } => {
                require(self.place(*token).is_some(), "its lease does not exist")
            }
            Record::TakenAway { .. } | Record::Snapshot(_) => Ok(()),
        }
    }

    pub(super) fn apply(&mut self, record: &Record) {
        match record {
            Record::Granted(lease) => {
                self.token = lease.token;
                push_one(&mut self.leases, lease.clone());
            }
            Record::Renewed { token, ttl_ms, .. } => {
                if let Some(place) = self.place(*token) {
                    self.leases[place].wanted.ttl_ms = Some(*ttl_ms);
                }
            }
            Record::Released { token, at } => self.end(*token, End::Released, *at),
            Record::Lost { token, at } => match self.place(*token) {
                Some(place) if self.leases[place].wanted.delay_ms > 0 => {
                    self.leases[place].lost = true;
                }
                _ => self.end(*token, End::Lost, *at),
            },
            Record::Freed { token, at } => self.end(*token, End::Lost, *at),
            Record::TakenAway { at, reason, by } => {
                for Lease { token, wanted, lost } in mem::take(&mut self.leases) {
                    let (end, why) = match lost {
                        true => (End::Lost, None),
                        false => (End::TakenAway, Some(format!("{by}: {reason}").into())),
                    };
                    self.remember(Ended { token, wanted, end, at: *at, why });
                }
            }
            Record::Snapshot(saved) => *self = saved.clone(),
        }
    }

    fn end(&mut self, token: u64, end: End, at: u64) {
        if let Some(place) = self.place(token) {
            let wanted = self.leases.remove(place).wanted;
            self.remember(Ended { token, wanted, end, at, why: None });
        }
    }

    fn remember(&mut self, ended: Ended) {
        let is_old = |first: &Ended| first.at.saturating_add(REMEMBERED_US) < ended.at;
        while self.ended.len() >= REMEMBERED_MAX
            || self.ended.len() >= REMEMBERED_MIN && self.ended.front().is_some_and(is_old)
        {
            self.ended.pop_front();
        }
        if self.ended.len() < REMEMBERED_MIN {
            self.ended.reserve_exact(1);
        }
        self.ended.push_back(ended);
    }
}

/// What a crash loses.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Live {
    /// The latest time that the machine was told.
    pub now: Now,
    /// When each lease ends, or the delay after it.
    pub ends: Ends,
    /// The requests that wait.
    pub queue: Queue,
    /// When the timers fire that have not fired yet, the next one last. Nothing is over before.
    pub timers: Vec<u64>,
}

/// Times by token, as [`Now::ms`]. A sorted list, because most locks have one lease, for which a
/// `BTreeMap` takes 200 bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ends(Vec<(u64, u64)>);

impl Ends {
    /// When this lease ends; `None` if it has no end.
    pub fn get(&self, token: &u64) -> Option<u64> {
        Some(self.0[self.place(*token).ok()?].1)
    }

    pub(super) fn set(&mut self, token: u64, end: u64) {
        match self.place(token) {
            Ok(place) => self.0[place].1 = end,
            Err(place) if place == self.0.len() => push_one(&mut self.0, (token, end)),
            Err(place) => self.0.insert(place, (token, end)),
        }
    }

    pub(super) fn remove(&mut self, token: u64) {
        if let Ok(place) = self.place(token) {
            self.0.remove(place);
        }
    }

    fn place(&self, token: u64) -> Result<usize, usize> {
        self.0.binary_search_by_key(&token, |(token, _)| *token)
    }
}

/// Adds an item. Most lists of a lock have one at most, and a vector would take room for four.
pub(super) fn push_one<T>(list: &mut Vec<T>, item: T) {
    if list.is_empty() {
        list.reserve_exact(1);
    }
    list.push(item);
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}
