//! An extractor for axum: the body of a signed request.

use axum_core::{
    extract::{FromRef, FromRequest, Request},
    response::{IntoResponse, Response},
};
use bytes::Bytes;

use super::{BadSignature, Verifier};
use crate::wire::axum::problem;

/// The body of a request with a valid signature. The handler's state must contain the [`Verifier`].
///
/// The path is verified as the handler's router sees it. Below axum's `nest`, a part of the path is
/// missing there. In that case, use [`Verifier::verify`] in front of the router.
pub struct Signed(pub Bytes);

crate::debug::by_name!(Signed);

impl<S> FromRequest<S> for Signed
where
    S: Send + Sync,
    Verifier: FromRef<S>,
{
    type Rejection = Refused;

    async fn from_request(request: Request, state: &S) -> Result<Self, Refused> {
        let verifier = Verifier::from_ref(state);
        let (parts, body) = request.into_parts();
        let body = Request::new(body);
        let body = Bytes::from_request(body, state).await;
        let body = body.map_err(|unread| Refused::Unread(unread.into_response()))?;
        let path = parts.uri.path_and_query().map_or("/", |path| path.as_str());
        verifier.verify(&parts.headers, &parts.method, path, &body)?;
        Ok(Self(body))
    }
}

/// Why a body was not accepted. Nothing has happened.
#[derive(Debug)]
pub enum Refused {
    /// The body could not be read, or is too long.
    Unread(Response),
    /// The signature is missing or wrong.
    Unsigned(BadSignature),
}

impl From<BadSignature> for Refused {
    fn from(why: BadSignature) -> Self {
        Self::Unsigned(why)
    }
}

/// 401, or the answer of axum if the body could not be read.
impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        match self {
            Self::Unread(response) => response,
            Self::Unsigned(why) => {
                let cure = "Give both sides the same signing secret and the right time.";
                problem(401, "bad_signature", "The call is not signed.", &why.to_string(), cure)
            }
        }
    }
}
