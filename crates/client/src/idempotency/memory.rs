//! A store in the memory of the process.

use std::{
    collections::{BTreeMap, HashMap},
    future::ready,
    pin::pin,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::{
    Begun, StoreError,
    fingerprint::differing,
    former_caller::{Chosen, KeyUse, choose},
    system::{KeySystem, LEASE_MS, Pending, RETAIN_MS},
};
use crate::wire::{BeginKey, KeyEnd, KeyReplay, KeyRun, RecoveryPoint, StoredResponse};

const WAIT_MAX: Duration = Duration::from_secs(3_600);
/// The most keys.
const KEYS_MAX: usize = 100_000;

/// Keeps idempotency keys in memory, for tests, and for programs that may forget them at their end.
///
/// Clones share their keys. There are 100,000 at most: after that, requests with new keys are
/// refused until others have expired.
#[derive(Clone, Default)]
pub struct Memory(Arc<Shared>);

crate::debug::by_name!(Memory);

#[derive(Default)]
struct Shared {
    keys: Mutex<Keys>,
    /// Notified when a run has ended.
    changed: Notify,
}

/// The caller and the key.
type Name = (String, String);

#[derive(Default)]
struct Keys {
    records: HashMap<Name, Record>,
    /// The number of the last run.
    last: u64,
}

struct Record {
    fingerprint: BTreeMap<String, String>,
    run: KeyRun,
    retain: Duration,
    /// `None` while it runs.
    end: Option<KeyEnd>,
    /// Whether it is not known what the run before this one has done.
    follows_unknown: bool,
    response: StoredResponse,
    /// When the lease ends.
    lease_end: Instant,
    /// The last change, by both clocks.
    changed: (Instant, SystemTime),
}

impl Memory {
    /// A store without keys.
    pub fn new() -> Self {
        Self::default()
    }

    /// Changes the record of a run, unless another run has taken its place.
    fn change(
        &self,
        key: &str,
        run: &KeyRun,
        change: impl FnOnce(&mut Record) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let mut keys = self.0.keys.lock();
        let record = keys.records.get_mut(&(run.scope.clone(), key.into()));
        let record = record.filter(|record| record.run.owner == run.owner);
        change(record.ok_or(StoreError::Superseded)?)
    }
}

impl Keys {
    fn key_use(&self, name: &Name, begin: &BeginKey) -> Option<KeyUse> {
        let record =
            self.records.get(name).filter(|record| !record.is_forgotten(Instant::now()))?;
        Some(KeyUse {
            is_same_request: differing(&record.fingerprint, &begin.fingerprint).is_empty(),
            has_effect: record.end != Some(KeyEnd::Retry) || !record.run.points.is_empty(),
        })
    }

    fn begin(&mut self, name: &Name, begin: &BeginKey) -> Result<Begun<KeyRun>, StoreError> {
        let now = Instant::now();
        let known = self.records.get(name).filter(|record| !record.is_forgotten(now));
        if let Some(record) = known {
            let differs = differing(&record.fingerprint, &begin.fingerprint);
            match record.end {
                _ if !differs.is_empty() => return Ok(Begun::Differs(differs)),
                None if record.lease_end > now => return Ok(Begun::Busy),
                Some(KeyEnd::Done | KeyEnd::Failed) => return Ok(Begun::Done(record.replay())),
                Some(KeyEnd::Retry) => {}
                None | Some(KeyEnd::Unknown) => {
                    if begin.look || !begin.if_unknown.is_run() {
                        return Ok(Begun::Unknown);
                    }
                }
            }
        }
        if begin.look {
            return Ok(Begun::Absent);
        }
        let follows_unknown = known.is_some_and(|record| record.end != Some(KeyEnd::Retry));
        let earlier = known.map(|record| record.run.clone()).unwrap_or_default();
        self.make_room(now)?;
        self.last += 1;
        let run = KeyRun {
            scope: name.0.clone(),
            owner: self.last.to_string(),
            attempt: earlier.attempt + 1,
            lease_ms: begin.lease_ms.unwrap_or(LEASE_MS),
            points: earlier.points,
        };
        let record = Record {
            fingerprint: begin.fingerprint.clone(),
            run: run.clone(),
            retain: Duration::from_millis(begin.retain_ms.unwrap_or(RETAIN_MS)),
            end: None,
            follows_unknown,
            response: StoredResponse::default(),
            lease_end: now + Duration::from_millis(run.lease_ms),
            changed: (now, SystemTime::now()),
        };
        self.records.insert(name.clone(), record);
        Ok(Begun::Running(run))
    }

    /// Removes what has expired, if there is no room for another key.
    fn make_room(&mut self, now: Instant) -> Result<(), StoreError> {
        if self.records.len() >= KEYS_MAX {
            self.records.retain(|_, record| !record.is_forgotten(now));
        }
        match self.records.len() {
            ..KEYS_MAX => Ok(()),
            _ => Err(StoreError::Unavailable("the memory for keys is full".into())),
        }
    }
}

impl Record {
    fn renew(&mut self) -> Result<(), StoreError> {
        if self.end.is_some() {
            return Err(StoreError::Superseded);
        }
        self.lease_end = Instant::now() + Duration::from_millis(self.run.lease_ms);
        Ok(())
    }

    fn end(&mut self, end: KeyEnd, response: Option<StoredResponse>) -> Result<(), StoreError> {
        let end = if end == KeyEnd::Retry && self.follows_unknown { KeyEnd::Unknown } else { end };
        match self.end {
            // It is said again.
            Some(known) if known == end => return Ok(()),
            None | Some(KeyEnd::Unknown) => {}
            Some(_) => return Err(StoreError::Superseded),
        }
        if end == KeyEnd::Retry && self.run.points.is_empty() {
            // Nothing of it is left, so the next request may be another one.
            self.fingerprint.clear();
        }
        self.end = Some(end);
        self.response = response.unwrap_or_default();
        self.changed = (Instant::now(), SystemTime::now());
        Ok(())
    }

    fn is_forgotten(&self, now: Instant) -> bool {
        let is_running = self.end.is_none() && self.lease_end > now;
        !is_running && now.duration_since(self.changed.0) >= self.retain
    }

    fn replay(&self) -> KeyReplay {
        let done_at_ms = self.changed.1.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let done_at_ms = u64::try_from(done_at_ms).unwrap_or(u64::MAX);
        let retain_ms = u64::try_from(self.retain.as_millis()).unwrap_or(u64::MAX);
        let expires_at_ms = done_at_ms.saturating_add(retain_ms);
        KeyReplay { response: self.response.clone(), done_at_ms, expires_at_ms }
    }
}

impl KeySystem for Memory {
    fn begin<'a>(&'a self, key: &'a str, begin: BeginKey) -> Pending<'a, Begun<KeyRun>> {
        Box::pin(async move {
            let name_of = |caller: Option<String>| (caller.unwrap_or_default(), key.to_owned());
            let key_use = |caller| ready(Ok(self.0.keys.lock().key_use(&name_of(caller), &begin)));
            let Chosen::Caller(caller) = choose(&begin, key_use).await? else {
                return Ok(Begun::Unknown);
            };
            let name = name_of(caller);
            let wait = Duration::from_millis(begin.wait_ms.unwrap_or_default());
            let until = Instant::now() + wait.min(WAIT_MAX);
            loop {
                let mut changed = pin!(self.0.changed.notified());
                changed.as_mut().enable();
                let begun = self.0.keys.lock().begin(&name, &begin)?;
                let now = Instant::now();
                if !matches!(begun, Begun::Busy) || begin.look || now >= until {
                    return Ok(begun);
                }
                let lease_end =
                    self.0.keys.lock().records.get(&name).map(|record| record.lease_end);
                let next = lease_end.filter(|end| *end > now).map_or(until, |end| end.min(until));
                // Whatever comes first, it looks again.
                let _ = timeout_at(next, changed).await;
            }
        })
    }

    fn renew<'a>(&'a self, key: &'a str, run: &'a KeyRun) -> Pending<'a, ()> {
        Box::pin(ready(self.change(key, run, Record::renew)))
    }

    fn checkpoint<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        point: RecoveryPoint,
    ) -> Pending<'a, ()> {
        Box::pin(ready(self.change(key, run, |record| {
            record.renew()?;
            let points = &mut record.run.points;
            if !points.iter().any(|known| known.name == point.name) {
                points.push(point);
            }
            Ok(())
        })))
    }

    fn complete<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Pending<'a, ()> {
        let ended = self.change(key, run, |record| record.end(end, response));
        self.0.changed.notify_waiters();
        Box::pin(ready(ended))
    }
}
