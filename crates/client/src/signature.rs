//! Signatures. They prove that a call comes from Handfast, was sent recently and was not changed.
//!
//! If a resource has a signing secret, each call to it has the header `Handfast-Signature` with the
//! value `t=…,v1=…`. `t` is the time of sending in seconds since 1970. `v1` is the HMAC-SHA-256
//! under that secret, in hexadecimal, of eight lines with a line feed between them and none at the
//! end:
//!
//! ```text
//! the time           1700000000
//! the method         POST
//! path and query     /shop/bookings?room=7
//! the gid            order-42
//! the branch         hf1_bank_1_2s_0
//! the call           do
//! the attempt        3
//! SHA-256 of body    7f… in hexadecimal
//! ```
//!
//! Each attempt gets a new signature. None of the lines can contain a line feed, so no other values
//! can give the same text.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hmac::{Hmac, KeyInit, Mac};
use hyper::{HeaderMap, Method};
use sha2::{Digest, Sha256};

use crate::barrier::{
    BadCall,
    call::{ATTEMPT, BRANCH, CALL, TRANSACTION, one},
};

#[cfg(feature = "barrier-axum")]
mod axum;

#[cfg(feature = "barrier-axum")]
pub use self::axum::{Refused, SignatureLayer, SignatureService, Signed};

/// The default tolerance. It covers differing clocks and the time that a call is on its way.
pub const TOLERANCE: Duration = Duration::from_secs(300);

const SIGNATURE: &str = "handfast-signature";
/// A node signs with no shorter secret.
const SECRET_BYTES_MIN: usize = 16;

/// Why a request is not accepted as a call of Handfast.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BadSignature {
    /// A header is missing, repeated or wrong.
    #[error(transparent)]
    Header(#[from] BadCall),
    /// The call was signed too long ago, or the clocks differ too much.
    #[error("it was signed {0} s from now")]
    Stale(u64),
    /// The call was signed with another secret, or was changed after it was signed.
    #[error("the signature does not fit the request")]
    Wrong,
    /// The service's secret is short, blank or a placeholder such as `${NAME}`, so anybody could
    /// sign.
    #[error("the service has no signing secret: it is under 16 bytes, blank, or a placeholder")]
    NoSecret,
}

/// Verifies the signature of a request. `path` includes the query, as it was received.
///
/// The comparison takes constant time.
///
/// # Errors
/// The request is not from Handfast, is too old, or was changed; or `secret` is short, blank or a
/// placeholder. Answer 401, and do nothing.
pub fn verify(
    secret: &[u8],
    headers: &HeaderMap,
    method: &Method,
    path: &str,
    body: &[u8],
    now: SystemTime,
    tolerance: Duration,
) -> Result<(), BadSignature> {
    if is_unset(secret) {
        return Err(BadSignature::NoSecret);
    }
    let signature = Signature::read(one(headers, SIGNATURE)?)?;
    let now = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let apart = now.abs_diff(signature.seconds);
    if apart > tolerance.as_secs() {
        return Err(BadSignature::Stale(apart));
    }
    let code = code(secret, signature.seconds, headers, method, path, body)?;
    code.verify_slice(&signature.code).map_err(|_| BadSignature::Wrong)
}

/// Whether a secret can be guessed: it is short, or what a variable without a value leaves behind.
fn is_unset(secret: &[u8]) -> bool {
    let is_name = |text: &[u8]| {
        let is_allowed = |byte: &u8| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_');
        text.first().is_some_and(u8::is_ascii_uppercase) && text.iter().all(is_allowed)
    };
    let begins_with_variable = |text: &[u8]| {
        let end = text.iter().position(|byte| *byte == b'}');
        text.starts_with(b"{") && end.is_some_and(|end| is_name(&text[1..end]))
    };
    match secret.trim_ascii() {
        _ if secret.len() < SECRET_BYTES_MIN => true,
        b"None" | b"null" | b"undefined" => true,
        [b'$', b'{', .., b'}'] | [b'$', b'(', .., b')'] | [b'{', b'{', .., b'}', b'}'] => true,
        [b'$', name @ ..] | [b'%', name @ .., b'%'] if is_name(name) => true,
        // HMAC pads a key with zeros, so a key of zeros is the empty key.
        text if text.iter().all(|byte| *byte == 0) => true,
        text => text.split(|byte| *byte == b'$').skip(1).any(begins_with_variable),
    }
}

