//! What the node has verified of a caller who has signed on.
//!
//! A browser's cookie is normally its ID token. If that token is too long, or the role came from
//! elsewhere, the cookie is the session itself, encrypted. It holds the one value that gave the
//! role, and not the role, so changed settings apply to it at once.

use std::sync::Arc;

use arc_swap::ArcSwap;
use ring::{
    aead::LessSafeKey,
    rand::{SecureRandom as _, SystemRandom},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    Caller, Rights,
    claims::{self, NoRole},
    cookie,
    ended_logins::{Entry, short_digest},
    issuer::Issuer,
    jwt::{self, LEEWAY_S, VerifiedJwt},
};
use crate::http::{Problem, codes};

/// Begins an encrypted session.
const PREFIX: &str = "session.";

/// A caller who has signed on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Session {
    /// The claim `iss`.
    pub issuer: String,
    key_id: Option<String>,
    pub(super) key_digest: u64,
    caller: String,
    /// Whether `caller` was named for a scope, which needs a name that nobody else can choose.
    is_named_for_scope: bool,
    /// The value of the roles' claim that gives the role.
    role_value: String,
    /// In seconds since 1970.
    expires: u64,
    /// That of its JWT. A node of 0.6.0 leaves it out.
    #[serde(default)]
    login_id: u64,
    /// Of the claim `sub`, which a user cannot change.
    #[serde(default)]
    subject_digest: u64,
}

/// The secret with which sessions are encrypted. Clones share it. It is random until a store
/// gives all its nodes the same one.
#[derive(Clone)]
pub(crate) struct SessionSecret(Arc<ArcSwap<[u8; 32]>>);

impl Session {
    /// The session of a JWT whose own claims give the role.
    pub(super) fn of(jwt: &VerifiedJwt<'_>) -> Result<Self, Problem> {
        Self::with_roles_in(jwt, &jwt.claims)?.map_err(|why| no_role(jwt, why, ""))
    }

    /// The session of a JWT, with the role that `claims` of the same subject give. The outer error
    /// is final; after the inner one, other claims may still give a role.
    pub(super) fn with_roles_in(
        jwt: &VerifiedJwt<'_>,
        claims: &Value,
    ) -> Result<Result<Self, NoRole>, Problem> {
        let settings = &jwt.issuer.settings;
        let (grant, value) = match claims::grant(settings, claims) {
            Ok(found) => found,
            Err(why) => return Ok(Err(why)),
        };
        let named = if claims::has_name(settings, &jwt.claims) { &jwt.claims } else { claims };
        let is_named_for_scope = !grant.scope.is_all();
        let caller = claims::caller_name(settings, named, is_named_for_scope)?;
        let subject_digest = short_digest(jwt.claims["sub"].as_str().unwrap_or(&caller).as_bytes());
        Ok(Ok(Self {
            issuer: settings.issuer.clone(),
            key_id: jwt.key_id.clone(),
            key_digest: jwt.key_digest,
            caller,
            is_named_for_scope,
            role_value: value.into(),
            expires: jwt.claims["exp"].as_f64().unwrap_or_default() as u64,
            login_id: jwt.login_id,
            subject_digest,
        }))
    }

    /// What a logout stores of it.
    pub(super) fn entry(&self) -> Entry {
        let caller = short_digest(format!("{} {}", self.issuer, self.subject_digest).as_bytes());
        Entry { caller, expires: self.expires.saturating_add(LEEWAY_S) }
    }

    /// The rights that the settings of its issuer give now.
    pub(super) fn rights(self, issuer: &Issuer) -> Result<Rights, Problem> {
        let settings = &issuer.settings;
        let grant = settings.grants.iter().find(|it| it.values.contains(&self.role_value));
        let grant =
            grant.ok_or_else(|| NoRole::NoValueListed.problem(settings, &self.caller, ""))?;
        if !grant.scope.is_all() && !self.is_named_for_scope {
            return Err(login_ended());
        }
        Ok(Rights {
            caller: Caller(self.caller.clone()),
            role: grant.role,
            scope: grant.scope.clone(),
            sees_payloads: grant.sees_payloads,
            expires: Some(self.expires),
            login_id: Some(self.login_id),
            session: Some(Arc::new(self)),
        })
    }
}

/// The refusal of a JWT that has no role.
pub(super) fn no_role(jwt: &VerifiedJwt<'_>, why: NoRole, note: &str) -> Problem {
    let settings = &jwt.issuer.settings;
    let caller = claims::caller_name(settings, &jwt.claims, false);
    why.problem(settings, caller.as_deref().unwrap_or("the caller"), note)
}

fn login_ended() -> Problem {
    Problem::new(&codes::UNAUTHORIZED, "the login has ended").cure("Sign in again.")
}

pub(super) fn is_sealed(secret: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    secret.strip_prefix(PREFIX.as_bytes()).is_some_and(|rest| rest.iter().all(is_plain))
}

impl Default for SessionSecret {
    fn default() -> Self {
        let mut secret = [0; 32];
        SystemRandom::new().fill(&mut secret).expect("the system has random numbers");
        Self(Arc::new(ArcSwap::from_pointee(secret)))
    }
}

impl SessionSecret {
    pub fn set(&self, secret: [u8; 32]) {
        self.0.store(Arc::new(secret));
    }

    pub(super) fn seal(&self, issuer: &Issuer, session: &Session) -> String {
        let text = serde_json::to_vec(session).expect("a session is JSON");
        let expires = cookie::now() + cookie::LIFETIME.as_secs();
        format!("{PREFIX}{}", cookie::seal_with(&self.key(issuer), &text, expires))
    }

    /// The rights of an encrypted session. They end as those of its ID token would.
    pub(super) async fn open(
        &self,
        issuers: &[Arc<Issuer>],
        sealed: &[u8],
    ) -> Result<Rights, Problem> {
        let (sealed, now) = (&sealed[PREFIX.len()..], cookie::now());
        let opened = issuers.iter().find_map(|issuer| {
            let text = cookie::open_with(&self.key(issuer), sealed, now)?;
            let mut session = serde_json::from_slice::<Session>(&text).ok()?;
            if session.login_id == 0 {
                session.login_id = short_digest(&text);
            }
            Some((issuer, session))
        });
        let (issuer, session) = opened
            .filter(|(_, session)| now <= session.expires.saturating_add(LEEWAY_S))
            .ok_or_else(login_ended)?;
        let key_id = session.key_id.as_deref();
        issuer.fetch_key(key_id).await?;
        if !issuer.has_key(session.key_digest) {
            return Err(jwt::refused(jwt::UNKNOWN_KEY));
        }
        session.rights(issuer)
    }

    /// A session opens only under the settings by which it was verified. With the client's secret
    /// among them, a copy of the store is not enough to make one.
    fn key(&self, issuer: &Issuer) -> LessSafeKey {
        let it = &issuer.settings;
        let client_secret = it.client_secret.as_ref().and_then(|secret| secret.read().ok());
        let rules = json!([
            client_secret,
            [it.name, it.issuer, it.keys_url, it.audiences],
            [it.name_claim, it.roles_claim, it.trusts_unverified]
        ]);
        cookie::derive_key(&format!("handfast session 1 {rules}"), &self.0.load())
    }
}
