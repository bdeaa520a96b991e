//! The logins that were ended before their cookies expired.
//!
//! The list is one document of the storage, and each node has a copy in memory. An entry stays
//! until it expires, so copies merge in any order, and every node of a cluster may add to the list.
//! A full list refuses a logout, because dropping an entry would make its cookie work again.

use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_log::{Documents, LogError};
use handfast_storage::Collection;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::{
    sync::{Mutex, watch},
    task::spawn_blocking,
    time::timeout,
};

use super::cookie::now;
use crate::http::{Problem, codes};

const FORMAT: u32 = 1;
const ENTRIES_MAX: usize = 10_000;
/// Far below [`ENTRIES_MAX`], so that a caller can block only its own logouts.
const ENTRIES_PER_CALLER_MAX: usize = 100;
/// An entry outlasts its login by so many seconds, for a node whose clock is behind.
const CLOCK_SLACK_S: u64 = 300;
/// How long a request waits for the list, before the copy in memory is used.
const READ_WITHIN: Duration = Duration::from_secs(2);
const WRITE_WITHIN: Duration = Duration::from_secs(10);

/// Where the list is stored. Its calls block.
pub(crate) trait ListStorage: Send + Sync {
    /// `None` before the first logout.
    fn read_list(&self) -> Result<Option<Vec<u8>>, LogError>;

    /// Writes `new` durably. Returns false, and writes nothing, if the list is no longer `old`.
    fn replace_list(&self, old: Option<&[u8]>, new: &[u8]) -> Result<bool, LogError>;
}

/// A login that has ended.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The digest of a name that the caller cannot choose.
    pub caller: u64,
    /// When its cookie stops working anyway, in seconds since 1970.
    pub expires: u64,
}

/// By the id of the login.
type Entries = BTreeMap<u64, Entry>;

#[derive(Serialize, Deserialize)]
struct Document {
    format: u32,
    logins: Entries,
}

/// A node's handle on the list. Clones share it. Without a storage, no login has ended.
#[derive(Clone, Default)]
pub(crate) struct EndedLogins(Arc<Shared>);

#[derive(Default)]
struct Shared {
    storage: parking_lot::Mutex<Option<Arc<dyn ListStorage>>>,
    cache: watch::Sender<Cache>,
    /// Locked during a read, so that a storage that hangs takes one thread.
    last_read_began: Arc<Mutex<Option<Instant>>>,
    /// Locked during a write, for the same reason.
    writing: Arc<Mutex<()>>,
}

#[derive(Default)]
struct Cache {
    entries: Entries,
    was_read: bool,
    /// Why the last read has failed.
    fault: Option<String>,
}

impl EndedLogins {
    pub fn keep_in(&self, storage: impl ListStorage + 'static) {
        *self.0.storage.lock() = Some(Arc::new(storage));
    }

    pub(super) fn storage(&self) -> Option<Arc<dyn ListStorage>> {
        self.0.storage.lock().clone()
    }

    /// Adds to the copy in memory all that was stored before this call, if the storage answers.
    pub async fn refresh(&self) {
        let Some(storage) = self.storage() else { return };
        let asked_at = Instant::now();
        let shared = Arc::clone(&self.0);
        let read = async move {
            let mut began_at = Arc::clone(&shared.last_read_began).lock_owned().await;
            if began_at.is_some_and(|at| at > asked_at) {
                return;
            }
            *began_at = Some(Instant::now());
            let task = spawn_blocking(move || {
                let _turn = began_at;
                shared.note(storage.read_list().and_then(|text| parse(text.as_deref())));
            });
            let _ = task.await;
        };
        let _ = timeout(self.0.patience(), read).await;
    }

    /// Refuses a login that the copy in memory lists. It waits only for the node's first read.
    pub(super) async fn check_cached(&self, id: u64) -> Result<(), Problem> {
        if self.0.awaits_first_read() {
            // In a box, because few requests come here.
            Box::pin(self.refresh()).await;
        }
        if self.0.has(id) {
            return Err(Problem::new(&codes::LOGGED_OUT, "this login was ended by a logout"));
        }
        Ok(())
    }

