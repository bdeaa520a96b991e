//! Access control: bearer tokens with roles, and protection against web pages that send requests
//! through a browser.

mod claims;
mod code_flow;
pub(crate) mod cookie;
mod ended_logins;
mod issuer;
pub(crate) mod jwt;
mod logout;
mod session;
mod signatures;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::{Arc, LazyLock},
};

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use handfast_node::config::{Oidc, Speaks, Token};
pub use handfast_node::config::{Role, Scope};
use sha2::{Digest, Sha256};

pub(crate) use self::ended_logins::ListStorage;
use self::{
    code_flow::SignedIn,
    ended_logins::EndedLogins,
    issuer::Issuer,
    jwt::Audience,
    session::{Session, SessionSecret},
};
use super::{Problem, codes};

/// Marks a request of the console. A page of another origin cannot set it: the browser would ask
/// first, and is never given leave.
pub(crate) const CONSOLE: HeaderName = HeaderName::from_static("handfast-console");
/// How the browser's page relates to the address that it calls. No script can set it.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// The host name of this machine, as the system reports it. It is never looked up on the network.
/// It may be empty.
static OWN_NAME: LazyLock<String> = LazyLock::new(|| {
    handfast_participants::http::host_name().trim_end_matches('.').to_ascii_lowercase()
});

/// The sender of a request: the name of its token, or `anonymous` if there are no tokens.
#[derive(Clone, Debug)]
pub struct Caller(pub String);

/// Who has sent a request, and what they may do.
#[derive(Clone, Debug)]
pub(crate) struct Rights {
    pub caller: Caller,
    pub role: Role,
    pub scope: Scope,
    /// Whether they see data, and not only states and names.
    pub sees_payloads: bool,
    /// When their JWT expires, in seconds since 1970. A configured token does not.
    pub expires: Option<u64>,
    /// What was verified of a caller who has signed on.
    session: Option<Arc<Session>>,
    /// The id under which a logout lists their cookie or JWT. A configured token has none.
    login_id: Option<u64>,
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denied {
    /// The token is missing or unknown.
    Unauthorized,
    /// The role of the token is too low.
    Forbidden {
        /// The role that is needed.
        needed: Role,
    },
    /// A web page of another origin sends the request through a browser.
    CrossOrigin,
    /// A header on which the treatment of the request depends is there twice. A proxy before this
    /// server may have used the other value.
    Twice(HeaderName),
}

impl From<Denied> for Problem {
    fn from(denied: Denied) -> Self {
        match denied {
            Denied::Unauthorized => {
                Self::new(&codes::UNAUTHORIZED, "the request has no token, or an unknown one")
            }
            Denied::Forbidden { needed } => Self::new(
                &codes::FORBIDDEN,
                format!("this needs a token of role `{}`", needed.name()),
            ),
            Denied::CrossOrigin => Self::new(
                &codes::CROSS_ORIGIN,
                "its `Origin` or `Host` is not an address of this server",
            ),
            Denied::Twice(name) => {
                Self::new(&codes::DOUBLED_HEADER, format!("the header `{name}` comes twice"))
            }
        }
    }
}

/// Decides which requests are allowed.
#[derive(Clone)]
pub struct Auth {
    tokens: Vec<Token>,
    scopes: BTreeMap<String, Scope>,
    without_payloads: BTreeSet<String>,
    issuers: Vec<Arc<Issuer>>,
    session_secret: SessionSecret,
    ended_logins: EndedLogins,
    /// Their errors may repeat a transaction's input.
    databases: BTreeSet<String>,
    /// The resources of workers, whose exceptions may quote whatever their functions have read.
    workers: BTreeSet<String>,
    /// Without tokens, only requests from this machine are allowed. They must also name this
    /// machine as `Host`, because a browser can be tricked into using another name for it (DNS
    /// rebinding).
    local_only: bool,
    is_tls: bool,
}

impl Auth {
    /// Allows requests with one of these tokens. If there are none, allows all requests, or with
    /// `local_only` only those from this machine.
    pub fn new(tokens: Vec<Token>, local_only: bool) -> Self {
        let local_only = tokens.is_empty() && local_only;
        Self {
            tokens,
            scopes: BTreeMap::new(),
            without_payloads: BTreeSet::new(),
            issuers: Vec::new(),
            session_secret: SessionSecret::default(),
            ended_logins: EndedLogins::default(),
            databases: BTreeSet::new(),
            workers: BTreeSet::new(),
            local_only,
            is_tls: false,
        }
    }

