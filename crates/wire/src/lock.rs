//! Types for distributed locks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::not_null;

/// A request for a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct AcquireLock {
    /// Who will hold the lock, for people and to find deadlocks: something that does one thing at a
    /// time, such as a worker. If absent, the name of the request.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// How long the lease lasts if it is not renewed. Default 30000.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// How long to wait while others hold the lock. Default 0: the answer comes at once.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// How the lock is held.
    #[serde(default, skip_serializing_if = "LockMode::is_exclusive")]
    pub mode: LockMode,
    /// A name for this request. The same request never gets a second place in the queue or a second
    /// lease, so it can be sent again if its answer was lost. If absent, each request is a new one.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// How long nobody gets the lock if this lease is lost, and not released. Default 0.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub delay_ms: Option<u64>,
}

/// How a lock is held: `"exclusive"`, `"shared"`, or with some of its permits:
/// `{"permits": 1, "of": 5}`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LockMode {
    /// By one holder alone.
    #[default]
    Exclusive,
    /// By any number of holders that share it.
    Shared,
    /// By several holders, each with some of the lock's permits.
    #[serde(untagged)]
    Permits(Permits),
}

/// Some of the permits of a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Permits {
    /// The permits that this holder gets, at least one.
    pub permits: u32,
    /// All permits of the lock. Holders that name another number exclude each other.
    pub of: u32,
}

impl LockMode {
    /// Whether this is `exclusive`, the default.
    pub fn is_exclusive(&self) -> bool {
        *self == Self::Exclusive
    }
}

/// A lock that was granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Lease {
    /// Identifies the lease.
    pub lease: String,
    /// The name of the lock.
    pub lock: String,
    /// The fencing token: higher than all earlier ones of this lock.
    pub token: u64,
    /// How long the lease lasts at least, counted from `waited_ms` after the request was sent.
    pub ttl_ms: u64,
    /// How long the request had waited when the lock was granted.
    #[serde(default)]
    pub waited_ms: u64,
}

/// Renews a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RenewLease {
    /// How long the lease lasts from now on; as long as it was granted for, if absent. It is never
    /// shortened.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
}

/// Renews several leases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RenewLeases {
    /// The leases, at most 1000.
    pub leases: Vec<String>,
    /// As for one lease.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
}

/// What became of leases that were to be renewed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct RenewedLeases {
    /// How long each renewed lease lasts, counted from when the request was sent.
    pub renewed: BTreeMap<String, u64>,
    /// The leases that are not held, each with the reason: `released`, `lost`, `taken_away`,
    /// `forgotten`, `unknown` or `damaged`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lost: BTreeMap<String, String>,
}

/// Takes a lock away from its holders.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct TakeLock {
    /// Why; kept in the lock's history.
    #[serde(default)]
    pub reason: String,
    /// Only if the holder with this fencing token still has the lock.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub token: Option<u64>,
}

/// The current state of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct Lock {
    /// The name of the lock.
    pub name: String,
    /// Its holders, the first one first; none if it is free.
    pub holders: Vec<LockHolder>,
    /// The number of requests that wait for it.
    pub waiting: u64,
    /// The first 100 of them, in order; only if one lock is shown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queue: Vec<LockWaiter>,
    /// Earlier holders, the last one first; only if one lock is shown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub history: Vec<PastHolder>,
}

/// A holder of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct LockHolder {
    /// The owner, or the gid of the transaction.
    pub owner: String,
    /// Whether a transaction holds it, until it has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub transaction: bool,
    /// The fencing token.
    pub token: u64,
    /// How it is held.
    #[serde(default)]
    pub mode: LockMode,
    /// When it was granted, in milliseconds since 1970.
    pub granted_at_ms: u64,
    /// When the lease ends if it is not renewed, in milliseconds from now; absent for a
    /// transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
    /// Whether the lease was lost. Then nobody gets the lock until the holder's delay is over.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
}

/// A request that waits for a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct LockWaiter {
    /// The owner, or the gid of the transaction.
    pub owner: String,
    /// Whether a transaction waits for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub transaction: bool,
    /// How it will be held.
    #[serde(default)]
    pub mode: LockMode,
    /// How long its caller has waited. Absent if the caller is gone; its place is kept for a few
    /// seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_ms: Option<u64>,
}

/// An earlier holder of a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct PastHolder {
    /// The owner, or the gid of the transaction.
    pub owner: String,
    /// Whether a transaction held it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub transaction: bool,
    /// The fencing token.
    pub token: u64,
    /// When it was granted, in milliseconds since 1970.
    pub granted_at_ms: u64,
    /// When it ended, in milliseconds since 1970.
    pub ended_at_ms: u64,
    /// `released`, `lost` or `taken_away`.
    pub end: String,
    /// Who took it away, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// Selects locks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct LockFilter {
    /// Only locks whose names begin with this.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// Only locks that somebody waits for.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub contended: bool,
    /// The value of `next` on the page before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// Most locks on the page. Default 100, at most 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
}

/// A page of locks that are held, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct LockPage {
    /// The locks.
    pub locks: Vec<Lock>,
    /// The value of `after` for the next page; absent on the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// Who waits for whom.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct LockWaits {
    /// One entry for each request that waits; at most 1000, the longest wait first.
    pub waits: Vec<LockWait>,
}

/// An owner that waits for others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct LockWait {
    /// The lock.
    pub lock: String,
    /// The request that waits for it.
    pub waiter: LockWaiter,
    /// Who holds the lock: at most the first 8.
    pub holders: Vec<LockHolder>,
}

/// Why a lock was not granted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct LockHeld {
    /// The name of the lock.
    pub name: String,
    /// Who holds it: at most the first 8.
    pub holders: Vec<LockHolder>,
    /// The request's place in the queue, from 1.
    pub place: u64,
    /// When the last of the holders' leases ends if none is renewed, in milliseconds from now;
    /// absent if a transaction holds the lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_in_ms: Option<u64>,
}

/// Proves that a write was made under the newest grant of a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct Fence {
    /// The name of the lock.
    pub lock: String,
    /// The fencing token of the lease.
    pub token: u64,
}
