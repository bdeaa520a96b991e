//! How a group begins and ends, and what operators do with parked keys.

use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::mem;

use super::{
    Answer, Effect, EventKey, Group, Live, Record, Resuming, Settings, Skipped, Step, Waiting,
};

impl Step<'_> {
    pub(super) fn create(&mut self, settings: Settings, after: u64) -> Answer {
        match &self.saved.group {
            Some(group) if group.settings.is_same(&settings) => Answer::Created { is_new: false },
            Some(_) => Answer::OtherSettings,
            None => {
                let group = Group { id: self.next_token(), settings, after };
                self.force(Record::Created(Arc::new(group)));
                Answer::Created { is_new: true }
            }
        }
    }

    pub(super) fn delete(&mut self) -> Answer {
        self.force(Record::Deleted { at: self.now.stamp });
        let (now, timer) = (self.live.now, self.live.timer);
        let Live { waiting, .. } = mem::replace(self.live, Live { now, timer, ..Live::default() });
        for Waiting { request, .. } in waiting {
            self.reply(request, Answer::NoSuchGroup);
        }
        Answer::Deleted
    }

    /// Tries the events of a key again: now, or for the first time after it was parked.
    pub(super) fn retry(&mut self, key: &EventKey) -> Answer {
        let is_parked = self.saved.behind.get(key).is_some_and(|behind| behind.parked.is_some());
        if is_parked {
            self.force(Record::Resumed { key: Some(Arc::clone(key)), at: self.now.stamp });
            self.resume(key);
        } else if let Some(failing) = self.live.failing.get_mut(key) {
            failing.until = self.now.ms;
        } else {
            return Answer::NotParked;
        }
        Answer::Resumed { keys: 1 }
    }

    pub(super) fn retry_all(&mut self) -> Answer {
        let parked = self.saved.behind.iter().filter(|(_, behind)| behind.parked.is_some());
        let parked: Vec<EventKey> = parked.map(|(key, _)| Arc::clone(key)).collect();
        if !parked.is_empty() {
            self.force(Record::Resumed { key: None, at: self.now.stamp });
            parked.iter().for_each(|key| self.resume(key));
        }
        let now_ms = self.now.ms;
        let failing = self.live.failing.values_mut().filter(|failing| failing.until > now_ms);
        let failing = failing.map(|failing| failing.until = now_ms).count();
        Answer::Resumed { keys: parked.len() + failing }
    }

    /// An operator skips the event for which a key is parked.
    pub(super) fn skip_parked(
        &mut self,
        key: &EventKey,
        only: Option<u64>,
        why: Box<str>,
    ) -> Answer {
        let parked = self.saved.behind.get(key).and_then(|behind| behind.parked.as_ref());
        match parked.map(|parked| parked.position) {
            Some(position) if only.is_none_or(|only| only == position) => {
                self.skip(key, position, why);
                Answer::Skipped
            }
            _ => Answer::NotParked,
        }
    }

    pub(super) fn skip(&mut self, key: &EventKey, position: u64, why: Box<str>) {
        let skipped = Skipped { key: Arc::clone(key), position, why, at: self.now.stamp };
        let skipped = Arc::new(skipped);
        self.force(Record::Skipped(Arc::clone(&skipped)));
        self.out.effect(Effect::Skipped(skipped));
        self.resume(key);
    }

    /// The events of a key are handled again, from the first one that is not.
    fn resume(&mut self, key: &EventKey) {
        if let Some(behind) = self.saved.behind.get(key) {
            self.live.resuming.insert(Arc::clone(key), Resuming::after(behind.after));
        }
    }
}