    /// Limits the tokens with these names to their scopes.
    pub fn with_scopes(self, scopes: BTreeMap<String, Scope>) -> Self {
        Self { scopes, ..self }
    }

    /// The scope of the token with this name.
    pub fn scope_of(&self, token: &str) -> Scope {
        self.scopes.get(token).cloned().unwrap_or_default()
    }

    /// Who may call a node over the network.
    pub(crate) fn of(config: &handfast_node::Config) -> Self {
        let databases = config.resources.iter().filter(|it| matches!(it.speaks, Speaks::Sql(_)));
        let workers = config.resources.iter().filter(|it| it.has_workers()).map(|it| &*it.name);
        let issuers = config.oidc.iter().flat_map(Oidc::each);
        Self {
            tokens: config.tokens.clone(),
            scopes: config.scopes.clone(),
            without_payloads: config.without_payloads.clone(),
            issuers: issuers.map(|settings| Arc::new(Issuer::new(settings.clone()))).collect(),
            session_secret: SessionSecret::default(),
            ended_logins: EndedLogins::default(),
            databases: databases.map(|resource| resource.name.clone()).collect(),
            workers: workers.chain([handfast_node::config::WORKERS]).map(Into::into).collect(),
            local_only: !config.needs_tokens() && !config.allow_remote_without_auth,
            is_tls: config.tls.is_some(),
        }
    }

    /// Keeps from the settings before a reload: the logins, and each issuer's keys and proxy.
    pub(crate) fn succeed(&mut self, earlier: &Self) {
        self.session_secret = earlier.session_secret.clone();
        self.ended_logins = earlier.ended_logins.clone();
        for issuer in &mut self.issuers {
            if let Some(earlier) = earlier.issuer(&issuer.settings.issuer) {
                *issuer = Arc::new(earlier.reloaded(issuer.settings.clone()));
            }
        }
    }

    /// Makes sessions valid at all nodes that have this secret, also after reloads.
    pub(crate) fn share_sessions(&self, secret: [u8; 32]) {
        self.session_secret.set(secret);
    }

    /// Whether a caller that `other` has admitted has the same token and rights here.
    pub(crate) fn treats_alike(&self, other: &Self, admitted: &Rights) -> bool {
        if let Some(session) = &admitted.session {
            let both = self.issuer(&session.issuer).zip(other.issuer(&session.issuer));
            return both.is_some_and(|(a, b)| a.treats_alike(b));
        }
        let name = &admitted.caller.0;
        let rights = |auth: &Self| {
            let token = auth.tokens.iter().find(|token| token.name == *name);
            let limits = (auth.scope_of(name), auth.without_payloads.contains(name));
            (auth.has_tokens(), token.map(|it| (it.digest, it.role)), limits)
        };
        rights(self) == rights(other)
    }