/// Signs a request that has the other headers of a call, as a node does.
#[cfg(feature = "testing")]
pub(crate) fn sign<B>(
    secret: &[u8],
    request: &mut hyper::Request<B>,
    body: &[u8],
) -> Result<(), BadCall> {
    let seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
    let code = code(secret, seconds, request.headers(), request.method(), path, body)?;
    let value = format!("t={seconds},v1={}", hex(&code.finalize().into_bytes()));
    request.headers_mut().insert(SIGNATURE, value.try_into().expect("it is visible ASCII"));
    Ok(())
}

fn code(
    secret: &[u8],
    seconds: u64,
    headers: &HeaderMap,
    method: &Method,
    path: &str,
    body: &[u8],
) -> Result<Hmac<Sha256>, BadCall> {
    let mut code = Hmac::<Sha256>::new_from_slice(secret).expect("a key may have any length");
    code.update(format!("{seconds}\n{method}\n{path}\n").as_bytes());
    for name in [TRANSACTION, BRANCH, CALL, ATTEMPT] {
        code.update(one(headers, name)?.as_bytes());
        code.update(b"\n");
    }
    code.update(hex(&Sha256::digest(body)).as_bytes());
    Ok(code)
}

/// Verifies the calls that a service receives. Its secrets are never printed.
///
/// A secret that has under 16 bytes, or is blank or a placeholder such as `${NAME}`, is left out,
/// with a warning in the log. If no other secret remains, every call is refused.
#[derive(Clone)]
pub struct Verifier {
    secrets: Vec<Vec<u8>>,
    tolerance: Duration,
}

crate::debug::by_name!(Verifier, tolerance);

impl Verifier {
    /// Accepts calls that were signed with this secret, at most [`TOLERANCE`] from now.
    pub fn new(secret: impl Into<Vec<u8>>) -> Self {
        Self { secrets: Vec::new(), tolerance: TOLERANCE }.or(secret)
    }

    /// Accepts calls with this secret too, for the time in which a new secret replaces an old one.
    pub fn or(mut self, secret: impl Into<Vec<u8>>) -> Self {
        let secret = secret.into();
        if is_unset(&secret) {
            tracing::warn!(
                "a signing secret is short, blank or a placeholder, and is left out: set it"
            );
        } else {
            self.secrets.push(secret);
        }
        self
    }

    /// Accepts calls whose time of signing differs from now by at most `tolerance`.
    pub fn tolerance(mut self, tolerance: Duration) -> Self {
        self.tolerance = tolerance;
        self
    }

    /// As [`verify`], with the clock of this machine.
    ///
    /// # Errors
    /// As [`verify`].
    pub fn verify(
        &self,
        headers: &HeaderMap,
        method: &Method,
        path: &str,
        body: &[u8],
    ) -> Result<(), BadSignature> {
        let (now, tolerance) = (SystemTime::now(), self.tolerance);
        let verify = |secret: &Vec<u8>| verify(secret, headers, method, path, body, now, tolerance);
        let mut found = Err(BadSignature::NoSecret);
        for secret in &self.secrets {
            found = verify(secret);
            if found != Err(BadSignature::Wrong) {
                break;
            }
        }
        found
    }
}

/// The header `Handfast-Signature`.
struct Signature {
    seconds: u64,
    code: [u8; 32],
}

impl Signature {
    fn read(text: &str) -> Result<Self, BadCall> {
        let wrong = BadCall::Invalid { name: SIGNATURE, must: "`t=` seconds `,v1=` 64 digits" };
        let read = || {
            let (seconds, code) = text.strip_prefix("t=")?.split_once(",v1=")?;
            let is_number = !seconds.is_empty() && seconds.bytes().all(|b| b.is_ascii_digit());
            let seconds = seconds.parse().ok().filter(|_| is_number)?;
            Some(Self { seconds, code: unhex(code)? })
        };
        read().ok_or(wrong)
    }
}

fn unhex(text: &str) -> Option<[u8; 32]> {
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let bytes =
        pairs.iter().map(|[high, low]| u8::try_from(digit(*high)? * 16 + digit(*low)?).ok());
    if rest.is_empty() { bytes.collect::<Option<Vec<u8>>>()?.try_into().ok() } else { None }
}

fn hex(bytes: &[u8]) -> String {
    let digit = |half: u8| char::from_digit(half.into(), 16).expect("half a byte is a digit");
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}
