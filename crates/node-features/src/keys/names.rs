//! Computes the block of an idempotency key: the hash bucket by which a spread cluster assigns keys
//! to nodes.
//!
//! The server needs it to forward a request to the node that serves the key. The key's full name
//! may include a keyed hash of the caller, so the computation needs the secret of the keys' log.

use handfast_core::share::block;

use super::{Keys, checks, secret::Secret};

/// Finds the block of any key. It stays right after its node is closed.
#[derive(Clone)]
pub struct KeyBlocks(Secret);

impl Keys {
    /// Returns a handle that computes the block of any key.
    pub fn blocks(&self) -> KeyBlocks {
        KeyBlocks(self.0.secret.clone())
    }
}

impl KeyBlocks {
    /// The block of a key; `caller` is that of a `:begin`. Any node can refuse a wrong name.
    pub fn of(&self, scope: &str, key: &str, caller: Option<&str>) -> u8 {
        let hashed = caller.map(|caller| self.0.scope(scope, caller));
        checks::name(hashed.as_deref().unwrap_or(scope), key).map_or(0, |name| block(&name))
    }
}
