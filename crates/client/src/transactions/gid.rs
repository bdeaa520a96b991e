//! The gids that the client makes. A token with a scope may only use gids with its prefixes.

use crate::{Handfast, connection::http::Call};

/// The node's code for a name that the token may not use.
const OUT_OF_SCOPE: &str = "out_of_scope";

impl Handfast {
    /// A new gid, with the token's prefix if the node has told it.
    pub(crate) fn new_gid(&self) -> String {
        format!("{}{}", self.link.transport.gid_prefix.lock(), uuid::Uuid::now_v7())
    }

    /// Sends a request that starts a transaction, and returns its gid and the answer. If the client
    /// has made the gid and the node refuses it for its prefix, it is sent again with that prefix.
    pub(crate) async fn send_named<F: Future<Output = Call>>(
        &self,
        gid: Option<&str>,
        is_made: bool,
        send: impl Fn(String) -> F,
    ) -> (String, Call) {
        let (is_made, gid) =
            (is_made || gid.is_none(), gid.map_or_else(|| self.new_gid(), Into::into));
        let call = send(gid.clone()).await;
        let Some(prefix) = is_made.then(|| needed_prefix(&gid, &call)).flatten() else {
            return (gid, call);
        };
        // Its UUID stays, so that the clones of a transaction are still the same transaction.
        let uuid = &gid[gid.len().saturating_sub(uuid::fmt::Hyphenated::LENGTH)..];
        let gid = format!("{prefix}{uuid}");
        *self.link.transport.gid_prefix.lock() = prefix;
        (gid.clone(), send(gid).await)
    }
}

/// The prefix that a gid lacks, if it is certain that nothing has begun under the gid.
fn needed_prefix(gid: &str, call: &Call) -> Option<String> {
    let answer = call.last.as_ref().ok().filter(|it| it.status == 403 && !call.may_have_arrived)?;
    let prefixes = answer.problem().filter(|problem| problem.code == OUT_OF_SCOPE)?.prefixes;
    prefixes.first().filter(|_| !prefixes.iter().any(|prefix| gid.starts_with(prefix))).cloned()
}
