//! Logging out, and refusing the cookies of [ended logins](super::ended_logins).
//!
//! A login has an id that no other spelling of its cookie changes: the digest of a token cookie's
//! decoded bytes, or of the signed part of a JWT. A session keeps the id of its JWT.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header};

use super::{
    Auth, Rights, bearer, cookie,
    ended_logins::{EndedLogins, Entry, IF_NOT_RECORDED, short_digest},
    only,
};
use crate::http::{Problem, codes};

/// The id of the login whose token a node has put into `Authorization`. The receiver of a forwarded
/// request checks it again, because the sender may be cut off from the store.
const LOGIN: HeaderName = HeaderName::from_static("handfast-login");

impl Auth {
    pub(crate) fn ended_logins(&self) -> &EndedLogins {
        &self.ended_logins
    }

    /// The rights of a request of the console, which may show its cookie. The cookie's token is put
    /// into `Authorization`, so that a standby forwards the request like any other.
    pub(super) async fn identify_console(
        &self,
        headers: &mut HeaderMap,
    ) -> Result<Rights, Problem> {
        // Another scheme is meant for a proxy.
        if only(headers, header::AUTHORIZATION)?.and_then(bearer).is_none()
            && let Some(shown) = cookie::find(headers, &self.tokens)
            && let Ok(mut value) = HeaderValue::from_bytes(&[b"Bearer ", &*shown.secret].concat())
        {
            value.set_sensitive(true);
            headers.insert(header::AUTHORIZATION, value);
            if let Some(id) = shown.login_id {
                headers.insert(LOGIN, HeaderValue::from(id));
            }
        }
        let mut rights = self.verify(self.secret(headers)?).await?;
        if rights.login_id.is_none() {
            rights.login_id = headers.get(LOGIN).and_then(|id| id.to_str().ok()?.parse().ok());
        }
        if let Some(id) = rights.login_id {
            self.ended_logins.check_stored(id).await?;
        }
        Ok(rights)
    }

    /// Ends the login of a request's cookie. Without a valid cookie, there is nothing to end.
    pub(crate) async fn log_out(&self, headers: &HeaderMap) -> Result<(), Problem> {
        let Some(shown) = cookie::find(headers, &self.tokens).filter(|_| self.has_tokens()) else {
            return Ok(());
        };
        // First, because a node without its store takes a valid session for an invalid one.
        let storage = self.ended_logins.storage().ok_or_else(|| {
            let detail = "the logout is not recorded, because the node has not reached its store";
            Problem::new(&codes::STORE_UNAVAILABLE, detail).cure(IF_NOT_RECORDED)
        })?;
        let rights = match self.verify(&shown.secret).await {
            Ok(rights) => rights,
            Err(refused) if refused.wire().status < 500 => return Ok(()),
            Err(unchecked) => return Err(unchecked.cure(IF_NOT_RECORDED)),
        };
        let Some(id) = rights.login_id.or(shown.login_id) else { return Ok(()) };
        let entry = match &rights.session {
            Some(session) => session.entry(),
            None => Entry {
                caller: short_digest(rights.caller.0.as_bytes()),
                expires: cookie::now() + cookie::LIFETIME.as_secs(),
            },
        };
        self.ended_logins.add(storage, id, entry).await
    }

    /// Refuses a caller whose login is known to have ended. A configured token has no login.
    pub(crate) async fn check_login(&self, admitted: &Rights) -> Result<(), Problem> {
        match admitted.login_id {
            Some(id) => self.ended_logins.check_cached(id).await,
            None => Ok(()),
        }
    }

    /// Returns when the login by which a caller was admitted has ended.
    pub(crate) async fn until_logged_out(&self, admitted: &Rights) {
        match admitted.login_id {
            Some(id) => self.ended_logins.until_listed(id).await,
            None => std::future::pending().await,
        }
    }
}
