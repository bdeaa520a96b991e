//! The configuration and keys of an OpenID Connect issuer, and all requests to it.
//!
//! Nothing is fetched before it is needed, so a node starts while the issuer is away.

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use handfast_node::config::Oidc;
use handfast_participants::{
    Secret,
    http::{CallSettings, Caller},
    tls,
};
use jsonwebtoken::{Algorithm, DecodingKey, dangerous::insecure_decode_claims, jwk::Jwk};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, sleep_until, timeout},
};

use crate::http::{Problem, codes};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 2 << 20;
/// Kubernetes serves its keys only as the first of these.
const KEY_SET_TYPES: &str = "application/jwk-set+json, application/json";
/// Where an API server of Kubernetes has its keys, at each of its addresses.
const KUBERNETES_KEYS: &str = "/openid/v1/jwks";
/// After this time one request reads the keys again, while the others go on with them.
const KEYS_RENEWED_AFTER: Duration = Duration::from_secs(4 * 60);
/// After this time every request waits for that, so that a withdrawn key stops working.
const KEYS_FRESH: Duration = Duration::from_secs(5 * 60);
/// The least time between two tries to renew them.
const RENEWAL_PAUSE: Duration = Duration::from_secs(30);
/// How long they are used while the issuer does not answer.
const KEYS_LAST: Duration = Duration::from_secs(24 * 3600);
/// The least time between two fetches: anybody can send a JWT that names an unknown key.
const PAUSE: Duration = Duration::from_secs(1);
/// Every request waits for it while the issuer is away, and must still learn the cause in time.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);
/// Anybody can send a code, too.
const EXCHANGES_MAX: usize = 16;

pub(crate) struct Issuer {
    pub settings: Oidc,
    published: Mutex<Option<Arc<Published>>>,
    /// Held during a fetch, so that all requests share one.
    last_fetch: tokio::sync::Mutex<Option<Fetch>>,
    /// The end of the last fetch, if it has failed. Requests read it during the next one.
    failed_at: Mutex<Option<Instant>>,
    fetched: Notify,
    pub(super) exchanges: Semaphore,
    /// Whether the issuer has refused the client's secret as Basic, and taken it in the form.
    pub(super) wants_secret_in_form: AtomicBool,
}

struct Published {
    read_at: Instant,
    addresses: Addresses,
    keys: Arc<[SigningKey]>,
}

/// What the node needs of the issuer's configuration.
#[derive(Clone, Default, Deserialize)]
pub(super) struct Addresses {
    issuer: String,
    jwks_uri: String,
    authorization_endpoint: Option<String>,
    pub token_endpoint: Option<String>,
    pub userinfo_endpoint: Option<String>,
    #[serde(default)]
    pub token_endpoint_auth_methods_supported: Vec<String>,
}

impl Addresses {
    pub fn sign_in_page(&self) -> Option<&str> {
        let page = self.authorization_endpoint.as_deref();
        page.filter(|it| it.starts_with("https://") || it.starts_with("http://"))
    }
}

pub(super) struct SigningKey {
    id: Option<String>,
    /// Tells it from other keys, also from one that has the same id, or none.
    pub digest: u64,
    /// The only algorithm that it is for, if the issuer says so.
    pub algorithm: Option<Algorithm>,
    pub public: DecodingKey,
}

struct Fetch {
    began_at: Instant,
    ended_at: Instant,
    result: Result<(), String>,
}

impl Fetch {
    fn next_at(&self) -> Instant {
        self.ended_at + if self.result.is_ok() { PAUSE } else { PAUSE_AFTER_FAILURE }
    }
}

impl Issuer {
    pub(super) fn new(settings: Oidc) -> Self {
        let (published, last_fetch, failed_at, fetched, wants_secret_in_form) = Default::default();
        let exchanges = Semaphore::new(EXCHANGES_MAX);
        Self {
            settings,
            published,
            last_fetch,
            failed_at,
            fetched,
            exchanges,
            wants_secret_in_form,
        }
    }

    /// This issuer with new settings. It keeps its keys, because it may be away just now, and its
    /// proxy, because a change of that needs a restart.
    pub(super) fn reloaded(&self, mut settings: Oidc) -> Self {
        settings.proxy.clone_from(&self.settings.proxy);
        let published = self.published().filter(|_| settings.keys_url == self.settings.keys_url);
        Self { published: Mutex::new(published), ..Self::new(settings) }
    }

    /// Whether both give every JWT the same rights.
    pub(super) fn treats_alike(&self, other: &Self) -> bool {
        let (a, b) = (&self.settings, &other.settings);
        (&a.issuer, &a.keys_url, &a.audiences, &a.roles_claim, &a.grants)
            == (&b.issuer, &b.keys_url, &b.audiences, &b.roles_claim, &b.grants)
            && a.trusts_unverified == b.trusts_unverified
    }