    /// Refuses a login that has ended before this call, at whichever node.
    pub(super) async fn check_stored(&self, id: u64) -> Result<(), Problem> {
        if self.storage().is_none() {
            return Ok(());
        }
        self.refresh().await;
        self.0.check_was_read()?;
        self.check_cached(id).await
    }

    /// Ends a login. Success means that this is durable.
    pub(super) async fn add(
        &self,
        storage: Arc<dyn ListStorage>,
        id: u64,
        entry: Entry,
    ) -> Result<(), Problem> {
        let shared = Arc::clone(&self.0);
        let write = async move {
            let turn = Arc::clone(&shared.writing).lock_owned().await;
            let task = spawn_blocking(move || {
                let _turn = turn;
                shared.write(&*storage, id, entry)
            });
            task.await.unwrap_or_else(|error| Err(not_recorded(error)))
        };
        let written = timeout(WRITE_WITHIN, write).await;
        written.unwrap_or_else(|_| Err(not_recorded("the storage did not answer in time")))
    }

    /// Returns when the copy in memory lists this login.
    pub(super) async fn until_listed(&self, id: u64) {
        // It fails only without a sender, and `self` has one.
        let _ = self.0.cache.subscribe().wait_for(|cache| cache.entries.contains_key(&id)).await;
    }
}

impl Shared {
    fn has(&self, id: u64) -> bool {
        self.cache.borrow().entries.contains_key(&id)
    }

    fn awaits_first_read(&self) -> bool {
        let cache = self.cache.borrow();
        !cache.was_read && cache.fault.is_none()
    }

    /// During an outage, a request starts a read and does not wait: operators need the console.
    fn patience(&self) -> Duration {
        let cache = self.cache.borrow();
        if cache.was_read && cache.fault.is_some() { Duration::ZERO } else { READ_WITHIN }
    }

    fn check_was_read(&self) -> Result<(), Problem> {
        let cache = self.cache.borrow();
        if cache.was_read {
            return Ok(());
        }
        let why = cache.fault.as_deref().unwrap_or("the storage did not answer in time");
        let detail = format!("the node cannot tell whether this login has ended: {why}");
        Err(Problem::new(&codes::NOT_READY, detail)
            .cure("Send it again. If it lasts, correct what the message names."))
    }

    fn note(&self, read: Result<Entries, LogError>) {
        self.cache.send_modify(|cache| match read {
            Ok(entries) => {
                cache.entries.extend(entries);
                cache.entries.retain(|_, entry| entry.is_needed());
                cache.was_read = true;
                cache.fault = None;
            }
            Err(error) => {
                if cache.fault.is_none() {
                    tracing::warn!(%error, "the list of ended logins cannot be read");
                }
                cache.fault = Some(error.to_string());
            }
        });
    }

    fn write(&self, storage: &dyn ListStorage, id: u64, entry: Entry) -> Result<(), Problem> {
        // From memory, so that repeated and refused logouts do not delay those of others.
        if self.has(id) {
            return Ok(());
        }
        check_room(&self.cache.borrow().entries, entry)?;
        // Another node may write first, and one caller can cause only so many writes.
        for _ in 0..=ENTRIES_PER_CALLER_MAX {
            let old = storage.read_list().map_err(not_recorded)?;
            let mut logins = parse(old.as_deref()).map_err(not_recorded)?;
            logins.retain(|other, listed| *other != id && listed.is_needed());
            check_room(&logins, entry)?;
            logins.insert(id, entry);
            let document = Document { format: FORMAT, logins };
            let new = serde_json::to_vec(&document).expect("it has only numbers");
            if storage.replace_list(old.as_deref(), &new).map_err(not_recorded)? {
                self.note(Ok(document.logins));
                return Ok(());
            }
        }
        Err(not_recorded("other nodes keep changing the list"))
    }
}

