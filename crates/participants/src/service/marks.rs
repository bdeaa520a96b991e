//! The header `Handfast-Answer`, with which a handler marks a response as its own.
//!
//! A web framework, a gateway or a maintenance page can respond in the handler's place, or change
//! its status. So a status is evidence of the handler's result only together with its mark.

use hyper::{HeaderMap, StatusCode, header::HeaderName};

const ANSWER: HeaderName = HeaderName::from_static("handfast-answer");

/// What a handler says about its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HandlerMark {
    /// The work is done, or accepted for a later reply.
    Done,
    /// The work is not done, and never will be.
    Refused,
    /// An attempt is still running.
    InProgress,
    /// This instance lacks the handler, and has done nothing.
    NotStarted,
    /// The work has ended with an error, and may have had an effect.
    Failed,
    /// The request is no valid call, and nothing has run.
    Rejected,
}

impl HandlerMark {
    /// The mark of a response, if it has a known one.
    pub(super) fn of(headers: &HeaderMap) -> Option<Self> {
        let value = headers.get(ANSWER)?.as_bytes();
        let all = [
            ("done", Self::Done),
            ("refused", Self::Refused),
            ("in-progress", Self::InProgress),
            ("not-started", Self::NotStarted),
            ("failed", Self::Failed),
            ("rejected", Self::Rejected),
        ];
        all.into_iter().find(|(name, _)| value.eq_ignore_ascii_case(name.as_bytes())).map(|it| it.1)
    }

    /// Whether a handler sends this mark with this status.
    pub(super) fn fits(self, status: StatusCode) -> bool {
        let code = status.as_u16();
        match self {
            Self::Done => status.is_success(),
            Self::Refused => matches!(code, 409 | 422),
            Self::InProgress => matches!(code, 202 | 409 | 425),
            Self::NotStarted => code == 425,
            Self::Failed => code == 412 || status.is_server_error(),
            Self::Rejected => matches!(code, 400 | 401 | 413),
        }
    }
}

/// Whether the handler itself has made a response, with this status.
pub(super) fn is_marked(status: StatusCode, headers: &HeaderMap) -> bool {
    HandlerMark::of(headers).is_some_and(|mark| mark.fits(status))
}

/// Whether a status claims a result, while the handler's mark says something else.
pub(super) fn is_contradicted(status: StatusCode, headers: &HeaderMap) -> bool {
    let claims_result = status.is_success() || matches!(status.as_u16(), 404 | 409 | 410 | 422);
    claims_result && HandlerMark::of(headers).is_some_and(|mark| !mark.fits(status))
}
