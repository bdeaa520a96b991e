//! A node's view of the shares: which of them have fallen silent.
//!
//! While all is well, a node watches only the share after its own, so the cost of a poll does not
//! depend on their number. At the first doubt it watches all, because nodes often fail together.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio_postgres::Row;

use super::{
    holders::{self, Holders},
    silence::Silence,
    watch::Acknowledged,
};

/// A share whose lease has run out, for [`Store::end_share`](super::Store::end_share).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Silent {
    /// Its epoch.
    pub epoch: u32,
    pub(super) id: i64,
    pub(super) beat: i64,
}

struct Lease {
    epoch: u32,
    id: i64,
    length: Duration,
    after_beat: i64,
    /// The last heartbeat, if the last poll has asked for it.
    beat: Option<i64>,
    silence: Silence,
}

impl Lease {
    fn is_half_over(&self) -> bool {
        self.silence.counted() >= self.length / 2
    }
}

#[derive(Default)]
pub(super) struct Leases {
    /// The map that the leases belong to.
    pub holders: Option<Arc<Holders>>,
    /// The epoch of this node's last share.
    pub own: Option<u32>,
    /// The newest heartbeat of a share that is known to be acknowledged.
    pub acknowledged: Option<Acknowledged>,
    by_number: BTreeMap<u8, Lease>,
    /// Whether no poll was answered since the last outage.
    follows_outage: bool,
}

impl Leases {
    /// The numbers of the shares whose heartbeats the next poll reads.
    pub(super) fn watched(&self) -> Vec<i16> {
        let is_in_doubt = |lease: &Lease| lease.is_half_over() || lease.silence.follows_outage();
        let own = self.by_number.iter().find(|(_, lease)| Some(lease.epoch) == self.own);
        let numbers = self.by_number.keys().map(|number| i16::from(*number));
        match own {
            Some((own, _)) if !self.by_number.values().any(is_in_doubt) => {
                let later = numbers.clone().filter(|number| *number > i16::from(*own));
                later.chain(numbers).take(1).collect()
            }
            _ => numbers.collect(),
        }
    }

    /// Takes the heartbeats of a poll that has found the map unchanged.
    pub(super) fn set_beats(&mut self, numbers: &[i16], beats: &[Option<i64>]) {
        for (number, lease) in &mut self.by_number {
            let place = numbers.iter().position(|it| *it == i16::from(*number));
            lease.beat = place.and_then(|place| *beats.get(place)?);
        }
    }

    /// Takes a new map, with all heartbeats. No lease is shorter than `shortest`.
    pub(super) fn set_map(&mut self, holders: Arc<Holders>, rows: &[Row], shortest: Duration) {
        let mut before = std::mem::take(&mut self.by_number);
        for row in holders::living(rows) {
            let (number, id) = (holders::number(row), row.get("id"));
            let known = before.remove(&number).filter(|lease| lease.id == id);
            let mut silence = known.map(|lease| lease.silence).unwrap_or_default();
            if self.follows_outage {
                silence.outage();
            }
            let theirs = Duration::from_millis(row.get::<_, i64>("lease_ms").unsigned_abs());
            let (epoch, length) = (holders::epoch(row, "epoch"), theirs.max(shortest));
            let (after_beat, beat) = (row.get("after_beat"), row.get("beat"));
            self.by_number.insert(number, Lease { epoch, id, length, after_beat, beat, silence });
        }
        self.holders = Some(holders);
    }

    /// What was acknowledged, unless the last poll itself shows that the store has it.
    pub(super) fn unproven(&self) -> Option<Acknowledged> {
        self.acknowledged.filter(|known| {
            let proves = |it: &Lease| it.id == known.epoch_id && it.beat >= Some(known.beat);
            !self.by_number.values().any(proves)
        })
    }

    /// Counts the last poll. Returns whether half of some lease is over.
    pub(super) fn count(&mut self, now: Instant) -> bool {
        self.follows_outage = false;
        let mut quietest = Duration::MAX;
        for lease in self.by_number.values_mut() {
            let Some(beat) = lease.beat else { continue };
            lease.silence.saw((lease.id, beat, false), now);
            // As for the owner, a visible heartbeat proves the one before it.
            if beat > lease.after_beat && lease.silence.counted() < quietest {
                quietest = lease.silence.counted();
                let (epoch, epoch_id) = (lease.epoch.into(), lease.id);
                self.acknowledged = Some(Acknowledged { epoch, epoch_id, beat: beat - 1 });
            }
        }
        self.by_number.values().any(Lease::is_half_over)
    }

    /// As [`Silence::outage`].
    pub(super) fn outage(&mut self) {
        self.follows_outage = true;
        self.by_number.values_mut().for_each(|lease| lease.silence.outage());
    }

    pub(super) fn silent(&self) -> Vec<Silent> {
        let over = self.by_number.values().filter(|lease| lease.silence.exceeds(lease.length));
        over.filter_map(|it| Some(Silent { epoch: it.epoch, id: it.id, beat: it.beat? })).collect()
    }

    /// The last heartbeat of each watched share, by its epoch.
    pub(super) fn beats(&self) -> BTreeMap<u32, i64> {
        self.by_number.values().filter_map(|lease| Some((lease.epoch, lease.beat?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WATCH_EVERY;

    /// Polls once; only the shares with the numbers `dead` write no heartbeat.
    fn poll(leases: &mut Leases, now: &mut (Instant, i64), dead: &[i16]) -> Vec<i16> {
        *now = (now.0 + WATCH_EVERY, now.1 + 1);
        let watched = leases.watched();
        let beat = |number| Some(if dead.contains(number) { 0 } else { now.1 });
        leases.set_beats(&watched, &watched.iter().map(beat).collect::<Vec<_>>());
        leases.count(now.0);
        watched
    }

    #[test]
    fn one_share_is_watched_until_there_is_a_doubt() {
        let (mut leases, mut now) = (Leases::default(), (Instant::now(), 0));
        for number in 1..=4 {
            let (epoch, id, length) = (number.into(), number.into(), 10 * WATCH_EVERY);
            let silence = Silence::default();
            let lease = Lease { epoch, id, length, after_beat: 0, beat: None, silence };
            leases.by_number.insert(number, lease);
        }
        assert_eq!(poll(&mut leases, &mut now, &[]), [1, 2, 3, 4]);
        leases.own = Some(4);
        assert_eq!(poll(&mut leases, &mut now, &[]), [1]);

        leases.outage();
        let watched = [(); 3].map(|()| poll(&mut leases, &mut now, &[]).len());
        assert_eq!(watched, [4, 4, 1]);

        let watched = [(); 17].map(|()| poll(&mut leases, &mut now, &[1, 2]).len());
        assert_eq!((watched[5], watched[6]), (1, 4));
        assert_eq!(leases.silent().iter().map(|it| it.epoch).collect::<Vec<_>>(), [1, 2]);
    }
}
