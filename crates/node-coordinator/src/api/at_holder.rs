//! The calls by which a node of a spread cluster forwards a request about one transaction.
//!
//! A request can arrive at any node, but a transaction's state machine runs only at its *holder*:
//! the node that has the block (hash slot) of its gid. The handlers in `api` build these calls when
//! the gid is held elsewhere. The holder runs `at`, which checks that it has the block, and then
//! calls the same method as for a local request.

use handfast_node_base::{
    platform::{
        cluster::node_calls::{Call, To},
        context::Unlimited,
        scope::Scope,
    },
    problem::Problem,
};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{bulk::BulkCommand, scoped::ScopedApi};
use crate::{
    model::{checks::Trace, unused_signals::UnusedSignal},
    role::{HolderResponse, encode_response},
};

/// Asks the holder for the state of a transaction, as a token with this scope may see it.
#[derive(Serialize, Deserialize)]
pub(crate) struct ShowTransaction {
    pub gid: String,
    pub scope: Scope,
    pub with_values: bool,
}

/// Has the holder change a transaction. The call is never repeated automatically: a refusal of the
/// second call would hide that the first may have been carried out.
#[derive(Serialize, Deserialize)]
pub(crate) struct ChangeTransaction {
    gid: String,
    by: String,
    #[serde(rename = "word")]
    command: ForwardedCommand,
    /// The time by which a signal is judged, if that is not its arrival.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    sent_ms: Option<u64>,
}

/// A request that is forwarded to the holder of a transaction.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ForwardedCommand {
    Begin {
        wanted: Box<wire::BeginTransaction>,
        trace: Trace,
        /// Those of `wanted`, in which a node of 0.5.0 would refuse them.
        #[serde(default)]
        labels: wire::Labels,
        /// That of `wanted`, which is not written with it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        written: Option<Box<str>>,
        #[serde(default)]
        scope: Scope,
    },
    Signal(wire::SendSignal),
    Reply(wire::SendReply),
    Unused(Box<UnusedSignal>),
    Erase {
        reason: String,
    },
    Bulk {
        command: Box<BulkCommand>,
        scope: Scope,
    },
}

impl Call for ShowTransaction {
    const NAME: &'static str = "show-transaction";
    const MAY_REPEAT: bool = true;
    type Response = HolderResponse;
}

impl Call for ChangeTransaction {
    const NAME: &'static str = "tell-transaction";
    const MAY_REPEAT: bool = false;
    type Response = HolderResponse;
}

impl ForwardedCommand {
    /// The call that brings this command to the holder. Its response is that of the `ScopedApi`
    /// method with the command's name.
    pub(super) fn to(self, gid: &str, by: &str) -> (To, ChangeTransaction) {
        self.sent_at(u64::MAX, gid, by)
    }

    pub(super) fn sent_at(self, sent_ms: u64, gid: &str, by: &str) -> (To, ChangeTransaction) {
        let sent_ms = Some(sent_ms).filter(|ms| *ms < u64::MAX);
        let call = ChangeTransaction { gid: gid.into(), by: by.into(), command: self, sent_ms };
        (To::holder_of(gid), call)
    }
}

impl ShowTransaction {
    /// Runs at the holder. `all` has no scope; the caller's scope comes with the call.
    pub(crate) async fn at(self, all: ScopedApi<'_>) -> Result<HolderResponse, Problem> {
        all.api.role.check_holds([&*self.gid])?;
        let shown = ScopedApi { scope: &self.scope, ..all }.show(&self.gid, self.with_values).await;
        // "No such transaction" would be wrong if the block has left meanwhile.
        all.api.role.check_holds([&*self.gid])?;
        encode_response(shown)
    }
}

impl ChangeTransaction {
    /// Runs at the holder, and carries the command out there.
    pub(crate) async fn at(self, all: ScopedApi<'_>) -> Result<HolderResponse, Problem> {
        let Self { gid, by, command, sent_ms } = self;
        all.api.role.check_holds([&*gid])?;
        match command {
            ForwardedCommand::Begin { mut wanted, trace, labels, written, scope } => {
                wanted.written = written.as_deref().and_then(handfast_saga::digits::written);
                wanted.labels = labels;
                let scoped = ScopedApi { scope: &scope, ..all };
                encode_response(scoped.begin(*wanted, &trace, &Unlimited).await)
            }
            ForwardedCommand::Signal(signal) => {
                let sent = (&signal, sent_ms.unwrap_or(u64::MAX));
                encode_response(all.signal_sent_at(&gid, sent, &by).await)
            }
            ForwardedCommand::Reply(reply) => encode_response(all.reply(&gid, reply, &by).await),
            ForwardedCommand::Unused(it) => encode_response(all.begin_unused_here(*it).await),
            ForwardedCommand::Erase { reason } => {
                encode_response(all.erase_here(&gid, (&reason, &by)).await)
            }
            ForwardedCommand::Bulk { command, scope } => encode_response(
                command.give_one(ScopedApi { scope: &scope, ..all }, &gid, &by).await,
            ),
        }
    }
}
