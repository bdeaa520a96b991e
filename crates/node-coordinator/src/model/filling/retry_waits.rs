//! Lengthens the waits between the attempts of a saga's function that the node calls over HTTP (on
//! a *route*, not in a worker). The SDKs store "10 attempts within 15 minutes", and a stored
//! definition cannot change. With the usual backoff those attempts are used up after a minute, so
//! the node spreads them over the whole time. `execution` sets the least wait before it makes a
//! call, and adds it to a failed reply.

use handfast_core::{
    plan::{Patience, Verb},
    transaction::{Index, Transaction},
    vote::{Reply, RetryAfter},
};
use handfast_node_base::platform::partition_host::Partition;

use super::Filling;
use crate::model::needs_mark;

/// A policy with fewer attempts is meant to fail soon, so its waits stay as they are.
const ATTEMPTS_MIN: u32 = 10;
/// The part of the time limit that the waits fill. The rest is for their jitter and the last try.
const WAITING_FRACTION: f64 = 0.85;

impl Filling {
    /// Sets the least wait after this attempt of a `do`.
    pub(crate) fn spread_retries(
        &mut self,
        partition: &Partition<Transaction>,
        gid: &str,
        branch: Index,
    ) {
        // The first wait is the usual one.
        if self.attempt <= 1 || !self.responses(Verb::Do, branch).is_some_and(needs_mark) {
            return;
        }
        let wait_ms = || {
            let mut progress = partition.machine(gid)?.1.progress.get(usize::from(branch))?;
            if let Some(item) = self.item {
                progress = progress.items.as_ref()?.open().find(|it| it.0 == item)?.1;
            }
            let patience = &self.plan.branches.get(usize::from(branch))?.patience;
            least_wait_ms(patience, progress.tries, progress.spent_ms)
        };
        self.least_wait_ms = wait_ms().unwrap_or(0);
    }

    /// Adds the least wait to a reply that uses up an attempt.
    pub(crate) fn with_least_wait(&self, reply: Reply) -> Reply {
        let after_ms = u64::from(self.least_wait_ms);
        let may_be_done = true;
        let is_worked_on = false;
        Reply::RetryAfter(match reply {
            Reply::Unknown(detail) if after_ms > 0 => {
                RetryAfter { detail, after_ms, may_be_done, is_worked_on }
            }
            Reply::RetryAfter(later) if later.may_be_done && !later.is_worked_on => {
                RetryAfter { after_ms: later.after_ms.max(after_ms), ..later }
            }
            other => return other,
        })
    }
}

/// The wait after a failed try that follows `tries` others; `None` if the usual waits apply. The
/// waits grow by one factor, so that a short fault still costs little time.
fn least_wait_ms(patience: &Patience, tries: u32, spent_ms: u64) -> Option<u32> {
    let Patience { attempts, within_ms, first_ms, cap_ms, call_ms, .. } = *patience;
    let waits = attempts.filter(|attempts| *attempts >= ATTEMPTS_MIN)? - 1;
    let all_ms = within_ms? as f64 * WAITING_FRACTION;
    let is_usual = (first_ms, cap_ms) == (Patience::STEP.first_ms, Patience::STEP.cap_ms);
    if !is_usual || f64::from(waits) * cap_ms as f64 >= all_ms {
        return None;
    }
    let wait_ms = |factor: f64, tries: u32| first_ms as f64 * factor.powf(tries.into());
    let (mut low, mut high) = (1.0_f64, 10.0);
    for _ in 0..30 {
        let factor = low.midpoint(high);
        match (wait_ms(factor, waits) - first_ms as f64) / (factor - 1.0) < all_ms {
            true => low = factor,
            false => high = factor,
        }
    }
    // The machine gives up at once if a least wait ends beyond the time limit.
    let left_ms = all_ms - spent_ms.saturating_add(call_ms) as f64;
    Some(wait_ms(low, tries).min(left_ms) as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many tries the machine makes if each takes so long, and when the last begins.
    fn tries_and_time(patience: &Patience, took_ms: u64) -> (u32, u64) {
        let (mut tries, mut spent_ms) = (0, 0);
        loop {
            let least_ms = least_wait_ms(patience, tries, spent_ms).unwrap_or(0).into();
            tries += 1;
            let ended_ms = spent_ms + took_ms;
            match patience.wait_within_ms(ended_ms, patience.wait_ms(tries), least_ms) {
                Some(wait_ms) if !patience.is_over(tries, ended_ms) => {
                    spent_ms = ended_ms + wait_ms;
                }
                _ => return (tries, spent_ms),
            }
        }
    }

    #[test]
    fn the_attempts_fill_most_of_their_time() {
        for (attempts, within_ms) in [(10, 900_000), (30, 900_000), (10, 86_400_000)] {
            let (limit, within) = (Some(attempts), Some(within_ms));
            let patience = Patience { attempts: limit, within_ms: within, ..Patience::STEP };
            for took_ms in [0, 10_000] {
                let (tries, last_ms) = tries_and_time(&patience, took_ms);
                assert_eq!(tries, attempts);
                assert!((80..=90).contains(&(last_ms * 100 / within_ms)), "{last_ms}");
            }
        }
    }

    #[test]
    fn few_attempts_and_chosen_waits_stay_as_they_are() {
        let stored = Patience { attempts: Some(10), within_ms: Some(900_000), ..Patience::STEP };
        for patience in [
            Patience { attempts: Some(9), ..stored },
            Patience { attempts: Some(1_000), ..stored },
            Patience { first_ms: 10, ..stored },
            Patience { cap_ms: 1_000, ..stored },
            Patience { within_ms: Some(30_000), ..stored },
        ] {
            assert_eq!(least_wait_ms(&patience, 5, 0), None);
        }
    }
}