    pub(super) fn keys(&self) -> Arc<[SigningKey]> {
        self.published().map(|it| Arc::clone(&it.keys)).unwrap_or_default()
    }

    fn published(&self) -> Option<Arc<Published>> {
        self.published.lock().clone().filter(|it| it.read_at.elapsed() < KEYS_LAST)
    }

    pub(super) fn has_key(&self, digest: u64) -> bool {
        self.keys().iter().any(|key| key.digest == digest)
    }

    /// Returns when the issuer no longer has this key. Meanwhile it keeps the keys fresh.
    pub(super) async fn until_withdrawn(self: Arc<Self>, digest: u64) {
        loop {
            let fetched = self.fetched.notified();
            if !self.has_key(digest) {
                return;
            }
            if timeout(RENEWAL_PAUSE, fetched).await.is_err() {
                // In a task, because a slow reader must not hold up a fetch that others wait for.
                let issuer = Arc::clone(&self);
                tokio::spawn(async move { issuer.renew_old_keys().await });
            }
        }
    }

    async fn renew_old_keys(&self) {
        let age = self.published().map(|it| it.read_at.elapsed());
        let Some(age) = age.filter(|age| *age >= KEYS_RENEWED_AFTER) else { return };
        let is_down = self.failed_at.lock().is_some_and(|at| at.elapsed() < 2 * RENEWAL_PAUSE);
        let last = match age >= KEYS_FRESH && !is_down {
            true => Some(self.last_fetch.lock().await),
            false => self.last_fetch.try_lock().ok(),
        };
        if let Some(mut last) = last
            && last.as_ref().is_none_or(|last| last.ended_at.elapsed() >= RENEWAL_PAUSE)
        {
            *last = Some(self.fetch().await);
        }
    }

    /// Reads the keys if they are old, or if none has this id.
    pub(super) async fn fetch_key(&self, id: Option<&str>) -> Result<(), Problem> {
        let asked_at = Instant::now();
        if self.keys().iter().any(|key| key.has_id(id)) {
            self.renew_old_keys().await;
            return Ok(());
        }
        let mut last = self.last_fetch.lock().await;
        // An earlier fetch may have missed a new key.
        let last = match &mut *last {
            Some(last) if last.began_at >= asked_at => last,
            last => {
                sleep_until(last.as_ref().map_or(asked_at, Fetch::next_at)).await;
                last.insert(self.fetch().await)
            }
        };
        last.result.clone().map_err(|why| self.unavailable(&why))
    }

    async fn fetch(&self) -> Fetch {
        let began_at = Instant::now();
        let result = self.read().await.and_then(|read| {
            let lack = format!("{} has no key for signatures", read.addresses.jwks_uri);
            let result = if read.keys.is_empty() { Err(lack) } else { Ok(()) };
            // Also a set without keys withdraws the earlier ones.
            *self.published.lock() = Some(Arc::new(read));
            result
        });
        *self.failed_at.lock() = result.is_err().then(Instant::now);
        self.fetched.notify_waiters();
        if let Err(why) = &result {
            let key = self.settings.key("issuer");
            tracing::warn!(why, "the keys of `{key}` could not be read");
        }
        Fetch { began_at, ended_at: Instant::now(), result }
    }

    async fn read(&self) -> Result<Published, String> {
        let Oidc { issuer, keys_url, .. } = &self.settings;
        let addresses = match keys_url {
            Some(url) => Addresses { jwks_uri: url.clone(), ..Addresses::default() },
            None => {
                let url = issuer.trim_end_matches('/').to_owned();
                let url = url + "/.well-known/openid-configuration";
                let read = self.get(&url, "application/json").await?;
                let read = Addresses::deserialize(read);
                let read = read.map_err(|why| format!("its configuration is invalid: {why}"))?;
                if read.issuer != *issuer {
                    return Err(format!("it calls itself {:?}", read.issuer));
                }
                read
            }
        };
        let set = self.key_set(&addresses.jwks_uri).await?;
        let keys = set["keys"].as_array();
        let keys = keys.ok_or_else(|| format!("{} is not a set of keys", addresses.jwks_uri))?;
        // An issuer may also have keys of kinds that the node does not know.
        let keys = keys.iter().filter_map(SigningKey::of).collect();
        Ok(Published { read_at: Instant::now(), addresses, keys })
    }

    pub(super) async fn addresses(&self) -> Result<Addresses, Problem> {
        self.fetch_key(None).await?;
        Ok(self.published().map(|it| it.addresses.clone()).unwrap_or_default())
    }

