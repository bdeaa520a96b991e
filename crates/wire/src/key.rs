//! Types for idempotency keys.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[cfg(feature = "openapi")]
use utoipa::ToSchema;

use super::not_null;

/// The part of a fingerprint with the cookies of a request that has no caller. The key of a former
/// caller lacks it, because the cookies are in that key's name.
pub const GUEST_PART: &str = "caller";

/// Begins the run of a request under its key, or asks what became of an earlier one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct BeginKey {
    /// What the request is: a digest of each of its parts, by the part's name, such as
    /// `{"method": "…", "body": "…"}`. Another request under the same key is refused, with the
    /// names of the parts that differ. A digest begins with the name of its algorithm and a colon;
    /// digests of different algorithms are not compared. So use another algorithm only after an
    /// upgrade, and never depending on the request.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fingerprint: BTreeMap<String, String>,
    /// Who sends the request: any text, such as the `Authorization` header. Keys of different
    /// callers are different keys. Only a keyed hash of it is stored.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub caller: Option<String>,
    /// The `caller` under which an earlier deployment may have stored this key, so that the request
    /// does not run again. If it is empty, the key had no caller, and its response is not replayed.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub former_caller: Option<String>,
    /// How long the run lasts without a `:renew` or `:checkpoint`. Default 60000.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// How long the answer is kept. Default and maximum: the setting `keys.retention_ms`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub retain_ms: Option<u64>,
    /// How long to wait while the same request runs already. Default 0: the answer comes at once.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// What happens if an earlier run ended without saying what became of the request.
    #[serde(default, skip_serializing_if = "IfUnknown::is_run")]
    pub if_unknown: IfUnknown,
    /// Who runs the request, for people: such as the host and the process.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// A name for this attempt to begin, different each time. If its answer was lost, the same
    /// attempt is sent again, and gets the same run. If absent, it must wait until the run's lease
    /// is over.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// Only look up the key of this `caller`: no run begins, and nothing changes. The fingerprint
    /// may lack parts, or be empty. Where the request would run, the answer is the error
    /// `no_such_key`; after an unknown end it is `key_unknown`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub look: bool,
}

/// What happens if it is not known what became of an earlier run: its lease ended, or it said so.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum IfUnknown {
    /// The request runs again, from its last recovery point (default).
    #[default]
    Run,
    /// It does not run again. The answer is the error `key_unknown`.
    Refuse,
}

impl IfUnknown {
    /// Whether this is `run`, the default.
    pub fn is_run(&self) -> bool {
        *self == Self::Run
    }
}

/// The answer to `:begin`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(tag = "state", rename_all = "snake_case")]
pub enum BegunKey {
    /// The caller runs the request now. It must say what became of it with `:complete`.
    Running(KeyRun),
    /// The request was done before. This is the answer to it.
    Done(KeyReplay),
}

/// A run of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct KeyRun {
    /// The scope of the key. If a `caller` was given, its hash is part of it. Use this scope in the
    /// path of all further requests.
    pub scope: String,
    /// Identifies this run.
    pub owner: String,
    /// The number of this run, from 1.
    pub attempt: u32,
    /// How long the run lasts without a `:renew` or `:checkpoint`, counted from when the request
    /// was sent.
    pub lease_ms: u64,
    /// The steps of earlier runs that have a result, in order. They must not be done again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub points: Vec<RecoveryPoint>,
}

/// A step of a request that has a result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RecoveryPoint {
    /// The name of the step.
    pub name: String,
    /// Its result.
    #[serde(default)]
    pub data: serde_json::Value,
}

/// The answer to a request that was done before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct KeyReplay {
    /// The answer.
    pub response: StoredResponse,
    /// When the request was done, in milliseconds since 1970.
    pub done_at_ms: u64,
    /// When the answer is forgotten, in milliseconds since 1970. After that, the same key is new.
    pub expires_at_ms: u64,
}

/// An HTTP response, as it is stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct StoredResponse {
    /// The status.
    pub status: u16,
    /// The headers. Values of a header that came several times are joined with `, `.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// The body.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub body: String,
    /// Whether `body` is in Base64, because it is not UTF-8.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub base64: bool,
    /// Whether there was a body that is too large to be stored. Then the answer cannot be repeated,
    /// but the request was done, and is never done again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub omitted: bool,
}

