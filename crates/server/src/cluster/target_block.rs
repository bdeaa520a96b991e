//! Finds the block of a request, and tells its holder the gid that was made for it.

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use handfast_core::share::block;
use handfast_node::{Share, context::MadeGid};

use super::calls::{NODE, Token};

/// In a request: the gid that the forwarding node has made, after `new:` or `again:`.
const MADE: HeaderName = HeaderName::from_static("handfast-made-gid");
/// In an answer with 202: the transaction has left the share while its caller waited.
const MOVED: HeaderName = HeaderName::from_static("handfast-moved");

/// Where a request about one name goes.
#[derive(Clone)]
pub(super) struct TargetBlock {
    pub block: u8,
    pub made: Option<MadeGid>,
}

impl TargetBlock {
    pub fn at_new(gid: String) -> Self {
        Self { block: block(&gid), made: Some(MadeGid { gid, is_new: true }) }
    }

    /// Adds what the holder must know. It believes a node only, since a gid that is wrongly taken
    /// for new would run twice.
    pub fn write(&self, headers: &mut HeaderMap, token: &Token) {
        let Some(MadeGid { gid, is_new }) = &self.made else { return };
        let text = format!("{}:{gid}", if *is_new { "new" } else { "again" });
        headers.insert(MADE, HeaderValue::try_from(text).expect("a gid fits a header"));
        headers.insert(NODE, token.value.clone());
    }

    /// The target of every later attempt, which must look for what an earlier one has begun.
    pub fn again(&self) -> Self {
        Self { made: self.made.clone().map(|made| MadeGid { is_new: false, ..made }), ..*self }
    }
}

/// The gid that another node has made for this request.
pub(super) fn made_gid(headers: &HeaderMap, token: &Token) -> Option<MadeGid> {
    let (kind, gid) = headers.get(MADE)?.to_str().ok()?.split_once(':')?;
    token.is_in(headers).then(|| MadeGid { gid: gid.into(), is_new: kind == "new" })
}

/// Marks the answer of a share if a move has cut short the wait of its caller. After a restart,
/// the answer may name a later try at another holder, although the requested gid has not moved.
pub(super) fn mark_moved(
    answer: &mut Response,
    share: &Share,
    requested: impl FnOnce() -> Option<TargetBlock>,
) {
    if answer.status() != StatusCode::ACCEPTED {
        return;
    }
    let location = answer.headers().get(header::LOCATION).and_then(|it| it.to_str().ok());
    let gid = location.and_then(|location| location.strip_prefix("/v1/transactions/"));
    let is_held = |target: TargetBlock| target.made.is_none() && share.holds(target.block);
    if gid.is_some_and(|gid| !share.holds(block(gid))) && !requested().is_some_and(is_held) {
        answer.headers_mut().insert(MOVED, HeaderValue::from_static("1"));
    }
}

/// Whether an answer has that mark, which is removed.
pub(super) fn take_moved(answer: &mut Response) -> bool {
    answer.status() == StatusCode::ACCEPTED && answer.headers_mut().remove(MOVED).is_some()
}