    /// Returns when the issuer has withdrawn the key by which a caller was admitted.
    pub(crate) async fn until_key_is_withdrawn(&self, admitted: &Rights) {
        let found = admitted.session.as_ref().and_then(|session| {
            let issuer = self.issuers.iter().find(|it| it.settings.issuer == session.issuer)?;
            Some((Arc::clone(issuer), session.key_digest))
        });
        match found {
            Some((issuer, digest)) => issuer.until_withdrawn(digest).await,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn has_tokens(&self) -> bool {
        !self.tokens.is_empty() || !self.issuers.is_empty()
    }

    /// The issuer whose JWTs have this `iss`.
    fn issuer(&self, iss: &str) -> Option<&Issuer> {
        self.issuers.iter().map(|it| &**it).find(|it| it.settings.issuer == iss)
    }

    /// Whether the text of a resource's errors needs the role `write`.
    pub(crate) fn has_private_errors(&self, resource: &str) -> bool {
        self.databases.contains(resource) || self.workers.contains(resource)
    }

    /// Checks whether a request with these headers is allowed, if it needs this role.
    ///
    /// # Errors
    /// Why not. Nothing has happened.
    pub fn admit(&self, headers: &HeaderMap, needed: Role) -> Result<Caller, Denied> {
        let rights = self.rights_of_token(self.secret(headers)?).ok_or(Denied::Unauthorized)?;
        rights.check(needed)?;
        Ok(rights.caller)
    }

    /// The rights of whoever has sent these headers. The console may show its cookie.
    pub(crate) async fn identify(&self, headers: &mut HeaderMap) -> Result<Rights, Problem> {
        if headers.contains_key(CONSOLE) {
            // In a box, because every request's future would have its size.
            return Box::pin(self.identify_console(headers)).await;
        }
        self.verify(self.secret(headers)?).await
    }

    /// The rights of a bearer token. For a JWT, it may have to wait for the issuer's keys.
    pub(crate) async fn verify(&self, secret: &[u8]) -> Result<Rights, Problem> {
        match self.rights_of_token(secret) {
            Some(rights) => Ok(rights),
            // In a box, because every request's future would have its size.
            None => Box::pin(self.rights_by_issuer(secret)).await,
        }
    }

    async fn rights_by_issuer(&self, secret: &[u8]) -> Result<Rights, Problem> {
        let rights = if self.issuers.is_empty() {
            return Err(Denied::Unauthorized.into());
        } else if jwt::is_jwt(secret) {
            let verified = jwt::verify(&self.issuers, secret, Audience::Configured).await?;
            Session::of(&verified)?.rights(verified.issuer)?
        } else if session::is_sealed(secret) {
            self.session_secret.open(&self.issuers, secret).await?
        } else {
            return Err(Denied::Unauthorized.into());
        };
        // A copy of a cookie is also a bearer token.
        self.check_login(&rights).await?;
        Ok(self.with_distinct_name(rights))
    }

    /// The audit trail must not take a person for a token, or for a caller of another issuer.
    fn with_distinct_name(&self, mut rights: Rights) -> Rights {
        let name = &rights.caller.0;
        let is_own = |it: &Oidc| rights.session.as_ref().is_some_and(|of| of.issuer == it.issuer);
        let mut others = self.issuers.iter().map(|it| &it.settings).filter(|it| !is_own(it));
        let prefix = name.split_once(':').map(|(prefix, _)| prefix);
        if self.tokens.iter().any(|token| token.name == *name) {
            rights.caller.0 += " (signed on)";
        } else if prefix.is_some() && others.any(|it| it.name.as_deref() == prefix) {
            // No issuer's name is empty, so no other caller's name begins like this.
            rights.caller.0.insert(0, ':');
        }
        rights
    }

    /// Where a browser signs in, with these parameters; `None` if no issuer has such a page.
    pub(crate) async fn sign_in_page(
        &self,
        query: &[(&str, &str)],
    ) -> Result<Option<String>, Problem> {
        match code_flow::console_issuer(&self.issuers).await? {
            Some(issuer) => code_flow::page(issuer, query).await,
            None => Ok(None),
        }
    }

    /// Signs in the browser whose code is among `fields`, and whose ID token has this `nonce`.
    pub(crate) async fn sign_in(
        &self,
        fields: &[(&str, &str)],
        nonce: &str,
    ) -> Result<(Rights, Option<String>), Problem> {
        let issuer = code_flow::console_issuer(&self.issuers).await?.ok_or_else(|| {
            Problem::new(&codes::UNAUTHORIZED, "this node has no single sign-on for browsers")
                .cure("Log in with a token.")
        })?;
        let SignedIn { rights, id_token } = code_flow::finish(issuer, fields, nonce).await?;
        Ok((self.with_distinct_name(rights), id_token))
    }

    /// The cookie's value for a caller who has signed on: `jwt` if that fits, or else the session.
    pub(crate) fn signed_on_cookie(&self, rights: &Rights, jwt: Option<&str>) -> Option<String> {
        let session = rights.session.as_ref()?;
        match jwt.filter(|jwt| jwt.len() <= cookie::JWT_BYTES_MAX) {
            Some(jwt) => Some(jwt.into()),
            None => Some(self.session_secret.seal(self.issuer(&session.issuer)?, session)),
        }
    }

    /// The bearer token of a request that is not refused for its other headers; it may be empty.
    fn secret<'h>(&self, headers: &'h HeaderMap) -> Result<&'h [u8], Denied> {
        self.check_origin(headers)?;
        let given = only(headers, header::AUTHORIZATION)?;
        only(headers, header::CONTENT_TYPE)?;
        Ok(given.and_then(bearer).unwrap_or_default())
    }

    fn rights_of_token(&self, secret: &[u8]) -> Option<Rights> {
        let of_token = |name: &str, role| Rights {
            caller: Caller(name.into()),
            role,
            scope: self.scope_of(name),
            sees_payloads: !self.without_payloads.contains(name),
            expires: None,
            session: None,
            login_id: None,
        };
        if !self.has_tokens() {
            return Some(of_token("anonymous", Role::Operate));
        }
        let token = self.token_of(secret).filter(|_| !secret.is_empty())?;
        Some(of_token(&token.name, token.role))
    }

