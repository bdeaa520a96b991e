//! Chooses between the key of a request's caller and that of its former caller, as a node does.

use super::StoreError;
use crate::wire::BeginKey;

/// The stored state of a key, compared with a request.
pub struct KeyUse {
    /// Whether the key is stored for the same request.
    pub is_same_request: bool,
    /// Whether its request may have had an effect.
    pub has_effect: bool,
}

/// The key that a request belongs to.
pub enum Chosen {
    /// The key of this caller, or of nobody.
    Caller(Option<String>),
    /// A key that anybody may have stored, so that its response may be another customer's.
    Unknown,
}

/// `key_use` reads the request's key of one caller, and gives `None` if it is new.
pub async fn choose<F>(
    begin: &BeginKey,
    key_use: impl Fn(Option<String>) -> F,
) -> Result<Chosen, StoreError>
where
    F: Future<Output = Result<Option<KeyUse>, StoreError>>,
{
    let own = Chosen::Caller(begin.caller.clone());
    let Some(former) = of(begin) else { return Ok(own) };
    let Some(found) = key_use(former.clone()).await? else { return Ok(own) };
    // A request that may be tried again stays with a known former caller, because the keys that its
    // steps send to other services are derived from the caller.
    let belongs = match former {
        Some(_) => found.has_effect || found.is_same_request,
        None => found.has_effect && found.is_same_request,
    };
    if !belongs || key_use(begin.caller.clone()).await?.is_some_and(|own| own.has_effect) {
        return Ok(own);
    }
    Ok(if former.is_some() { Chosen::Caller(former) } else { Chosen::Unknown })
}

/// The former caller in the form of [`BeginKey::caller`], if it is another one.
#[allow(clippy::option_option, reason = "the inner `None` is the caller nobody")]
pub fn of(begin: &BeginKey) -> Option<Option<String>> {
    let former = Some(begin.former_caller.clone()?).filter(|former| !former.is_empty());
    (former != begin.caller).then_some(former)
}
