//! A standby's clock: how long the owner has been silent while it could have written.

use std::time::{Duration, Instant};

/// How often a standby should call [`Store::watch`](crate::Store::watch).
pub const WATCH_EVERY: Duration = Duration::from_millis(100);
/// The most that the time between two polls counts. A longer gap says that this node or the store
/// stood still, and nothing about the owner.
const STEP_MAX: Duration = Duration::from_millis(300);
/// The extra time for an owner after an outage: it may notice its dead connection later than we do.
const GRACE: Duration = Duration::from_secs(5);

/// What changes whenever the owner shows life: the id of its epoch, its last heartbeat, and whether
/// it has released the store.
pub(crate) type Sign = (i64, i64, bool);

/// Measures silence by the monotonic clock of this process. No other node's clock matters.
#[derive(Debug, Default)]
pub(crate) struct Silence {
    last: Option<(Sign, Instant)>,
    counted: Duration,
    follows_outage: bool,
}

impl Silence {
    /// The store answered, and could take writes.
    pub(crate) fn saw(&mut self, sign: Sign, now: Instant) {
        match self.last {
            Some((last, at)) if last == sign => {
                self.counted += now.saturating_duration_since(at).min(STEP_MAX);
            }
            // It may have been written before the outage, so the grace stays.
            None => {}
            Some(_) => (self.counted, self.follows_outage) = (Duration::ZERO, false),
        }
        self.last = Some((sign, now));
    }

    /// The store did not answer, has restarted, or could not have acknowledged a heartbeat.
    pub(crate) fn outage(&mut self) {
        *self = Self { follows_outage: true, ..Self::default() };
    }

    pub(crate) fn counted(&self) -> Duration {
        self.counted
    }

    /// Whether no sign has changed since the last outage.
    pub(crate) fn follows_outage(&self) -> bool {
        self.follows_outage
    }

    /// Whether a lease of this length has run out.
    pub(crate) fn exceeds(&self, lease: Duration) -> bool {
        self.counted >= lease + if self.follows_outage { GRACE } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: Duration = Duration::from_secs(1);

    /// Polls with one heartbeat, and returns the number of the poll at which the lease ran out.
    fn polls_until_over(silence: &mut Silence, now: &mut Instant, step: Duration) -> u32 {
        let is_over = |_: &u32| {
            *now += step;
            silence.saw((1, 7, false), *now);
            silence.exceeds(LEASE)
        };
        (1..1000).find(is_over).unwrap()
    }

    #[test]
    fn a_heartbeat_or_a_new_epoch_starts_the_count_again() {
        for other in [(1, 6, false), (2, 7, false), (1, 7, true)] {
            let (mut silence, mut now) = (Silence::default(), Instant::now());
            assert_eq!(polls_until_over(&mut silence, &mut now, WATCH_EVERY), 11);
            silence.saw(other, now);
            assert_eq!(silence.counted(), Duration::ZERO);
        }
    }

    #[test]
    fn a_pause_of_the_standby_is_not_the_silence_of_the_owner() {
        let (mut silence, mut now) = (Silence::default(), Instant::now());
        assert_eq!(polls_until_over(&mut silence, &mut now, Duration::from_secs(60)), 5);
    }

    #[test]
    fn an_owner_has_more_time_after_an_outage_until_it_writes() {
        let (mut silence, mut now) = (Silence::default(), Instant::now());
        silence.saw((1, 6, false), now);
        silence.outage();
        assert_eq!(polls_until_over(&mut silence, &mut now, WATCH_EVERY), 61);
        silence.saw((1, 8, false), now);
        assert_eq!(polls_until_over(&mut silence, &mut now, WATCH_EVERY), 11);
    }
}
