//! Encrypts the personal data of events at an append, and decrypts it at a read. Each subject, the
//! person whom the data is about, has its own key, so that its data can be erased alone.
//!
//! For each subject, the event stores the name and the encrypted JSON, each with its length before
//! it, and then the time of the key. That time tells a key that was destroyed from one that is
//! lost. Null is stored as nothing, and needs no key.

use std::collections::BTreeMap;

use handfast_events::store::{Event, Recorded};
use handfast_log::varint;
use handfast_node_base::problem::{Problem, codes};
use handfast_runtime::now_ms;
use handfast_wire::RawJson;

use super::{Subjects, cipher::Key, keys::StoredSubject};

/// The personal data of an event, by subject.
pub(crate) type Personal = BTreeMap<String, RawJson>;

/// Most subjects in a [`KeyCache`].
const CACHED_MAX: usize = 1_024;

/// The subjects of events that are read together, so that each is read from its store once. It must
/// not outlive that read, since a subject may be forgotten at any time.
#[derive(Default)]
pub(crate) struct KeyCache(BTreeMap<String, CachedKey>);

struct CachedKey {
    key: Option<Key>,
    forgotten_ms: Option<u64>,
}

impl KeyCache {
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    fn insert(&mut self, name: &str, cached: CachedKey) {
        if self.0.len() >= CACHED_MAX {
            self.clear();
        }
        self.0.insert(name.into(), cached);
    }
}

impl CachedKey {
    /// The data, which is null if its key was destroyed. `None` if that key is not known.
    fn open(&self, sealed: &[u8], key_ms: u64) -> Option<RawJson> {
        let text = self.key.and_then(|key| String::from_utf8(key.open(sealed)?).ok());
        let is_destroyed = self.forgotten_ms.is_some_and(|at_ms| at_ms >= key_ms);
        let data = text.and_then(|text| RawJson::try_from(text).ok());
        data.or_else(|| (is_destroyed || sealed.is_empty()).then(RawJson::default))
    }
}

impl Subjects {
    /// Refuses personal data that forgetting could not erase.
    pub(crate) fn check_erasable(&self, personal: &[(usize, Personal)]) -> Result<(), Problem> {
        let first = personal.iter().find(|(_, all)| all.values().any(|data| !data.is_null()));
        let Some((index, _)) = first.filter(|_| !self.can_destroy_keys()) else { return Ok(()) };
        let detail = format!(
            "`events[{index}].personal` could not be erased: the cluster has no \
             `store.subjects_key_file`, and PostgreSQL keeps the keys of forgotten subjects"
        );
        let cure = "Set `store.subjects_key_file` on all nodes, and restart them. `openssl rand \
                    -hex 32` makes a key; see docs/reference/forgetting.md.";
        Err(Problem::new(&codes::BAD_EVENTS, detail).cure(cure))
    }

    /// Encrypts personal data into the events with these indexes.
    pub(crate) fn seal(
        &self,
        personal: &[(usize, Personal)],
        events: &mut [Event],
    ) -> Result<(), Problem> {
        let all = personal.iter().flat_map(|(_, personal)| personal);
        let names = all.filter(|(_, data)| !data.is_null()).map(|(name, _)| name.as_str());
        let keys = self.keys(&names.collect())?;
        seal_with(personal, events, |name| keys.get(name).copied());
        Ok(())
    }

    /// Decrypts the personal data of an event. A key that is lost is an error: its data must not
    /// pass for forgotten.
    pub(crate) fn unseal(
        &self,
        event: &Recorded<'_>,
        cache: &mut KeyCache,
    ) -> Result<Personal, Problem> {
        let mut personal = Personal::new();
        let mut rest = event.sealed;
        while let Some((name, sealed)) = part(&mut rest).zip(part(&mut rest))
            && let Some(key_ms) = varint::read(&mut rest)
        {
            let name = String::from_utf8_lossy(name).into_owned();
            let mut data = cache.0.get(&name).and_then(|cached| cached.open(sealed, key_ms));
            // The subject may have a newer key than the cache.
            if data.is_none() {
                let StoredSubject { key, forgotten, .. } = self.stored(&name)?;
                let forgotten_ms = forgotten.map(|last| last.at_ms);
                let cached = CachedKey { key: key.map(|(key, _)| key), forgotten_ms };
                data = cached.open(sealed, key_ms);
                cache.insert(&name, cached);
            }
            let Some(data) = data else {
                let at = event.position;
                let detail = format!("the event at position {at} needs the key of `{name}`");
                return Err(Problem::new(&codes::SUBJECT_KEY_LOST, detail));
            };
            personal.insert(name, data);
        }
        Ok(personal)
    }
}

/// Seals with a key that nobody keeps, which gives the events their stored size.
pub(crate) fn seal_for_nobody(personal: &[(usize, Personal)], events: &mut [Event]) {
    seal_with(personal, events, |_| Some((Key::new(), now_ms())));
}

/// `key_of` gives the key of a subject, and its time.
fn seal_with(
    personal: &[(usize, Personal)],
    events: &mut [Event],
    key_of: impl Fn(&str) -> Option<(Key, u64)>,
) {
    for (index, personal) in personal {
        for (name, data) in personal {
            let key = key_of(name).filter(|_| !data.is_null());
            let sealed = key.map(|(key, at_ms)| (key.seal(data.text().as_bytes()), at_ms));
            let (sealed, key_ms) = sealed.unwrap_or_default();
            for part in [name.as_bytes(), &sealed] {
                varint::write(part.len() as u64, &mut events[*index].sealed);
                events[*index].sealed.extend(part);
            }
            varint::write(key_ms, &mut events[*index].sealed);
        }
    }
}

fn part<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = varint::read(from)? as usize;
    from.split_off(..length)
}
