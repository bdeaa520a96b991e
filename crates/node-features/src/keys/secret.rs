//! Derives two kinds of names for idempotency keys, with an HMAC under the secret of the keys' log.
//!
//! A caller's hash separates the keys of different callers, without revealing their credentials.
//! The `owner` string proves that a request comes from the worker that began a run, so that nobody
//! else can renew or complete it.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;

use super::error::KeyError;

/// How many bytes of a hash are used: 96 bits.
const HASH_BYTES: usize = 12;
/// What a caller adds to the length of a scope: `~`, and a hash in Base64.
pub(super) const CALLER_BYTES: usize = 1 + HASH_BYTES / 3 * 4;

/// The secret of the log, by which callers and owners are hashed.
#[derive(Clone)]
pub(super) struct Secret(Hmac<Sha256>);

impl Secret {
    pub fn new(secret: [u8; 32]) -> Self {
        Self(Hmac::new_from_slice(&secret).expect("a key may have any length"))
    }

    /// The scope of a caller's keys. Credentials are often easy to guess, so a plain hash of them
    /// would tell them to everybody who sees the scope.
    ///
    /// A scope that has this caller's hash already stays as it is. Otherwise a `:begin` at the
    /// scope of an earlier answer would name another key, and its request would run again.
    pub fn scope(&self, scope: &str, caller: &str) -> String {
        let hash = self.hash("caller", &[caller]);
        let plain = scope.strip_suffix(&hash).and_then(|rest| rest.strip_suffix('~'));
        [plain.unwrap_or(scope), "~", &hash].concat()
    }

    /// The text that identifies a run, for its owner alone.
    pub fn owner(&self, name: &str, token: u64) -> String {
        let token = token.to_string();
        [&token, ".", &self.hash("owner", &[name, &token])].concat()
    }

    /// The token of the run that such a text identifies.
    pub fn token(&self, name: &str, owner: &str) -> Result<u64, KeyError> {
        let token = owner.split_once('.').and_then(|(token, _)| token.parse().ok());
        token.filter(|token| self.owner(name, *token) == owner).ok_or_else(|| {
            let why = "`owner` does not belong to a run of this key: use `owner` and `scope` \
                       from the response to `:begin`";
            KeyError::Wrong(why.into())
        })
    }

    fn hash(&self, purpose: &str, parts: &[&str]) -> String {
        let mut code = self.0.clone();
        for part in [purpose].iter().chain(parts) {
            // With its length, so that parts cannot be split in another way.
            code.update(&(part.len() as u64).to_be_bytes());
            code.update(part.as_bytes());
        }
        BASE64.encode(&code.finalize().into_bytes()[..HASH_BYTES])
    }
}
