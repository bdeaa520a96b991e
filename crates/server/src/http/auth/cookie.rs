//! The cookie of a browser that has logged in.
//!
//! It is the token and an expiry, encrypted with a key that is made from the token's digest. So
//! every node with that token can read it, and only a logout is stored. The cookie alone does not
//! tell the token. The digest alone, which is in the settings, does not make a cookie, as it would
//! if the cookie were only signed.
//!
//! The cookie of who has signed on is their JWT, which has its own expiry and signature, or else
//! an encrypted [session](super::session).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::http::{HeaderMap, HeaderValue, Uri, header};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use handfast_node::config::Token;
use ring::{
    aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    rand::{SecureRandom as _, SystemRandom},
};
use sha2::{Digest as _, Sha256};

use super::{Auth, ended_logins::short_digest, jwt::is_jwt, session};

/// How long a login lasts.
pub(super) const LIFETIME: Duration = Duration::from_secs(12 * 60 * 60);
/// Browsers drop a cookie of more than 4096 bytes.
pub(crate) const TOKEN_BYTES_MAX: usize = 2048;
pub(super) const JWT_BYTES_MAX: usize = 3900;
/// The port follows, because a browser sends the cookies of a host to all its ports.
const NAME: &str = "handfast_";
/// How many cookies of one request are tried.
const TRIED_MAX: usize = 8;

/// What a request's cookie holds.
pub(super) struct Cookie {
    /// The text of a token, a JWT or an encrypted session. It is not verified yet.
    pub secret: Vec<u8>,
    /// Only for a token. A JWT or a session has the id of its login in itself.
    pub login_id: Option<u64>,
}

/// The `Set-Cookie` that logs in with `secret`, which is the text of `token`.
pub(crate) fn set(auth: &Auth, request: &HeaderMap, token: &Token, secret: &[u8]) -> HeaderValue {
    header_for(auth, request, &seal(token, secret, now() + LIFETIME.as_secs()), LIFETIME)
}

/// The `Set-Cookie` that logs in with a verified JWT or an encrypted session, until it `expires`.
pub(crate) fn set_signed_on(
    auth: &Auth,
    request: &HeaderMap,
    value: &str,
    expires: u64,
) -> HeaderValue {
    let left = Duration::from_secs(expires.saturating_sub(now()));
    header_for(auth, request, value, left.min(LIFETIME))
}

/// The `Set-Cookie` that logs out.
pub(crate) fn clear(auth: &Auth, request: &HeaderMap) -> HeaderValue {
    header_for(auth, request, "", Duration::ZERO)
}

/// It has no `Path`: the browser then takes the folder of the request, with any prefix that a proxy
/// has put before it.
fn header_for(auth: &Auth, request: &HeaderMap, value: &str, lifetime: Duration) -> HeaderValue {
    let page = page(request);
    let is_https = auth.is_tls
        || page.as_ref().is_some_and(|page| page.scheme_str() == Some("https"))
        || request.get("x-forwarded-proto").is_some_and(|it| it.as_bytes().starts_with(b"https"));
    let (name, seconds) = (name(page.as_ref()), lifetime.as_secs());
    let secure = if is_https { "; Secure" } else { "" };
    let text = format!("{name}={value}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    HeaderValue::try_from(text).expect("it is ASCII")
}

/// The cookie with which the sender has logged in.
pub(super) fn find(request: &HeaderMap, tokens: &[Token]) -> Option<Cookie> {
    // A proxy may keep the browser from naming its page. Then any login will do.
    let own = page(request).map(|page| name(Some(&page)));
    let is_own = |name: &str| own.as_ref().map_or(name.starts_with(NAME), |own| own == name);
    let lines = request.get_all(header::COOKIE).iter();
    // The cookies of other programs on this host need not be ASCII.
    let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
    let mut values = pairs.filter(|(name, _)| is_own(name)).take(TRIED_MAX);
    let is_signed_on = |value: &[u8]| is_jwt(value) || session::is_sealed(value);
    values.find_map(|(_, value)| {
        if is_signed_on(value.as_bytes()) {
            return Some(Cookie { secret: value.into(), login_id: None });
        }
        let secret = tokens.iter().find_map(|token| open(token, value, now()))?;
        let login_id = short_digest(&URL_SAFE_NO_PAD.decode(value).ok()?);
        Some(Cookie { secret, login_id: Some(login_id) })
    })
}

/// The address of the page, as the browser sees it. `Host` may be that of a proxy's choice.
fn page(request: &HeaderMap) -> Option<Uri> {
    let address = request.get(header::ORIGIN).or_else(|| request.get(header::REFERER))?;
    Uri::try_from(address.as_bytes()).ok()
}

fn name(page: Option<&Uri>) -> String {
    match page.and_then(Uri::port_u16) {
        Some(port) => format!("{NAME}{port}"),
        None => format!("{NAME}login"),
    }
}

fn seal(token: &Token, secret: &[u8], expires: u64) -> String {
    seal_with(&key(token), secret, expires)
}

fn open(token: &Token, value: &str, now: u64) -> Option<Vec<u8>> {
    open_with(&key(token), value.as_bytes(), now)
}

fn key(token: &Token) -> LessSafeKey {
    derive_key("handfast login 1", &token.digest)
}

pub(super) fn seal_with(key: &LessSafeKey, secret: &[u8], expires: u64) -> String {
    let mut nonce = [0; NONCE_LEN];
    SystemRandom::new().fill(&mut nonce).expect("the system has random numbers");
    let mut text = [&expires.to_be_bytes(), secret].concat();
    key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut text)
        .expect("a token is short");
    URL_SAFE_NO_PAD.encode([&nonce, &*text].concat())
}

