//! Limits the rate of calls to a service, so that a backlog or a burst of runs does not overload
//! it. `execution` waits for its turn here before each call, and reports the responses.
//!
//! The calls keep to the rate in the resource's settings. If the service has one limit for all
//! calls, they also pause after a 429, and go on at a little less than the rate that the service
//! took just before; without a further 429, that rate soon doubles repeatedly, until it is no
//! limit. Undos and cancels keep only the stated rate: another call's 429 must not delay a refund.

use std::{
    sync::atomic::{AtomicBool, AtomicU32, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

const SECOND: Duration = Duration::from_secs(1);
/// Calls arrive less evenly than they leave, so they use only this part of a rate.
pub(super) const MARGIN: f64 = 0.98;
/// The longest pause of all calls. A 429 may concern only one customer.
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// The lowest rate after a first 429, in calls a second. With little traffic, the past rate tells
/// nothing.
const FIRST_RATE_MIN: f64 = 5.0;
const RATE_MIN: f64 = 0.1;
/// How long the lowered rate stays, how soon it doubles after that, and when it ends.
const LOWERED_FOR: Duration = Duration::from_secs(15);
const DOUBLES_EVERY: Duration = Duration::from_secs(2);
const SLOWED_FOR: Duration = Duration::from_secs(45);
/// Timers are coarse, so calls may catch up on this much time.
pub(super) const CATCH_UP: Duration = Duration::from_millis(5);

/// The rate limiter of one resource.
pub(crate) struct Pace {
    /// The stated time between two calls of the whole cluster.
    interval: Option<Duration>,
    /// Whether a 429 pauses the other calls too.
    pauses_resource: bool,
    /// The number of nodes that share that rate.
    nodes: AtomicU32,
    is_slowed: AtomicBool,
    /// Undos wait in one line, and all other calls in another, each in the order of arrival.
    undo_line: tokio::sync::Mutex<()>,
    call_line: tokio::sync::Mutex<()>,
    /// The first calls of both lines take this in turn, so that neither line starves the other.
    leaves_next: tokio::sync::Mutex<()>,
    state: Mutex<PaceState>,
}

struct PaceState {
    /// The earliest time for the next call, by the stated rate.
    next_at: Instant,
    /// The earliest time for the next call that is no undo, by the last 429.
    paused_until: Instant,
    slowed: Option<Slowdown>,
    second_began: Instant,
    /// The calls that the service has taken since then, and in the second before.
    taken: [u32; 2],
}

/// The lowered rate after a 429.
#[derive(Clone, Copy)]
struct Slowdown {
    refused_at: Instant,
    resumes_at: Instant,
    /// The calls a second that were too many, if they were limited.
    before: Option<f64>,
    /// The calls a second from then on. It is chosen after the pause, when all responses are in.
    rate: Option<f64>,
}

impl Pace {
    pub(crate) fn new(interval: Option<Duration>, pauses_resource: bool) -> Self {
        let now = Instant::now();
        let state = Mutex::new(PaceState {
            next_at: now,
            paused_until: now,
            slowed: None,
            second_began: now,
            taken: [0; 2],
        });
        let (is_slowed, undo_line, call_line, leaves_next) = Default::default();
        let nodes = AtomicU32::new(1);
        Self {
            interval,
            pauses_resource,
            nodes,
            is_slowed,
            undo_line,
            call_line,
            leaves_next,
            state,
        }
    }

    pub(super) fn share_among(&self, nodes: usize) {
        self.nodes.store(nodes.try_into().unwrap_or(u32::MAX), Ordering::Relaxed);
    }

    /// Whether calls must wait for their turn.
    pub(crate) fn is_limited(&self) -> bool {
        self.interval.is_some() || self.is_slowed.load(Ordering::Relaxed)
    }

    /// Whether calls may ever have to wait for their turn.
    pub(crate) fn can_limit(&self) -> bool {
        self.interval.is_some() || self.pauses_resource
    }

    /// Waits until a call may leave. A cancel counts as an undo.
    pub(crate) async fn turn(&self, is_undo: bool) {
        let _first = if is_undo { &self.undo_line } else { &self.call_line }.lock().await;
        loop {
            let leaves_next = self.leaves_next.lock().await;
            let next_at = self.state.lock().next_at;
            if Instant::now() < next_at {
                tokio::time::sleep_until(next_at).await;
            }
            let Err(at) = self.take(Instant::now(), is_undo) else { return };
            // Undos pass while this call is paused.
            drop(leaves_next);
            tokio::time::sleep_until(at).await;
        }
    }

    /// Lets a call leave now, or returns the time at which to ask again.
    fn take(&self, now: Instant, is_undo: bool) -> Result<(), Instant> {
        let state = &mut *self.state.lock();
        let due = if is_undo { state.next_at } else { state.next_at.max(state.paused_until) };
        if now < due {
            return Err(due);
        }
        let from = now.checked_sub(CATCH_UP).unwrap_or(now).max(due);
        let next_at = |rate: f64| from + SECOND.div_f64(rate * MARGIN);
        if let Some(rate) = self.stated_rate() {
            state.next_at = next_at(rate);
        }
        if !is_undo && let Some(rate) = self.rate(state, now) {
            state.paused_until = next_at(rate);
        }
        Ok(())
    }

    /// This node's part of the stated calls a second.
    fn stated_rate(&self) -> Option<f64> {
        let nodes = self.nodes.load(Ordering::Relaxed);
        self.interval.map(|interval| SECOND.div_duration_f64(interval * nodes))
    }

    /// The calls a second now, if they are limited.
    fn rate(&self, state: &mut PaceState, now: Instant) -> Option<f64> {
        if state.slowed.take_if(|slowed| now > slowed.resumes_at + SLOWED_FOR).is_some() {
            self.is_slowed.store(false, Ordering::Relaxed);
        }
        let taken = f64::from(state.taken[0].max(state.taken[1]));
        let lowered = state.slowed.as_mut().map(|slowed| {
            let rate = *slowed.rate.get_or_insert(match slowed.before {
                None => taken.max(FIRST_RATE_MIN),
                Some(before) => taken.clamp(before * 0.5, before * 0.9).max(RATE_MIN),
            });
            let growing = now.saturating_duration_since(slowed.resumes_at + LOWERED_FOR);
            rate * growing.div_duration_f64(DOUBLES_EVERY).exp2()
        });
        lowered.into_iter().chain(self.stated_rate()).reduce(f64::min)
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
        if !self.pauses_resource {
            return;
        }
        let state = &mut *self.state.lock();
        // The calls that were under way at the first 429 tell nothing new.
        if state.slowed.is_some_and(|slowed| sent_at <= slowed.refused_at) {
            return;
        }
        let before = self.rate(state, now);
        let usual = if before.is_some() { SECOND / 4 } else { SECOND };
        let resumes_at = now + retry_after.unwrap_or(usual).min(PAUSE_MAX);
        state.paused_until = state.paused_until.max(resumes_at);
        state.slowed = Some(Slowdown { refused_at: now, resumes_at, before, rate: None });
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
            while let Err(at) = pace.take(now, false) {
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
        let pace = Pace::new(Some(SECOND / 25), true);
        assert_eq!(send(&pace, 25, None), (12, 0));
        let pace = Pace::new(Some(SECOND / 25), true);
        pace.share_among(2);
        assert_eq!(send(&pace, 13, None), (24, 0));
    }

    #[test]
    fn a_rate_that_is_not_stated_is_found() {
        for retry_after in [None, Some(SECOND)] {
            assert_eq!(send(&Pace::new(None, true), 25, retry_after), (12, 1));
        }
        let (seconds, refused) = send(&Pace::new(None, true), 2, None);
        assert!(seconds < 200 && refused < 40, "{seconds} s, {refused} refusals");
    }

    #[test]
    fn one_refusal_does_not_slow_a_service_down_for_long() {
        let (pace, now) = (Pace::new(None, true), Instant::now());
        pace.refused(now, now, Some(Duration::from_secs(300)));
        assert_eq!(pace.take(now, false), Err(now + PAUSE_MAX));
        assert_eq!(pace.take(now + PAUSE_MAX + SLOWED_FOR + SECOND, false), Ok(()));
        assert!(!pace.is_limited());
    }

    #[test]
    fn undos_keep_the_stated_rate_but_no_pause() {
        let (pace, now) = (Pace::new(Some(SECOND), true), Instant::now());
        pace.refused(now, now, Some(PAUSE_MAX));
        assert_eq!(pace.take(now, true), Ok(()));
        assert!(pace.take(now + SECOND, true).is_err());
        assert_eq!(pace.take(now + 2 * SECOND, true), Ok(()));
        assert_eq!(pace.take(now + 4 * SECOND, false), Err(now + PAUSE_MAX));
    }
}
