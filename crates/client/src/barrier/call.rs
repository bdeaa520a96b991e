//! The call that a request makes, read from its headers.

use std::sync::{Arc, OnceLock};

pub use handfast_wire::header::BadCall;
pub(crate) use handfast_wire::header::one;
use handfast_wire::header::unquoted;
use hyper::HeaderMap;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// The maximum length of a gid or branch, in bytes.
const NAME_BYTES_MAX: usize = 64;
/// The branch that stands for the sender's local transaction of a two-phase message.
pub const LOCAL: &str = "local";
/// The maximum length of an idempotency key, in bytes.
const KEY_BYTES_MAX: usize = 255;

pub(crate) const TRANSACTION: &str = "handfast-transaction";
pub(crate) const BRANCH: &str = "handfast-branch";
pub(crate) const CALL: &str = "handfast-call";
pub(crate) const ATTEMPT: &str = "handfast-attempt";
const KEEP: &str = "handfast-keep-ms";
/// A hundred years. No run waits for longer.
const KEEP_MS_MAX: u64 = 36_600 * 86_400_000;
const KEY: &str = "idempotency-key";

/// One call of a branch. With the feature `barrier-axum`, it is an extractor, and the barrier
/// then refuses it unless its signature is checked. Serialize it to store it with a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    gid: String,
    branch: String,
    kind: CallKind,
    attempt: u32,
    key: String,
    /// How long the run may wait before the branch gets its next call.
    #[serde(default)]
    pub(super) keep_ms: i64,
    /// The `seen_ms` with which this attempt claims its row. A rollback takes it back.
    #[serde(skip)]
    pub(super) claim_ms: Option<i64>,
    /// Only the extractor sets it. Other callers have the request, and check it themselves.
    #[serde(skip)]
    pub(super) signature_check: Option<SignatureCheck>,
}

/// Whether a request's signature was checked, or waived. Its clones share that state, because the
/// signature covers the body, which a handler extracts after the [`Call`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SignatureCheck(pub Arc<OnceLock<()>>);

/// The kind of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CallKind {
    /// A step.
    Do,
    /// Undoes a step.
    Undo,
    /// A reservation.
    Try,
    /// Makes a reservation final.
    Confirm,
    /// Gives a reservation back.
    Cancel,
    /// Asks whether the local transaction of a two-phase message has committed.
    Ask,
}

impl Call {
    /// A call that did not arrive over HTTP. It is attempt 1, and its key is made of the three
    /// arguments. For [`CallKind::Ask`], the branch is always [`LOCAL`].
    ///
    /// # Errors
    /// `gid` and `branch` must consist of 1 to 64 letters, digits and `. _ - :`.
    pub fn new(gid: &str, branch: &str, kind: CallKind) -> Result<Self, BadCall> {
        let branch = kind.concerns(branch);
        let key = format!("{gid}/{branch}/{}", kind.name());
        let (gid, branch) = (name(TRANSACTION, gid)?, name(BRANCH, branch)?);
        Ok(Self::first_attempt(gid, branch, kind, key))
    }

    fn first_attempt(gid: String, branch: String, kind: CallKind, key: String) -> Self {
        Self {
            gid,
            branch,
            kind,
            attempt: 1,
            key,
            keep_ms: 0,
            claim_ms: None,
            signature_check: None,
        }
    }

    /// A call that stands for a request with an idempotency key. No call of Handfast has a `/` in
    /// its gid, so they never meet.
    #[cfg(feature = "idempotency")]
    pub(crate) fn of_request(key: &str, digest: String) -> Result<Self, BadCall> {
        let key = fitting(Some(key.into()))?;
        let gid = format!("/{key}").chars().take(NAME_BYTES_MAX).collect();
        Ok(Self::first_attempt(gid, digest, CallKind::Do, key))
    }

    /// The same call, whose row is kept longer by the value of the header `Handfast-Keep-Ms`.
    #[cfg(feature = "worker")]
    pub(crate) fn kept_longer(self, header: Option<&str>) -> Result<Self, BadCall> {
        Ok(Self { keep_ms: header.map_or(Ok(0), parse_keep_ms)?, ..self })
    }

    /// Reads the call from the headers of a request by Handfast. Anybody can send them, so check
    /// the request's signature first.
    ///
    /// # Errors
    /// A header is missing, repeated or wrong: the request is not from Handfast.
    pub fn from_headers(headers: &HeaderMap) -> Result<Self, BadCall> {
        let gid = name(TRANSACTION, one(headers, TRANSACTION)?)?;
        let kind = CallKind::named(one(headers, CALL)?);
        let kind = kind.ok_or(BadCall::Invalid { name: CALL, must: CallKind::MUST })?;
        let branch = name(BRANCH, kind.concerns(one(headers, BRANCH)?))?;
        let attempt = one(headers, ATTEMPT)?.parse().ok().filter(|attempt| *attempt > 0);
        let must = "a number from 1 to 4294967295";
        let attempt = attempt.ok_or(BadCall::Invalid { name: ATTEMPT, must })?;
        let key = idempotency_key(headers)?;
        let keep_ms = keep_ms(headers)?;
        Ok(Self { attempt, keep_ms, ..Self::first_attempt(gid, branch, kind, key) })
    }

