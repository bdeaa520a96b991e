//! Encrypts and decrypts with ChaCha20-Poly1305 and random nonces.
//!
//! The personal data of events and the snapshots of streams are stored in this way, so that
//! destroying a key erases them. The cipher is authenticated: a wrong key or a damaged text gives
//! `None`, and never wrong data.

use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use sha2::{Digest as _, Sha256};

/// A secret key.
#[derive(Clone, Copy)]
pub(crate) struct Key(pub(super) [u8; 32]);

impl Key {
    pub(super) fn new() -> Self {
        Self(random())
    }

    /// A key that can be made only while all of these are known.
    pub(super) fn of_all(keys: &[Self]) -> Self {
        let hash = keys.iter().fold(Sha256::new(), |hash, key| hash.chain_update(key.0));
        Self(hash.finalize().into())
    }

    /// Encrypts a text. The result ends with its tag and its nonce.
    pub(crate) fn seal(&self, text: &[u8]) -> Vec<u8> {
        let nonce = random::<NONCE_LEN>();
        let mut sealed = text.to_vec();
        self.cipher()
            .seal_in_place_append_tag(
                Nonce::assume_unique_for_key(nonce),
                Aad::empty(),
                &mut sealed,
            )
            .expect("requests are shorter than the cipher's limit");
        sealed.extend(nonce);
        sealed
    }

    /// Decrypts; `None` if it was sealed with another key, or was changed.
    pub(crate) fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (text, nonce) = sealed.split_last_chunk()?;
        let mut text = text.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let length = self.cipher().open_in_place(nonce, Aad::empty(), &mut text).ok()?.len();
        text.truncate(length);
        Some(text)
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &self.0).expect("it has 32 bytes"))
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system has random numbers");
    bytes
}
