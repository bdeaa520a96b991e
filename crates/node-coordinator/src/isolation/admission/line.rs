//! One waiting line of the admission queue: the transactions that wait for one row, or for the same
//! connections.
//!
//! The line measures how fast it moves. The scheduler uses that estimate to refuse a transaction
//! early if its turn would come after its deadline, instead of letting its caller wait in vain.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// The number of a transaction in the order of arrival.
pub(super) type TicketNumber = u64;

/// The pace is not trusted before it was measured for this many seconds and turns.
const TRUSTED: (f64, f64) = (0.5, 4.0);
/// When the mean covers this many seconds and turns, their weight is halved.
const WINDOW: (f64, f64) = (8.0, 16.0);
/// The number of turns over which the recent pace is smoothed.
const RECENT_TURNS: f64 = 16.0;

/// A line exists as long as a transaction waits in it.
#[derive(Default)]
pub(super) struct Line {
    pub(super) waiting: BTreeSet<TicketNumber>,
    last_turn: Option<Instant>,
    /// The times between two turns, in seconds: their moving average, sum and maximum.
    recent: f64,
    sum: f64,
    longest: f64,
    turns: f64,
}

impl Line {
    /// Notes that a transaction of this line got what it waited for.
    pub(super) fn served(&mut self, now: Instant) {
        let Some(last) = self.last_turn.replace(now) else { return };
        let took = now.duration_since(last).as_secs_f64();
        self.turns += 1.0;
        self.recent += (took - self.recent) / self.turns.min(RECENT_TURNS);
        self.sum += took;
        self.longest = self.longest.max(took);
        if self.sum > WINDOW.0 && self.turns > WINDOW.1 {
            (self.sum, self.turns) = ((self.sum - self.longest) / 2.0, (self.turns - 1.0) / 2.0);
            self.longest = 0.0;
        }
    }

    /// How long the last transaction will wait; zero if that is not known.
    ///
    /// The estimate is low on purpose: a wait in vain costs only its own caller time, but a wrong
    /// refusal fails a transaction. So one stall does not count, and the faster of the recent and
    /// the mean pace does.
    pub(super) fn expected_wait(&self) -> Duration {
        let sum = self.sum - self.longest;
        if sum < TRUSTED.0 || self.turns < TRUSTED.1 {
            return Duration::ZERO;
        }
        let ahead = self.waiting.len().saturating_sub(1) as f64;
        Duration::from_secs_f64(ahead * self.recent.min(sum / (self.turns - 1.0)))
    }

    /// How many wait before this transaction.
    pub(super) fn ahead_of(&self, number: TicketNumber) -> usize {
        match self.waiting.last() == Some(&number) {
            true => self.waiting.len() - 1,
            false => self.waiting.range(..number).count(),
        }
    }
}
