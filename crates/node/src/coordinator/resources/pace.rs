//! Spreads the calls to a service over time: by its stated rate, and more slowly after a 429.
//!
//! After a 429, all calls pause. They go on at a little less than the rate that the service took
//! just before. If no further 429 comes, the rate soon doubles repeatedly, until it is no limit.

use std::{
    sync::atomic::{AtomicBool, AtomicU32, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

const SECOND: Duration = Duration::from_secs(1);
/// Calls arrive less evenly than they leave, so they use only this part of a rate.
const MARGIN: f64 = 0.98;
/// The longest pause of all calls. A 429 may concern only one customer.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The calls a second after a first 429 at least: with little traffic, the past tells nothing.
const FIRST_RATE_MIN: f64 = 5.0;
const RATE_MIN: f64 = 0.1;
/// How long the lowered rate stays, how soon it doubles after that, and when it ends.
const HOLD: Duration = Duration::from_secs(15);
const DOUBLING: Duration = Duration::from_secs(2);
const SLOWED_FOR: Duration = Duration::from_secs(45);
/// Timers are coarse, so calls may catch up on this much time.
const CATCH_UP: Duration = Duration::from_millis(5);

/// The pace of one resource.
pub(crate) struct Pace {
    /// The stated time between two calls of the whole cluster.
    interval: Option<Duration>,
    /// The number of nodes that share that rate.
    nodes: AtomicU32,
    is_slowed: AtomicBool,
    /// Calls leave in the order in which they ask for this.
    turn: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

struct State {
    /// The earliest time for the next call.
    next_at: Instant,
    slowed: Option<Slowed>,
    second_began: Instant,
    /// The calls that the service has taken since then, and in the second before.
    taken: [u32; 2],
}

#[derive(Clone, Copy)]
struct Slowed {
    refused_at: Instant,
    resumes_at: Instant,
    /// The calls a second that were too many, if they were limited.
    before: Option<f64>,
    /// The calls a second from then on. It is chosen after the pause, when all responses are in.
    rate: Option<f64>,
}

impl Pace {
    pub(crate) fn new(interval: Option<Duration>) -> Self {
        let now = Instant::now();
        let state =
            Mutex::new(State { next_at: now, slowed: None, second_began: now, taken: [0; 2] });
        let (is_slowed, turn) = Default::default();
        Self { interval, nodes: AtomicU32::new(1), is_slowed, turn, state }
    }

    pub(super) fn share_among(&self, nodes: usize) {
        self.nodes.store(nodes.try_into().unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    /// Whether calls must wait for their turn.
    pub(crate) fn is_limited(&self) -> bool {
        self.interval.is_some() || self.is_slowed.load(Ordering::Relaxed)
    }

    /// Waits until a call may leave.
    pub(crate) async fn turn(&self) {
        let _first = self.turn.lock().await;
        while let Err(at) = self.take(Instant::now()) {
            tokio::time::sleep_until(at).await;
        }
    }

    /// Takes the turn, or says when to ask again.
    fn take(&self, now: Instant) -> Result<(), Instant> {
        let state = &mut *self.state.lock();
        if now < state.next_at {
            return Err(state.next_at);
        }
        if let Some(rate) = self.rate(state, now) {
            let from = now.checked_sub(CATCH_UP).unwrap_or(now).max(state.next_at);
            state.next_at = from + SECOND.div_f64(rate * MARGIN);
        }
        Ok(())
    }

    /// The calls a second now, if they are limited.
    fn rate(&self, state: &mut State, now: Instant) -> Option<f64> {
        if state.slowed.take_if(|slowed| now > slowed.resumes_at + SLOWED_FOR).is_some() {
            self.is_slowed.store(false, Ordering::Relaxed);
        }
        let taken = f64::from(state.taken[0].max(state.taken[1]));
        let lowered = state.slowed.as_mut().map(|slowed| {
            let rate = *slowed.rate.get_or_insert(match slowed.before {
                None => taken.max(FIRST_RATE_MIN),
                Some(before) => taken.clamp(before * 0.5, before * 0.9).max(RATE_MIN),
            });
            let growing = now.saturating_duration_since(slowed.resumes_at + HOLD);
            rate * growing.div_duration_f64(DOUBLING).exp2()
        });
        let nodes = self.nodes.load(Ordering::Relaxed);
        let stated = self.interval.map(|interval| SECOND.div_duration_f64(interval * nodes));
        lowered.into_iter().chain(stated).reduce(f64::min)
    }

    /// Notes a response that is no 429.
    pub(crate) fn taken(&self, now: Instant) {
        let state = &mut *self.state.lock();
        let since = now.saturating_duration_since(state.second_began);
        if since >= SECOND {
            let before = if since < 2 * SECOND { state.taken[0] } else { 0 };
            (state.second_began, state.taken) = (now, [0, before]);
        }
        state.taken[0] = state.taken[0].saturating_add(1);
    }

    /// Notes a 429 to a call that left at `sent_at`.
    pub(crate) fn refused(&self, sent_at: Instant, now: Instant, retry_after: Option<Duration>) {
        let state = &mut *self.state.lock();
        // The calls that were under way at the first 429 tell nothing new.
        if state.slowed.is_some_and(|slowed| sent_at <= slowed.refused_at) {
            return;
        }
        let before = self.rate(state, now);
        let usual = if before.is_some() { SECOND / 4 } else { SECOND };
        let resumes_at = now + retry_after.unwrap_or(usual).min(PAUSE_MAX);
        state.next_at = state.next_at.max(resumes_at);
        state.slowed = Some(Slowed { refused_at: now, resumes_at, before, rate: None });
        self.is_slowed.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends 300 calls to a service that takes `limit` in each second of its clock. Returns the
    /// seconds that this takes, and the number of 429s.
    fn send(pace: &Pace, limit: u32, retry_after: Option<Duration>) -> (u64, u32) {
        let start = Instant::now();
        let (mut now, mut left, mut refused, mut window) = (start, 300, 0, (0, 0));
        while left > 0 {
            now += Duration::from_millis(1);
            while let Err(at) = pace.take(now) {
                now = at;
            }
            let second = (now - start).as_secs();
            window = (second, if window.0 == second { window.1 + 1 } else { 1 });
            if window.1 <= limit {
                left -= 1;
                pace.taken(now);
            } else {
                refused += 1;
                pace.refused(now, now, retry_after);
            }
        }
        ((now - start).as_secs(), refused)
    }

    #[test]
    fn a_stated_rate_is_kept_by_all_nodes_together() {
        let pace = Pace::new(Some(SECOND / 25));
        assert_eq!(send(&pace, 25, None), (12, 0));
        let pace = Pace::new(Some(SECOND / 25));
        pace.share_among(2);
        assert_eq!(send(&pace, 13, None), (24, 0));
    }

    #[test]
    fn a_rate_that_is_not_stated_is_found() {
        for retry_after in [None, Some(SECOND)] {
            assert_eq!(send(&Pace::new(None), 25, retry_after), (12, 1));
        }
        let (seconds, refused) = send(&Pace::new(None), 2, None);
        assert!(seconds < 200 && refused < 40, "{seconds} s, {refused} refusals");
    }

    #[test]
    fn one_refusal_does_not_slow_a_service_down_for_long() {
        let (pace, now) = (Pace::new(None), Instant::now());
        pace.refused(now, now, Some(Duration::from_secs(300)));
        assert_eq!(pace.take(now), Err(now + PAUSE_MAX));
        assert_eq!(pace.take(now + PAUSE_MAX + SLOWED_FOR + SECOND), Ok(()));
        assert!(!pace.is_limited());
    }
}
