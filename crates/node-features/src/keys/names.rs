//! The block of a key, for a node that must find its holder.

use handfast_core::share::block;

use super::{Keys, checks, secret::Secret};

/// Finds the block of any key. It stays right after its node is closed.
#[derive(Clone)]
pub struct KeyBlocks(Secret);

impl Keys {
    /// What finds the block of a key.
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
