//! How events go from the store to the workers.

use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};

use super::{
    AHEAD_MAX, Answer, Behind, Effect, Event, EventKey, Failing, GIVEN_BYTES_MAX, Given, Lease,
    Live, PARKED_MAX, PASSED_MIN, Parked, READ_MS_MAX, Record, Resuming, Saved, Step, WAITING_MAX,
    Waiting,
};
use crate::time::Timer;

impl Resuming {
    /// Nothing was looked for after this position.
    pub(super) fn after(to: u64) -> Self {
        Self { to, ..Self::default() }
    }
}

impl Live {
    /// All events up to here are handled, but for those of keys that are behind.
    pub fn passed(&self, saved: &Saved) -> u64 {
        let is_due = |event: &Event| self.resuming.get(&event.key).is_none_or(|r| r.is_complete);
        let first = self.events.iter().find(|(_, event)| is_due(event));
        first.map_or(self.read_to, |(first, _)| first - 1).max(saved.position)
    }
}

impl Step<'_> {
    /// A worker asks for events.
    pub(super) fn take(&mut self, waiting: Waiting) {
        let request = waiting.request;
        let is_same = |worker: &str, name: &Option<_>| {
            name.is_some() && *name == waiting.name && *worker == *waiting.worker
        };
        let mut leases = self.saved.leases.iter();
        if let Some((token, lease)) = leases.find(|(_, it)| is_same(&it.worker, &it.request)) {
            // The answer to the same request was lost.
            let (token, lease) = (*token, Arc::clone(lease));
            let with_key = |(key, positions): (&EventKey, &Vec<u64>)| {
                let tries = self.live.failing.get(key).map_or(0, |failing| failing.tries);
                let given = Given { key: Arc::clone(key), tries };
                positions.iter().map(|p| (*p, given.clone())).collect::<Vec<_>>()
            };
            let events = lease.events.iter().flat_map(with_key).collect();
            return self.tell_given(&waiting, token, events);
        }
        if let Some(place) = self.live.waiting.iter().position(|it| is_same(&it.worker, &it.name)) {
            let earlier = self.live.waiting.remove(place);
            self.reply(earlier.request, Answer::Nothing);
        }
        match self.live.waiting.len() {
            WAITING_MAX.. => self.reply(request, Answer::Busy),
            _ => self.live.waiting.push(waiting),
        }
    }

    /// New events were read.
    pub(super) fn read(&mut self, events: Vec<(u64, Event)>, to: u64) {
        self.live.is_reading = false;
        for (position, event) in events {
            if self.saved.is_handled(&event.key, position) {
                continue;
            }
            match self.live.resuming.get_mut(&event.key) {
                Some(resuming) if resuming.is_complete => resuming.left += 1,
                None if !self.saved.behind.contains_key(&event.key) => {}
                // They will be found again.
                _ => continue,
            }
            self.live.events.insert(position, event);
        }
        self.live.read_to = to;
    }

    /// Events of a key that is behind were found.
    pub(super) fn found(&mut self, key: &EventKey, after: u64, events: Vec<(u64, Event)>, to: u64) {
        self.live.finding.take_if(|finding| finding == key);
        let Some(resuming) = self.live.resuming.get_mut(key).filter(|r| r.to == after) else {
            return;
        };
        resuming.to = to;
        for (position, event) in events {
            if !self.saved.is_handled(key, position) {
                resuming.left += 1;
                self.live.events.insert(position, event);
            }
        }
    }

    /// Gives events to the workers that wait, and asks for more events if there are too few.
    pub(super) fn go_on(&mut self) {
        if self.saved.group.is_none() {
            return;
        }
        self.set_failing_aside();
        self.catch_up();
        while let Some(first) = self.live.waiting.first() {
            let events = self.next_events(first.limit);
            if events.is_empty() {
                break;
            }
            let waiting = self.live.waiting.remove(0);
            self.give(&waiting, events);
        }
        self.read_on();
        let mut waiting = core::mem::take(&mut self.live.waiting);
        waiting.retain(|waiting| {
            let waits = self.waits_until(waiting) > self.now.ms;
            if !waits {
                self.reply(waiting.request, Answer::Nothing);
            }
            waits
        });
        self.live.waiting = waiting;
    }

    /// How much of [`AHEAD_MAX`] is used.
    fn ahead(&self) -> usize {
        // Keys are found again one by one. If events are skipped faster, the list would grow.
        self.live.events.len() + self.saved.done.len() + self.live.resuming.len()
    }

    /// If there is no room to read on, lets the group go on without the keys that are being tried
    /// again. Of each, only the event that fails stays; the others are found again after it.
    fn set_failing_aside(&mut self) {
        if self.live.failing.is_empty() || self.ahead() < AHEAD_MAX {
            return;
        }
        let mut first = BTreeMap::<EventKey, u64>::new();
        let mut room = PARKED_MAX.saturating_sub(self.saved.behind.len());
        let Live { events, failing, holders, .. } = &mut *self.live;
        events.retain(|position, Event { key, .. }| {
            if first.contains_key(key) {
                return false;
            }
            let waits = failing.get(key).is_some_and(Failing::waits) && !holders.contains_key(key);
            let needs = usize::from(waits && !self.saved.behind.contains_key(key));
            if waits && needs <= room {
                room -= needs;
                first.insert(Arc::clone(key), *position);
            }
            true
        });
        for (key, position) in first {
            if !self.saved.behind.contains_key(&key) {
                // Together, these say that the key is behind from this event on.
                let at = self.now.stamp;
                let parked = Parked { position, tries: 0, reason: "".into(), at };
                self.force(Record::Parked { key: Arc::clone(&key), parked });
                self.force(Record::Resumed { key: Some(Arc::clone(&key)), at });
            }
            self.live.resuming.insert(key, Resuming { to: position, left: 1, is_complete: false });
        }
    }

    /// Looks which keys are no longer behind, and records how far the group is if that is worth it.
    fn catch_up(&mut self) {
        let read_to = self.read_to();
        for (key, resuming) in &mut self.live.resuming {
            let fails = || self.live.failing.get(key).is_some_and(Failing::waits);
            // The group would wait for its events again.
            resuming.is_complete |= resuming.to >= read_to && (resuming.left == 0 || !fails());
        }
        let position = self.live.passed(&self.saved);
        let is_there = |(key, resuming): &(&EventKey, &Resuming)| {
            let is_passed = |behind: &Behind| behind.after <= position;
            let mut before = self.live.events.range(..=position);
            resuming.is_complete
                && self.saved.behind.get(*key).is_some_and(is_passed)
                && !before.any(|(_, event)| event.key == **key)
        };
        let caught_up = self.live.resuming.iter().filter(is_there);
        let caught_up: Vec<EventKey> = caught_up.map(|(key, _)| Arc::clone(key)).collect();
        if !caught_up.is_empty() || position >= self.saved.position + PASSED_MIN {
            self.live.resuming.retain(|key, _| !caught_up.contains(key));
            // If a crash loses the record, the events are read again.
            self.note(Record::Passed { position, caught_up, at: self.now.stamp });
        }
    }

    /// The next events for a worker. Events of the same key stay together, and in order.
    fn next_events(&self, limit: usize) -> BTreeMap<u64, Given> {
        let (is_full, mut bytes) = (self.is_full(), 0_u32);
        let mut given = BTreeMap::<u64, Given>::new();
        for (position, event) in &self.live.events {
            let key = &event.key;
            if self.live.holders.contains_key(key)
                || is_full && !self.saved.behind.contains_key(key)
            {
                continue;
            }
            let failing = self.live.failing.get(key);
            let is_alone = failing.is_some_and(|failing| failing.alone_to.is_some());
            if let Some(failing) = failing
                && (failing.until > self.now.ms
                    || is_alone && !given.is_empty()
                    || given.values().any(|given| given.key == *key))
            {
                continue;
            }
            bytes = bytes.saturating_add(event.bytes);
            if bytes > GIVEN_BYTES_MAX && !given.is_empty() {
                break;
            }
            let tries = failing.map_or(0, |failing| failing.tries);
            given.insert(*position, Given { key: Arc::clone(key), tries });
            if given.len() >= limit || is_alone {
                break;
            }
        }
        given
    }

    /// Whether as many keys are parked as can be.
    fn is_full(&self) -> bool {
        let behind = &self.saved.behind;
        // Most groups have few keys that are behind.
        behind.len() >= PARKED_MAX
            && behind.values().filter(|behind| behind.parked.is_some()).count() >= PARKED_MAX
    }

    fn give(&mut self, waiting: &Waiting, events: BTreeMap<u64, Given>) {
        let lease = self.next_token();
        let mut by_key = BTreeMap::<EventKey, Vec<u64>>::new();
        for (position, Given { key, .. }) in &events {
            by_key.entry(Arc::clone(key)).or_default().push(*position);
        }
        self.live.holders.extend(by_key.keys().map(|key| (Arc::clone(key), lease)));
        let given = Lease {
            worker: waiting.worker.clone(),
            request: waiting.name.clone(),
            lease_ms: waiting.lease_ms,
            events: by_key,
            done: Default::default(),
        };
        self.force(Record::Given { lease, given: Arc::new(given) });
        self.tell_given(waiting, lease, events);
    }

    /// Tells a worker what it has. Its lease begins.
    fn tell_given(&mut self, waiting: &Waiting, lease: u64, events: BTreeMap<u64, Given>) {
        let left_ms = self.saved.leases.get(&lease).map_or(0, |lease| lease.lease_ms);
        self.live.ends.insert(lease, self.now.ms.saturating_add(left_ms));
        self.live.callers.insert(waiting.request, lease);
        self.reply(waiting.request, Answer::Given { lease, left_ms, events });
    }

    /// The store was read up to here. After a start, it is read again from the saved position on.
    fn read_to(&self) -> u64 {
        self.live.read_to.max(self.saved.position)
    }

    /// Asks for more events, if workers wait for them and there is room.
    fn read_on(&mut self) {
        let Some(group) = self.saved.group.clone().filter(|_| !self.live.waiting.is_empty()) else {
            return;
        };
        let (read_to, read) = (self.read_to(), self.live.events.len());
        if !self.live.is_reading && self.ahead() < AHEAD_MAX {
            self.live.is_reading = true;
            self.out.effect(Effect::Read { group: Arc::clone(&group), after: read_to });
        }
        if self.live.finding.is_none() && read < 2 * AHEAD_MAX {
            let is_next = |r: &Resuming| !r.is_complete && r.left == 0;
            let next = self.live.resuming.iter().find(|(_, resuming)| is_next(resuming));
            if let Some((key, resuming)) = next {
                let (key, after) = (Arc::clone(key), resuming.to);
                self.live.finding = Some(Arc::clone(&key));
                self.out.effect(Effect::Find { group, key, after, to: read_to });
            }
        }
    }

    /// Until when a worker waits: a little longer while events are read that were there when it
    /// asked.
    fn waits_until(&self, waiting: &Waiting) -> u64 {
        let is_new = self.live.is_reading && self.read_to() < waiting.last;
        let longer = if is_new || self.live.finding.is_some() { READ_MS_MAX } else { 0 };
        waiting.until.saturating_add(longer)
    }

    /// Arms a timer for the next thing that is over, unless one fires in time.
    pub(super) fn arm(&mut self) {
        let now_ms = self.now.ms;
        let ends = self.live.ends.values().copied();
        let waits = self.live.waiting.iter().map(|waiting| self.waits_until(waiting));
        let pauses = self.live.failing.values().map(|failing| failing.until);
        let pauses = pauses.filter(|_| !self.live.waiting.is_empty());
        let next = ends.chain(waits).chain(pauses).filter(|at| *at > now_ms).min();
        let timer = &mut self.live.timer;
        match next {
            None if timer.take().is_some() => self.out.effect(Effect::Disarm),
            Some(next) if timer.is_none_or(|timer| next < timer) => {
                *timer = Some(next);
                self.out.effect(Effect::Arm { timer: Timer(next), after_ms: next - now_ms });
            }
            _ => {}
        }
    }
}
