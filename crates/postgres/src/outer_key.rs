//! The outer key, which encrypts the keys of subjects in the store and is kept outside of it.
//!
//! PostgreSQL does not erase: a deleted row stays in its files, its WAL and its backups. Those
//! copies become useless when the outer key is replaced and destroyed.

use std::sync::Arc;

use handfast_log::LogError;
use handfast_participants::Secret;
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};
use tokio_postgres::Row;

use crate::{database::Database, trouble::Trouble};

/// The least length of a secret, in bytes.
const SECRET_BYTES_MIN: usize = 32;

/// A key that encrypts the keys of subjects.
#[derive(Clone)]
pub(crate) struct OuterKey {
    /// Tells keys apart, and may be public.
    id: i64,
    cipher: Arc<LessSafeKey>,
}

impl OuterKey {
    /// The key for a random text, such as the output of `openssl rand -hex 32`. White space around
    /// it does not count.
    fn new(secret: &str) -> Result<Self, String> {
        let secret = secret.trim().as_bytes();
        if secret.len() < SECRET_BYTES_MIN {
            return Err(format!(
                "it has {} bytes, and needs at least {SECRET_BYTES_MIN}",
                secret.len()
            ));
        }
        // These texts are part of the stored format.
        let derive = |text: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), text);
        let (id, key) = (derive(b"handfast outer key: id"), derive(b"handfast outer key: cipher"));
        let id = i64::from_be_bytes(*id.as_ref().first_chunk().expect("a hash has 32 bytes"));
        let key = UnboundKey::new(&CHACHA20_POLY1305, key.as_ref()).expect("a hash has 32 bytes");
        Ok(Self { id, cipher: Arc::new(LessSafeKey::new(key)) })
    }

    pub(crate) fn id(&self) -> i64 {
        self.id
    }

    /// Encrypts the data of one event. The result ends with its tag and its nonce, and is good for
    /// no other position or stream.
    pub(crate) fn seal(&self, position: u64, stream: &[u8], data: &[u8]) -> Vec<u8> {
        let (mut nonce, mut sealed) = ([0; NONCE_LEN], data.to_vec());
        getrandom::fill(&mut nonce).expect("the system has random numbers");
        let unique = Nonce::assume_unique_for_key(nonce);
        let done =
            self.cipher.seal_in_place_append_tag(unique, place(position, stream), &mut sealed);
        done.expect("events are shorter than the cipher's limit");
        sealed.extend(nonce);
        sealed
    }

    /// Decrypts; `None` if it was sealed with another key or for another event, or was changed.
    pub(crate) fn open(&self, position: u64, stream: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (data, nonce) = sealed.split_last_chunk()?;
        let (mut data, nonce) = (data.to_vec(), Nonce::assume_unique_for_key(*nonce));
        let length =
            self.cipher.open_in_place(nonce, place(position, stream), &mut data).ok()?.len();
        data.truncate(length);
        Some(data)
    }
}

fn place(position: u64, stream: &[u8]) -> Aad<Vec<u8>> {
    Aad::from([&position.to_be_bytes(), stream].concat())
}

/// The id of a key in messages.
pub(crate) fn shown(id: i64) -> String {
    format!("{id:016x}")
}

/// The query for the keys that the store needs.
pub(crate) const NEEDED: &str = "SELECT id, is_complete FROM {s}.outer_key ORDER BY id";

/// Refuses a node that lacks a key which the store needs. Changes nothing.
pub(crate) fn check(database: &Database) -> Result<(), LogError> {
    OuterKeys::read(database)?.check(&database.query(NEEDED, &[])?, database).map(drop)
}

/// The keys of a node: none, the present one, or that and the old one.
pub(crate) struct OuterKeys(pub Vec<OuterKey>);

impl OuterKeys {
    pub(crate) fn read(database: &Database) -> Result<Self, LogError> {
        let read = |secret: &Option<Secret>, which: &str| {
            let key = secret.as_ref().map(|secret| OuterKey::new(&secret.read()?));
            key.transpose().map_err(|cause| {
                database.error(Trouble::refused(
                    format!("`store.{which}` gives no outer key for subjects: {cause}"),
                    "Give it the store's key. `openssl rand -hex 32` makes a first one.",
                ))
            })
        };
        let settings = database.settings();
        let present =
            read(&settings.subjects_key, "subjects_key_file` or `store.subjects_key_env")?;
        let old = read(&settings.old_subjects_key, "old_subjects_key_file")?;
        if present.is_none() && old.is_some() {
            return Err(database.error(Trouble::refused(
                "there is an old outer key for subjects, but no new one",
                "Set `store.subjects_key_file`. Encryption cannot be turned off.",
            )));
        }
        Ok(Self(present.into_iter().chain(old).collect()))
    }

    pub(crate) fn present(&self) -> Option<&OuterKey> {
        self.0.first()
    }

    /// Fails unless it has all keys in the rows of [`NEEDED`]. Returns their ids, each with whether
    /// everything was encrypted with it.
    pub(crate) fn check(
        &self,
        rows: &[Row],
        database: &Database,
    ) -> Result<Vec<(i64, bool)>, LogError> {
        let needed: Vec<(i64, bool)> = rows.iter().map(|row| (row.get(0), row.get(1))).collect();
        let given: Vec<_> = self.0.iter().map(OuterKey::id).collect();
        let Some((missing, _)) = needed.iter().find(|(id, _)| !given.contains(id)) else {
            return Ok(needed);
        };
        let has = match given.iter().copied().map(shown).collect::<Vec<_>>().join(" and ") {
            none if none.is_empty() => "none".into(),
            ids => ids,
        };
        let cause = format!(
            "the keys of subjects are encrypted with the outer key {}, and this node has {has}",
            shown(*missing)
        );
        let cure = match needed.len() {
            1 => {
                "Give it that key in `store.subjects_key_file`, or in \
                 `store.old_subjects_key_file` to replace it. If the key is lost, see \
                 docs/reference/forgetting.md."
            }
            _ => {
                "A change of the key is not finished. Give it the new key in \
                 `store.subjects_key_file`, and the old one in `store.old_subjects_key_file`."
            }
        };
        Err(database.error(Trouble::refused(cause, cure)))
    }
}