    /// The gid of the transaction.
    pub fn gid(&self) -> &str {
        &self.gid
    }

    /// The same call, whose row is written only if the claim has not been rolled back.
    pub(crate) fn claiming_now(&self) -> Self {
        Self { claim_ms: Some(self.seen_ms()), ..self.clone() }
    }

    /// The row ages only from the end of the run's waits, because an undo may need it then.
    pub(super) fn seen_ms(&self) -> i64 {
        self.claim_ms.unwrap_or_else(|| super::now_ms().saturating_add(self.keep_ms))
    }

    /// The branch.
    pub fn branch(&self) -> &str {
        &self.branch
    }

    /// The kind of the call.
    pub fn kind(&self) -> CallKind {
        self.kind
    }

    /// The number of this attempt, from 1. For display only: attempts may overtake each other.
    pub fn attempt(&self) -> u32 {
        self.attempt
    }

    /// The idempotency key, the same for all attempts. Pass it on to services that need such a key.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// A UUID for a provider, which is the same for all calls of the branch, also for its undo. A
    /// worker's function gets the same from its context.
    pub fn uuid_key(&self) -> String {
        uuid_of(&format!("{}/{}", self.gid, self.branch))
    }
}

/// The UUID that all SDKs make of a step's key. Some providers accept only version 4.
pub(crate) fn uuid_of(key: &str) -> String {
    let digest = Sha256::digest(key);
    uuid::Builder::from_random_bytes(std::array::from_fn(|at| digest[at])).into_uuid().to_string()
}

impl CallKind {
    const ALL: [Self; 6] =
        [Self::Do, Self::Undo, Self::Try, Self::Confirm, Self::Cancel, Self::Ask];
    const MUST: &str = "do, undo, try, confirm, cancel or ask";

    /// The name in the header.
    pub fn name(self) -> &'static str {
        match self {
            Self::Do => "do",
            Self::Undo => "undo",
            Self::Try => "try",
            Self::Confirm => "confirm",
            Self::Cancel => "cancel",
            Self::Ask => "ask",
        }
    }

    /// The branch whose row the call uses. For `ask` it is [`LOCAL`], because Handfast does not
    /// know the branch of the local transaction.
    fn concerns(self, branch: &str) -> &str {
        if self == Self::Ask { LOCAL } else { branch }
    }

    fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// The idempotency key of a request, also of one that is not from Handfast.
pub(crate) fn idempotency_key(headers: &HeaderMap) -> Result<String, BadCall> {
    let key = key(one(headers, KEY)?)?;
    // A key becomes a segment of a path, where these two have another meaning.
    match &*key {
        "." | ".." => Err(BadCall::Invalid { name: KEY, must: "something other than . and .." }),
        _ => Ok(key),
    }
}

fn keep_ms(headers: &HeaderMap) -> Result<i64, BadCall> {
    if !headers.contains_key(KEEP) {
        return Ok(0);
    }
    parse_keep_ms(one(headers, KEEP)?)
}

fn parse_keep_ms(header: &str) -> Result<i64, BadCall> {
    let ms = header.parse::<u64>().ok();
    let ms = ms.and_then(|ms| ms.min(KEEP_MS_MAX).try_into().ok());
    ms.ok_or(BadCall::Invalid { name: KEEP, must: "a number of milliseconds" })
}

fn name(header: &'static str, text: &str) -> Result<String, BadCall> {
    let must = "1 to 64 of letters, digits and . _ - :";
    let allowed = |b: u8| b.is_ascii_alphanumeric() || b"._-:".contains(&b);
    match (1..=NAME_BYTES_MAX).contains(&text.len()) && text.bytes().all(allowed) {
        true => Ok(text.into()),
        false => Err(BadCall::Invalid { name: header, must }),
    }
}

/// The draft of this header requires a string as defined for structured fields (RFC 8941): in
/// quotes, with `\` before each quote or backslash in the value. Most clients send the value
/// without quotes.
fn key(text: &str) -> Result<String, BadCall> {
    let key = match text.strip_prefix('"') {
        Some(quoted) => unquoted(quoted).map(|(key, _)| key),
        None => Some(text.into()).filter(|text: &String| !text.contains([' ', '"', '\\'])),
    };
    fitting(key)
}

fn fitting(key: Option<String>) -> Result<String, BadCall> {
    let fits = |key: &String| {
        (1..=KEY_BYTES_MAX).contains(&key.len()) && key.bytes().all(|b| matches!(b, b' '..=b'~'))
    };
    key.filter(fits).ok_or(BadCall::Invalid { name: KEY, must: "1 to 255 of visible ASCII" })
}