pub(super) fn open_with(key: &LessSafeKey, value: &[u8], now: u64) -> Option<Vec<u8>> {
    let mut bytes = URL_SAFE_NO_PAD.decode(value).ok()?;
    let (nonce, sealed) = bytes.split_first_chunk_mut()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let text = key.open_in_place(nonce, Aad::empty(), sealed).ok()?;
    let (expires, secret) = text.split_first_chunk()?;
    (now < u64::from_be_bytes(*expires)).then(|| secret.to_vec())
}

pub(super) fn derive_key(purpose: &str, secret: &[u8; 32]) -> LessSafeKey {
    let key = Sha256::new().chain_update(purpose).chain_update(secret).finalize();
    LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, &key).expect("it has 32 bytes"))
}

pub(crate) fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::auth::{CONSOLE, Role};

    fn token(secret: &str) -> Token {
        Token { name: "ada".into(), role: Role::Read, digest: Sha256::digest(secret).into() }
    }

    #[test]
    fn a_cookie_opens_with_its_token_until_it_expires() {
        for length in (0..=TOKEN_BYTES_MAX).step_by(128) {
            let secret = "s".repeat(length);
            let value = seal(&token(&secret), secret.as_bytes(), 100);
            assert!(value.len() < 4000);
            assert_eq!(open(&token(&secret), &value, 99), Some(secret.clone().into_bytes()));
            assert_eq!(open(&token(&secret), &value, 100), None);
            assert_eq!(open(&token("other"), &value, 99), None);
        }
    }

    #[test]
    fn a_cookie_that_is_changed_or_cut_does_not_open() {
        let (token, value) = (token("secret"), seal(&token("secret"), b"secret", 100));
        for at in 0..value.len() {
            let mut changed = value.clone();
            changed.replace_range(at..=at, if &value[at..=at] == "A" { "Q" } else { "A" });
            assert_eq!((open(&token, &changed, 0), open(&token, &value[..at], 0)), (None, None));
        }
    }

    #[tokio::test]
    async fn the_digest_alone_does_not_make_a_cookie() {
        let token = token("secret");
        let admit = async |secret: &[u8]| {
            let cookie = format!("{NAME}login={}", seal(&token, secret, u64::MAX));
            let headers = [(header::COOKIE, cookie), (CONSOLE, "1".into())];
            let headers = headers.map(|(name, value)| (name, value.parse().unwrap()));
            let auth = Auth::new(vec![token.clone()], false);
            let rights = auth.identify(&mut headers.into_iter().collect()).await;
            rights.map(|rights| rights.role).map_err(|refused| refused.wire().code.clone())
        };
        assert_eq!(admit(b"secret").await, Ok(Role::Read));
        assert_eq!(admit(&token.digest).await, Err("unauthorized".into()));
    }
}
