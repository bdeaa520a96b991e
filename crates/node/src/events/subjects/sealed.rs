//! The personal data of an event, as it is stored.
//!
//! For each subject there is its name and its encrypted JSON, each with its length before it, and
//! then the time of the key. Null is stored as nothing, and needs no key.

use std::collections::BTreeMap;

use handfast_wire::RawJson;
use handfast_events::store::{Event, Recorded};
use handfast_log::varint;

use super::{Subjects, keys::Stored};
use crate::problem::{Problem, codes};

/// The personal data of an event, by subject.
pub(crate) type Personal = BTreeMap<String, RawJson>;

impl Subjects {
    /// Encrypts personal data into the events with these indexes.
    pub(crate) fn seal(
        &self,
        personal: &[(usize, Personal)],
        events: &mut [Event],
    ) -> Result<(), Problem> {
        let all = personal.iter().flat_map(|(_, personal)| personal);
        let names = all.filter(|(_, data)| !data.is_null()).map(|(name, _)| name.as_str());
        let keys = self.keys(&names.collect())?;
        for (index, personal) in personal {
            for (name, data) in personal {
                let key = keys.get(name.as_str()).filter(|_| !data.is_null());
                let sealed = key.map(|(key, at_ms)| (key.seal(data.text().as_bytes()), *at_ms));
                let (sealed, key_ms) = sealed.unwrap_or_default();
                for part in [name.as_bytes(), &sealed] {
                    varint::write(part.len() as u64, &mut events[*index].sealed);
                    events[*index].sealed.extend(part);
                }
                varint::write(key_ms, &mut events[*index].sealed);
            }
        }
        Ok(())
    }

    /// Decrypts the personal data of an event. A key that is lost is an error: its data must not
    /// pass for forgotten.
    pub(crate) fn unseal(&self, event: &Recorded<'_>) -> Result<Personal, Problem> {
        let (mut personal, mut rest) = (Personal::new(), event.sealed);
        while let Some((name, sealed)) = part(&mut rest).zip(part(&mut rest))
            && let Some(key_ms) = varint::read(&mut rest)
        {
            let name = String::from_utf8_lossy(name).into_owned();
            let Stored { key, forgotten, .. } = self.stored(&name)?;
            let text = key.and_then(|(key, _)| String::from_utf8(key.open(sealed)?).ok());
            let data = text.and_then(|text| RawJson::try_from(text).ok());
            let is_destroyed = forgotten.is_some_and(|last| last.at_ms >= key_ms);
            if data.is_none() && !is_destroyed && !sealed.is_empty() {
                let at = event.position;
                let detail = format!("the event at position {at} needs the key of `{name}`");
                return Err(Problem::new(&codes::SUBJECT_KEY_LOST, detail));
            }
            personal.insert(name, data.unwrap_or_default());
        }
        Ok(personal)
    }
}

fn part<'a>(from: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = varint::read(from)? as usize;
    from.split_off(..length)
}
