//! Slows a relay down at a destination that has not confirmed a message.
//!
//! An exchange refuses a message if one of its queues is full, and the other queues keep it. So
//! each try leaves copies there. The relay tries one message, ever more rarely, and sends more only
//! as the destination takes them.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(60);
/// A destination that has taken so many messages of one batch gets any number again.
const WINDOW_MAX: usize = 512;
/// Most destinations that are slowed down. Those that failed longest ago make room.
const DESTINATIONS_MAX: usize = 1_000;

/// By destination.
#[derive(Default)]
pub(super) struct Paces(BTreeMap<String, Pace>);

struct Pace {
    /// The most messages of a batch, and how many of the present one were sent.
    window: usize,
    sent: usize,
    pause: Duration,
    not_before: Instant,
    /// The last failure, until a message is confirmed.
    why: Option<String>,
}

impl Paces {
    /// Counts a message that is to be sent. If it must wait for a later batch, the error has the
    /// failure that it waits after, if any.
    pub fn admit(&mut self, to: &str) -> Result<(), Option<String>> {
        let Some(pace) = self.0.get_mut(to) else { return Ok(()) };
        if pace.sent == pace.window || Instant::now() < pace.not_before {
            return Err(pace.why.clone());
        }
        pace.sent += 1;
        Ok(())
    }

    pub fn confirmed(&mut self, to: &str) {
        if let Some(pace) = self.0.get_mut(to).filter(|it| it.not_before <= Instant::now()) {
            (pace.why, pace.pause) = (None, PAUSE_FIRST);
        }
    }

    pub fn unconfirmed(&mut self, to: &str, why: &str) {
        let (now, before) = (Instant::now(), self.0.get(to));
        let pause = match before {
            // Another message of the same try.
            Some(before) if now < before.not_before => return,
            Some(before) if before.why.is_some() => PAUSE_MAX.min(2 * before.pause),
            _ => PAUSE_FIRST,
        };
        if before.is_none() && self.0.len() == DESTINATIONS_MAX {
            let oldest = self.0.iter().min_by_key(|(_, pace)| pace.not_before);
            oldest.map(|(to, _)| to.clone()).and_then(|oldest| self.0.remove(&oldest));
        }
        let why = Some(why.into());
        self.0.insert(to.into(), Pace { window: 1, sent: 0, pause, not_before: now + pause, why });
    }

    pub fn end_batch(&mut self) {
        self.0.retain(|_, pace| {
            if std::mem::take(&mut pace.sent) == pace.window && pace.why.is_none() {
                pace.window *= 2;
            }
            pace.window <= WINDOW_MAX
        });
    }
}
