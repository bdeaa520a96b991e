//! The barrier in axum: [`Call`] as an extractor, [`Settled`] as a response.

use axum_core::{
    extract::FromRequestParts,
    response::{IntoResponse, Response},
};
use hyper::http::request::Parts;

use super::{Accepted, BadCall, Call, Settled, call::SignatureCheck};
use crate::wire::axum::{problem, response};

impl<S: Sync> FromRequestParts<S> for Call {
    type Rejection = BadCall;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, BadCall> {
        let mut call = Self::from_headers(&parts.headers)?;
        let check = parts.extensions.get_or_insert_with(SignatureCheck::default);
        call.signature_check = Some(check.clone());
        Ok(call)
    }
}

/// The status is [`Settled::status`]. An answer of the work is sent as JSON.
impl IntoResponse for Settled {
    fn into_response(self) -> Response {
        let status = self.status();
        let (code, title, detail) = match self {
            Self::Done(answer) | Self::Refused(answer) => {
                return response(status, "application/json", answer.bytes);
            }
            Self::Empty => return response(status, "application/json", Vec::new()),
            Self::Late => {
                ("late_call", "The call is too late.", "it came after its undo or cancel")
            }
            Self::Missing => {
                ("no_try", "There is nothing to confirm.", "no try of this branch was done")
            }
            Self::Contradicted => (
                "contradicted",
                "The branch has ended the other way.",
                "confirm and cancel came for the same branch",
            ),
        };
        problem(status, code, title, detail, "")
    }
}

/// The status is [`Accepted::status`].
impl IntoResponse for Accepted {
    fn into_response(self) -> Response {
        match self {
            Self::Later => {
                // Without it, the node cannot tell that a repeated call does no harm.
                ([("handfast-answer", "done")], response(202, "application/json", Vec::new()))
                    .into_response()
            }
            Self::Settled(settled) => settled.into_response(),
        }
    }
}
