//! Validates requests for locks, and converts them to the types of the lock's state machine.
//! `requests.rs` calls the checks first, so an invalid request changes nothing.
//!
//! This file also writes and parses the id of a lease. The id includes a digest with a secret, so
//! that only the holder can renew or release the lease.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use handfast_core::lock::{Mode, Wanted};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;
use sha2::{Digest as _, Sha256};

/// Longest name of a lock, in bytes.
const NAME_BYTES_MAX: usize = 200;
/// Longest name of an owner or a request, in bytes.
const OWNER_BYTES_MAX: usize = 200;
/// The range of a TTL, in milliseconds. A holder that works for longer renews its lease.
const TTL_MS: (u64, u64) = (100, 24 * 60 * 60 * 1_000);
const TTL_MS_DEFAULT: u64 = 30_000;
/// The longest wait of one request. A client that wants to wait for longer asks again.
pub(super) const WAIT_MS_MAX: u64 = 10 * 60 * 1_000;
const DELAY_MS_MAX: u64 = 60 * 60 * 1_000;
const PERMITS_MAX: u32 = 10_000;
const LIMIT_MAX: usize = 1_000;

/// Checks the name of a lock.
///
/// # Errors
/// What is wrong with it.
pub fn name(name: &str) -> Result<Arc<str>, Problem> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-:/@+=".contains(c);
    let why = match name.chars().find(|c| !is_allowed(*c)) {
        _ if name.is_empty() => "it is empty".into(),
        _ if name.len() > NAME_BYTES_MAX => format!("it is longer than {NAME_BYTES_MAX} bytes"),
        Some(c) => format!("it holds {c:?}; allowed are letters, digits and . _ - : / @ + ="),
        // Most clients and proxies change such paths, so they would name another lock.
        None if name.split('/').any(|part| matches!(part, "" | "." | "..")) => {
            "a part between slashes is empty, `.` or `..`".into()
        }
        None => return Ok(name.into()),
    };
    let shown: String = name.chars().take(64).collect();
    Err(Problem::new(&codes::BAD_LOCK, format!("a lock cannot be called {shown:?}: {why}")))
}

/// Checks a request for a lock. Returns also how long it waits.
pub(super) fn acquire(wanted: wire::AcquireLock) -> Result<(Wanted, u64), Problem> {
    let wire::AcquireLock { owner, ttl_ms, wait_ms, mode, request, delay_ms } = wanted;
    let request = match request {
        Some(request) => text("request", request)?,
        None => uuid::Uuid::now_v7().to_string().into(),
    };
    let owner = owner.map_or(Ok(request.clone()), |owner| text("owner", owner))?;
    let ttl_ms = Some(ttl(ttl_ms)?.unwrap_or(TTL_MS_DEFAULT));
    let delay_ms = within("delay_ms", delay_ms.unwrap_or(0), (0, DELAY_MS_MAX))?;
    let wait_ms = within("wait_ms", wait_ms.unwrap_or(0), (0, WAIT_MS_MAX))?;
    Ok((Wanted { request, owner, mode: self::mode(mode)?, ttl_ms, delay_ms }, wait_ms))
}

/// Checks a TTL.
pub(super) fn ttl(ttl_ms: Option<u64>) -> Result<Option<u64>, Problem> {
    ttl_ms.map(|ttl_ms| within("ttl_ms", ttl_ms, TTL_MS)).transpose()
}

/// Checks the length of a page.
pub(super) fn limit(limit: Option<usize>) -> Result<(), Problem> {
    match limit {
        Some(limit) if !(1..=LIMIT_MAX).contains(&limit) => {
            let detail = format!("`limit` is {limit}; the range is 1 to {LIMIT_MAX}");
            Err(Problem::new(&codes::BAD_QUERY, detail))
        }
        _ => Ok(()),
    }
}

fn mode(mode: wire::LockMode) -> Result<Mode, Problem> {
    Ok(match mode {
        wire::LockMode::Exclusive => Mode::Exclusive,
        wire::LockMode::Shared => Mode::Shared,
        wire::LockMode::Permits(wire::Permits { permits, of }) => {
            if permits == 0 || permits > of || of > PERMITS_MAX {
                let detail = format!(
                    "{permits} permits of {of}: request at least 1 and at most the total, and \
                     the total is at most {PERMITS_MAX}"
                );
                return Err(Problem::new(&codes::BAD_LOCK, detail));
            }
            Mode::Permits { permits, of }
        }
    })
}

fn text(field: &str, text: String) -> Result<Box<str>, Problem> {
    let why = match text.len() {
        0 => "is empty".into(),
        length if length > OWNER_BYTES_MAX => format!("is longer than {OWNER_BYTES_MAX} bytes"),
        _ if text.contains(char::is_control) => "holds a control character".into(),
        _ => return Ok(text.into()),
    };
    Err(Problem::new(&codes::BAD_LOCK, format!("`{field}` {why}")))
}

fn within(field: &str, ms: u64, (min, max): (u64, u64)) -> Result<u64, Problem> {
    if (min..=max).contains(&ms) {
        return Ok(ms);
    }
    let detail = format!("`{field}` is {ms}; the range is {min} to {max}");
    let cure = "Choose a time in the range. A lease can be renewed as often as needed.";
    Err(Problem::new(&codes::TIMEOUT_OUT_OF_RANGE, detail).cure(cure))
}

/// Identifies a lease: its token is unique for its lock.
pub(super) struct LeaseId {
    pub(super) token: u64,
    pub(super) lock: Arc<str>,
}

impl LeaseId {
    /// The token and the lock that a text names. Anybody can make up such a text.
    pub(super) fn claimed(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        parts.next().zip(parts.next()).and_then(|(token, lock)| {
            let lock = String::from_utf8(BASE64.decode(lock).ok()?).ok()?;
            Some(Self { token: token.parse().ok()?, lock: name(&lock).ok()? })
        })
    }

    /// Reads the text that the lease's holder got.
    pub(super) fn parse(text: &str, secret: u64) -> Result<Self, Problem> {
        let shown = || text.chars().take(64).collect::<String>();
        Self::claimed(text).filter(|id| id.text(secret) == text).ok_or_else(|| {
            Problem::new(&codes::NO_SUCH_LEASE, format!("{:?} is not a lease", shown()))
        })
    }

    /// The text for the lease's holder. Token and lock are known to others; its last part is not.
    pub(super) fn text(&self, secret: u64) -> String {
        let lock = self.lock.as_bytes();
        let digest = Sha256::new().chain_update(secret.to_be_bytes());
        let digest = digest.chain_update(self.token.to_be_bytes()).chain_update(lock).finalize();
        format!("{}.{}.{}", self.token, BASE64.encode(lock), BASE64.encode(&digest[..8]))
    }
}
