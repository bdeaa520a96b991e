//! The timers of a partition, by the time that each of them follows.

use std::{
    collections::BTreeMap,
    num::NonZeroU64,
    sync::Arc,
    time::{Duration, Instant},
};

use crate::{
    clock::{Clock, steady_us},
    driver::now_ms,
};

/// Most pauses, and most timers at a time of day, that fire in one turn. So half of a turn is left
/// for answers and requests, however many are due.
pub const TIMERS_PER_TURN: usize = 256;
/// With more machines than this in memory, the work that timers have begun is piling up. Timers at
/// a time of day then fire only once in [`CROWDED_EVERY`]. They never stop, because what piles up
/// may wait for one slow service.
pub const CROWD: usize = 4_096;
/// See [`CROWD`].
pub const CROWDED_EVERY: Duration = Duration::from_millis(250);

/// The time that a timer follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Time that really passes.
    Timeout,
    /// Time that passes, or is skipped.
    Pause,
    /// The time of day.
    At,
    /// The time of day, as far as [`Timers::read_to_ms`] has reached it.
    AfterReads,
}

const KINDS: [Kind; 4] = [Kind::Timeout, Kind::Pause, Kind::At, Kind::AfterReads];

/// A timer that was armed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Armed {
    /// In the time of its kind.
    due_us: u64,
    /// Orders timers with the same time. The two lowest bits are the kind: there may be millions.
    number: NonZeroU64,
}

impl Armed {
    /// The time until it fires, unless time was skipped; zero if it has fired.
    pub fn left(self) -> Duration {
        self.left_at(self.kind().time_us(Instant::now(), 0, now_ms))
    }

    /// The time until it fires on this clock; zero if it is due.
    pub fn left_on(self, clock: &Clock) -> Duration {
        self.left_at(self.kind().now_us(Instant::now(), clock))
    }

    /// Its time of day in ms since 1970, if it was armed for one.
    pub fn at_ms(self) -> Option<u64> {
        self.kind().is_time_of_day().then_some(self.due_us / 1_000)
    }

    fn left_at(self, now_us: u64) -> Duration {
        Duration::from_micros(self.due_us.saturating_sub(now_us))
    }

    fn kind(self) -> Kind {
        KINDS[(self.number.get() & 3) as usize]
    }
}

impl Kind {
    fn is_time_of_day(self) -> bool {
        matches!(self, Self::At | Self::AfterReads)
    }

    fn now_us(self, now: Instant, clock: &Clock) -> u64 {
        self.time_us(now, clock.skipped_ms(), || clock.now_ms())
    }

    fn time_us(self, now: Instant, skipped_ms: u64, now_ms: impl FnOnce() -> u64) -> u64 {
        match self {
            Self::Timeout => steady_us(now),
            Self::Pause => steady_us(now).saturating_add(skipped_ms.saturating_mul(1_000)),
            Self::At | Self::AfterReads => now_ms().saturating_mul(1_000),
        }
    }

    /// When a timer is due that is armed now. `ms` is the time of day, or else the time from now.
    pub fn due_us(self, ms: u64, clock: &Clock) -> u64 {
        let from_us = match self {
            Self::At | Self::AfterReads => 0,
            // Rounded up, so that it is never early.
            Self::Timeout | Self::Pause => self.now_us(Instant::now(), clock).saturating_add(1),
        };
        from_us.saturating_add(ms.saturating_mul(1_000))
    }
}

/// Timers that become a `T`, each for a stream.
pub(crate) struct Timers<T> {
    by_kind: [BTreeMap<Armed, (Arc<str>, T)>; 4],
    armed: u64,
    /// When the timers of each kind fired last.
    fired: [Option<Instant>; 4],
    /// Until then, only timeouts fire. See [`Driver::hold_timers`](crate::Driver::hold_timers).
    pub held_until: Option<Instant>,
    /// See [`Driver::arm_after_reads`](crate::Driver::arm_after_reads).
    pub read_to_ms: u64,
}

/// What decides whether a timer fires.
#[derive(Clone, Copy)]
pub(crate) struct Moment<'a> {
    pub now: Instant,
    pub clock: &'a Clock,
    /// See [`CROWD`].
    pub is_crowded: bool,
}