    async fn key_set(&self, url: &str) -> Result<Value, String> {
        if self.settings.token.is_none() || self.may_get_token(url) {
            return self.get(url, KEY_SET_TYPES).await;
        }
        // Kubernetes names the address of one API server, which must not get the token.
        let mut at_issuer = String::new();
        if url.ends_with(KUBERNETES_KEYS) {
            // With the issuer's path, because the root of its host may serve another cluster.
            let own = self.settings.issuer.trim_end_matches('/').to_owned() + KUBERNETES_KEYS;
            match self.get(&own, KEY_SET_TYPES).await {
                Ok(set) if set["keys"].is_array() => return Ok(set),
                Ok(_) => {}
                Err(why) => at_issuer = format!("{why}; "),
            }
        }
        self.get(url, KEY_SET_TYPES).await.map_err(|why| {
            let (token, keys_url) =
                (self.settings.key("token_file"), self.settings.key("keys_url"));
            format!(
                "{at_issuer}{why}; `{token}` is not sent there, because that is not the issuer's \
                 origin: to send it, set `{keys_url}` to that address"
            )
        })
    }

    /// The token is a credential, so it goes only to origins that the operator has written down.
    fn may_get_token(&self, url: &str) -> bool {
        let named = self.settings.keys_url.iter().chain([&self.settings.issuer]);
        origin(url).is_some_and(|wanted| named.filter_map(|it| origin(it)).any(|it| it == wanted))
    }

    async fn get(&self, url: &str, accept: &'static str) -> Result<Value, String> {
        let token = self.settings.token.clone().filter(|_| self.may_get_token(url));
        let headers = HeaderMap::from_iter([(header::ACCEPT, HeaderValue::from_static(accept))]);
        match self.send(Method::GET, url, token, headers, String::new()).await? {
            (StatusCode::OK, Value::Null) => Err(format!("{url} did not answer with JSON")),
            (StatusCode::OK, body) => Ok(body),
            (status, _) if status.is_redirection() => {
                Err(format!("{url} answered {status}, and redirects are not followed"))
            }
            (status, _) => Err(format!("{url} answered {status}")),
        }
    }

    pub(super) fn unavailable(&self, why: &str) -> Problem {
        let key = self.settings.key("issuer");
        Problem::new(&codes::ISSUER_UNAVAILABLE, format!("`{key}`: {why}"))
    }

    /// One request in a connection of its own: they are rare.
    pub(super) async fn send(
        &self,
        method: Method,
        url: &str,
        token: Option<Secret>,
        mut headers: HeaderMap,
        body: String,
    ) -> Result<(StatusCode, Value), String> {
        let uri: Uri = url.parse().unwrap_or_default();
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.authority())
        else {
            return Err(format!("{url:?} is not an address"));
        };
        let caller = Caller::new(CallSettings {
            url: &format!("{scheme}://{host}"),
            token,
            tls: tls::trusting(self.settings.ca_file.as_deref())?,
            connections_max: 1,
            connect_timeout: ANSWER_WITHIN,
        })?
        .through(self.settings.proxy.as_ref());
        headers.entry(header::ACCEPT).or_insert(HeaderValue::from_static("application/json"));
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let request = caller.request(method, path, headers, body.into())?;
        let answer = caller.send(request, RESPONSE_BYTES_MAX, ANSWER_WITHIN).await;
        caller.close().await;
        let answer = answer.map_err(|why| format!("{url}: {why}"))?;
        if !answer.is_whole && answer.status.is_success() {
            let limit = RESPONSE_BYTES_MAX >> 20;
            return Err(format!("{url} sent more than the limit of {limit} MiB: let it send less"));
        }
        // UserInfo may come as a JWT. It needs no signature here, since it comes from the issuer.
        let body = serde_json::from_slice(&answer.body).ok();
        let body = body.or_else(|| insecure_decode_claims(answer.body.trim_ascii()).ok());
        Ok((answer.status, body.unwrap_or_default()))
    }
}

impl SigningKey {
    fn of(published: &Value) -> Option<Self> {
        let signs =
            |operations: &Vec<Value>| operations.iter().any(|it| it == "verify" || it == "sign");
        if published.get("use").is_some_and(|it| it != "sig")
            || !published["key_ops"].as_array().is_none_or(signs)
            || published["kty"] == "oct"
        {
            return None;
        }
        let numbers = ["n", "e", "x", "y"].map(|name| published[name].as_str().unwrap_or_default());
        let digest = Sha256::digest(numbers.join("."));
        Some(Self {
            digest: u64::from_be_bytes(*digest.first_chunk()?),
            id: published["kid"].as_str().map(Into::into),
            algorithm: published["alg"].as_str().map(str::parse).transpose().ok()?,
            public: DecodingKey::from_jwk(&Jwk::deserialize(published).ok()?).ok()?,
        })
    }

    /// A JWT that names no key may have any.
    pub(super) fn has_id(&self, id: Option<&str>) -> bool {
        id.is_none() || self.id.as_deref() == id
    }
}

/// The scheme, host and port of an address, in one spelling.
fn origin(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let (scheme, host) = (uri.scheme_str()?, uri.host()?.to_ascii_lowercase());
    let port = uri.port_u16().unwrap_or(if scheme == "https" { 443 } else { 80 });
    Some(format!("{scheme}://{host}:{port}"))
}