    pub(crate) fn token_of(&self, secret: &[u8]) -> Option<&Token> {
        let digest: [u8; 32] = Sha256::digest(secret).into();
        // All tokens are compared, so that the duration does not show which one was similar.
        // A secret that was given to two tokens by mistake gets the lower role.
        self.tokens.iter().filter(|token| same(&token.digest, &digest)).min_by_key(|it| it.role)
    }

    pub(crate) fn check_origin(&self, headers: &HeaderMap) -> Result<(), Denied> {
        let text = |name| {
            let value = only(headers, name)?;
            Ok(value.map(|value| value.to_str().unwrap_or("?")))
        };
        let host = text(header::HOST)?;
        let is_console = headers.contains_key(CONSOLE);
        let site = if is_console { text(FETCH_SITE)? } else { None };
        if site.is_some_and(|site| site != "same-origin") {
            return Err(Denied::CrossOrigin);
        }
        if let Some(origin) = text(header::ORIGIN)? {
            let (_, page) = origin.split_once("://").ok_or(Denied::CrossOrigin)?;
            // A proxy may have replaced `Host`. Then the browser or the proxy must say that the
            // page is the node's own, and its name counts in the place of `Host`.
            let is_proxied = is_console
                && (site.is_some() || headers.get(FORWARDED_HOST).is_some_and(|it| it == page))
                && (!self.local_only || is_local_name(page, &OWN_NAME));
            if host != Some(page) && !is_proxied {
                return Err(Denied::CrossOrigin);
            }
        }
        match host {
            Some(host) if self.local_only && !is_local_name(host, &OWN_NAME) => {
                Err(Denied::CrossOrigin)
            }
            _ => Ok(()),
        }
    }
}

impl Rights {
    pub(crate) fn check(&self, needed: Role) -> Result<(), Denied> {
        if self.role < needed { Err(Denied::Forbidden { needed }) } else { Ok(()) }
    }
}

fn bearer(authorization: &HeaderValue) -> Option<&[u8]> {
    let (scheme, secret) = authorization.as_bytes().split_at_checked("Bearer ".len())?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then_some(secret)
}

/// The value of a header, which must not be there twice.
fn only(headers: &HeaderMap, name: HeaderName) -> Result<Option<&HeaderValue>, Denied> {
    let mut values = headers.get_all(&name).iter();
    let value = values.next();
    match values.next() {
        Some(_) => Err(Denied::Twice(name)),
        None => Ok(value),
    }
}

pub(crate) fn same(a: &[u8; 32], b: &[u8; 32]) -> bool {
    let differing = a.iter().zip(b).fold(0, |acc, (a, b)| acc | (a ^ b));
    std::hint::black_box(differing) == 0
}

/// Whether a `Host` can only mean this machine, whose host name is `own`. Any other name may have
/// been made to point here by somebody else.
fn is_local_name(host: &str, own: &str) -> bool {
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    let is_loopback = |ip: IpAddr| ip.is_loopback();
    let name_is = |name: &str| {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        name == "localhost" || name.ends_with(".localhost") || !own.is_empty() && name == own
    };
    name_is(name)
        || host.parse::<SocketAddr>().is_ok_and(|a| is_loopback(a.ip()))
        || name.parse::<IpAddr>().is_ok_and(is_loopback)
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(is_loopback)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_local_by_its_own_name_too() {
        for host in ["db1", "db1:7500", "DB1.:7500", "localhost:7500", "127.0.0.1:7500", "[::1]:1"]
        {
            assert!(is_local_name(host, "db1"), "{host}");
        }
        for host in ["db2:7500", "db1.example.org", "a.db1", "10.0.0.1:7500", "", ":7500"] {
            assert!(!is_local_name(host, "db1"), "{host}");
            assert!(!is_local_name(host, ""), "{host}");
        }
    }

    #[test]
    fn without_tokens_a_request_may_name_this_machine() {
        let host = format!("{}:7500", *OWN_NAME);
        let headers = [(header::HOST, HeaderValue::from_str(&host).unwrap())];
        let caller = Auth::new(Vec::new(), true).admit(&headers.into_iter().collect(), Role::Write);
        assert_eq!(caller.is_ok(), !OWN_NAME.is_empty(), "{host}");
    }
}