impl<T> Timers<T> {
    /// A handle that no timer has yet.
    pub fn handle(&mut self, kind: Kind, due_us: u64) -> Armed {
        self.armed += 1;
        Armed {
            due_us,
            number: NonZeroU64::new(self.armed << 2 | kind as u64).expect("counted from 1"),
        }
    }

    /// Returns whether it is the first of its kind now.
    pub fn insert(&mut self, armed: Armed, stream: Arc<str>, timer: T) -> bool {
        let timers = &mut self.by_kind[armed.kind() as usize];
        let is_first = timers.first_key_value().is_none_or(|(first, _)| armed < *first);
        timers.insert(armed, (stream, timer));
        is_first
    }

    pub fn remove(&mut self, armed: Armed) {
        self.by_kind[armed.kind() as usize].remove(&armed);
    }

    pub fn retain(&mut self, stays: impl Fn(&str) -> bool) {
        for timers in &mut self.by_kind {
            timers.retain(|_, (stream, _)| stays(stream));
        }
    }

    /// Whether the time of a pause, or a time of day, has come, even if its timer is held back for
    /// another cause than reads.
    pub fn has_due(&self, clock: &Clock) -> bool {
        let is_due = |first: &Armed| first.left_on(clock).is_zero();
        KINDS[1..].iter().any(|kind| self.first(*kind).is_some_and(is_due))
    }

    /// Whether the time of a timer has come that waits for reads.
    pub fn waits_for_reads(&self, clock: &Clock) -> bool {
        let first = self.by_kind[Kind::AfterReads as usize].first_key_value();
        self.first(Kind::AfterReads).is_none()
            && first.is_some_and(|(first, _)| first.left_on(clock).is_zero())
    }

    /// The earliest timer of a kind, unless it waits for reads.
    fn first(&self, kind: Kind) -> Option<&Armed> {
        let (first, _) = self.by_kind[kind as usize].first_key_value()?;
        (kind != Kind::AfterReads || first.due_us / 1_000 <= self.read_to_ms).then_some(first)
    }

    /// The time until the next timer fires, if no clock jumps.
    pub fn next(&self, moment: Moment) -> Option<Duration> {
        KINDS.iter().filter_map(|kind| self.wait(*kind, moment)).min()
    }

    fn wait(&self, kind: Kind, Moment { now, clock, is_crowded }: Moment) -> Option<Duration> {
        let first = self.first(kind)?;
        let fired = self.fired[kind as usize].filter(|_| is_crowded && kind.is_time_of_day());
        let held_until = self.held_until.filter(|_| kind != Kind::Timeout);
        let not_before = held_until.max(fired.map(|fired| fired + CROWDED_EVERY));
        let held = not_before.map(|at| at.saturating_duration_since(now));
        Some(first.left_at(kind.now_us(now, clock)).max(held.unwrap_or_default()))
    }

    /// Takes the timers of a kind that fire now, the earliest first. Timeouts all fire at once:
    /// no request may overtake the end of a lease.
    pub fn fire(&mut self, kind: Kind, moment: Moment, mut fired: impl FnMut(Arc<str>, T)) {
        if self.wait(kind, moment) != Some(Duration::ZERO) {
            return;
        }
        self.fired[kind as usize] = Some(moment.now);
        let mut now_us = kind.now_us(moment.now, moment.clock);
        if kind == Kind::AfterReads {
            now_us = now_us.min(self.read_to_ms.saturating_mul(1_000));
        }
        let most = if kind == Kind::Timeout { usize::MAX } else { TIMERS_PER_TURN };
        for _ in 0..most {
            let first = self.by_kind[kind as usize].first_entry();
            let Some(first) = first.filter(|first| first.key().due_us <= now_us) else { return };
            let (stream, timer) = first.remove();
            fired(stream, timer);
        }
    }
}

impl<T> Default for Timers<T> {
    fn default() -> Self {
        Self {
            by_kind: Default::default(),
            armed: 0,
            fired: [None; 4],
            held_until: None,
            read_to_ms: u64::MAX,
        }
    }
}