/// Extends the lease of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RenewKey {
    /// The run.
    pub owner: String,
    /// How long it lasts from now on; as long as before, if absent.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
}

/// Stores the result of a step, and extends the lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CheckpointKey {
    /// The run.
    pub owner: String,
    /// The step, and its result.
    pub point: RecoveryPoint,
}

/// Ends a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct CompleteKey {
    /// The run.
    pub owner: String,
    /// What became of the request.
    #[serde(default)]
    pub end: KeyEnd,
    /// The answer that later requests get; needed for `done` and `failed`.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub response: Option<StoredResponse>,
}

/// What became of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum KeyEnd {
    /// It is done.
    #[default]
    Done,
    /// It has failed for good.
    Failed,
    /// It has failed, and may be tried again under the same key. After an unknown run, the key
    /// stays unknown.
    Retry,
    /// It is not known what became of it.
    Unknown,
}

/// How long a run lasts from now on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct KeyLease {
    /// How long it lasts without another `:renew` or `:checkpoint`, counted from when the request
    /// was sent.
    pub lease_ms: u64,
}

/// The recorded end of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct EndedKey {
    /// What became of the request.
    pub end: KeyEnd,
    /// When this was recorded, in milliseconds since 1970.
    pub ended_at_ms: u64,
    /// When it is forgotten, in milliseconds since 1970. After that, the same key is new.
    pub expires_at_ms: u64,
}

/// Takes a key away from its run, so that the request can run again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReleaseKey {
    /// Why; kept in the key's history.
    #[serde(default)]
    pub reason: String,
    /// Only if this is still the number of the last run.
    #[serde(default, deserialize_with = "not_null", skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
}

/// What is known about the request of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum KeyState {
    /// It is running.
    #[default]
    Running,
    /// It is done.
    Done,
    /// It has failed for good.
    Failed,
    /// It is not done, and runs when it is sent again.
    Retry,
    /// It is not known what became of it.
    Unknown,
}

impl KeyState {
    /// Its name in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Retry => "retry",
            Self::Unknown => "unknown",
        }
    }
}

/// An idempotency key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct IdempotencyKey {
    /// Its scope.
    pub scope: String,
    /// The key.
    pub key: String,
    /// What is known about its request.
    pub state: KeyState,
    /// When this changed last, in milliseconds since 1970.
    pub changed_at_ms: u64,
    /// When it is forgotten, in milliseconds since 1970; absent while it runs, and in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at_ms: Option<u64>,
    /// When the lease of its run ends, in milliseconds from now; only while it runs, and not in
    /// lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ends_in_ms: Option<u64>,
    /// The number of requests that wait for its run to end; not in lists.
    #[serde(default)]
    pub waiting: u64,
    /// Its runs, the last one first; not in lists. Only the last ones are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<KeyAttempt>,
    /// The steps that have a result; not in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub points: Vec<RecoveryPoint>,
    /// The answer to its request; not in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<StoredResponse>,
}

/// A run of a request, for people.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct KeyAttempt {
    /// Its number, from 1.
    pub attempt: u32,
    /// Who ran it, if that was said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<String>,
    /// When it began, in milliseconds since 1970.
    pub began_at_ms: u64,
    /// When it ended, in milliseconds since 1970; absent while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at_ms: Option<u64>,
    /// How it ended: `done`, `failed`, `retry`, `unknown`, `lease_over` or `released`; absent while
    /// it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<String>,
    /// Who released it, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
}

/// Selects idempotency keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
#[serde(deny_unknown_fields)]
pub struct KeyFilter {
    /// Only keys that begin with this.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub prefix: String,
    /// Only scopes that begin with this.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub scope: String,
    /// Only keys in this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<KeyState>,
    /// The value of `next` on the page before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
    /// Most keys on the page. Default 100, at most 1000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
}

/// A page of idempotency keys, the last changed first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(ToSchema))]
pub struct KeyPage {
    /// The keys. There may be fewer than asked for, or none, though more pages follow.
    pub keys: Vec<IdempotencyKey>,
    /// The value of `after` for the next page; absent on the last one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u64>,
}