impl Entry {
    fn is_needed(&self) -> bool {
        now() <= self.expires.saturating_add(CLOCK_SLACK_S)
    }
}

/// The collection [`Collection::State`] of a storage that only this process writes to.
impl ListStorage for Arc<dyn Documents> {
    fn read_list(&self) -> Result<Option<Vec<u8>>, LogError> {
        self.get(Collection::ENDED_LOGINS)
    }

    fn replace_list(&self, old: Option<&[u8]>, new: &[u8]) -> Result<bool, LogError> {
        // A program may serve one node through several routers.
        static REPLACING: std::sync::Mutex<()> = std::sync::Mutex::new(());
        let _turn = REPLACING.lock();
        if self.read_list()?.as_deref() != old {
            return Ok(false);
        }
        self.put(Collection::ENDED_LOGINS, new).map(|()| true)
    }
}

/// The first 64 bits of a SHA-256. They are enough, because a collision can only end a login.
pub(super) fn short_digest(bytes: &[u8]) -> u64 {
    let digest: [u8; 32] = Sha256::digest(bytes).into();
    u64::from_be_bytes(std::array::from_fn(|at| digest[at]))
}

fn parse(text: Option<&[u8]>) -> Result<Entries, LogError> {
    let Some(text) = text else { return Ok(Entries::new()) };
    let cause = match serde_json::from_slice::<Document>(text) {
        Ok(Document { format: FORMAT, logins }) => return Ok(logins),
        Ok(Document { format, .. }) => format!("it has format {format}, and not {FORMAT}"),
        Err(error) => format!("it is damaged: {error}"),
    };
    Err(LogError::Unusable {
        location: format!("the document `{}`", Collection::ENDED_LOGINS),
        cause,
        cure: "Delete it. The cookies that it listed then work again until they expire.".into(),
    })
}

fn check_room(entries: &Entries, new: Entry) -> Result<(), Problem> {
    let needed = || entries.values().filter(|entry| entry.is_needed());
    let of_caller = needed().filter(|entry| entry.caller == new.caller).count();
    let full = if of_caller >= ENTRIES_PER_CALLER_MAX {
        format!("{ENTRIES_PER_CALLER_MAX} ended logins of this caller")
    } else if needed().count() >= ENTRIES_MAX {
        format!("{ENTRIES_MAX} ended logins")
    } else {
        return Ok(());
    };
    let detail = format!("the logout is not recorded, because {full} have not expired yet");
    Err(Problem::new(&codes::BUSY, detail).cure(IF_NOT_RECORDED))
}

/// The cure of a logout that has failed.
pub(super) const IF_NOT_RECORDED: &str =
    "A copy of the cookie may work until it expires. To end all logins of a token, replace it.";

fn not_recorded(why: impl Display) -> Problem {
    let detail = format!("the logout may not be recorded: {why}");
    Problem::new(&codes::NOT_WRITTEN, detail).cure(IF_NOT_RECORDED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_can_fill_only_its_own_part_of_the_list_until_that_expires() {
        let entry = |caller, expires| Entry { caller, expires };
        let full = |expires| -> Entries {
            (0..).take(ENTRIES_PER_CALLER_MAX).map(|id| (id, entry(1, expires))).collect()
        };
        assert!(check_room(&full(u64::MAX), entry(1, u64::MAX)).is_err());
        assert!(check_room(&full(u64::MAX), entry(2, u64::MAX)).is_ok());
        assert!(check_room(&full(0), entry(1, u64::MAX)).is_ok());
    }

    #[test]
    fn format_1_is_read_and_a_later_one_is_not() {
        let sample = r#"{"format":1,"logins":{"18446744073709551615":{"caller":7,"expires":9}}}"#;
        assert_eq!(parse(Some(sample.as_bytes())).unwrap()[&u64::MAX].caller, 7);
        assert!(parse(Some(sample.replace(":1,", ":2,").as_bytes())).is_err());
    }
}
