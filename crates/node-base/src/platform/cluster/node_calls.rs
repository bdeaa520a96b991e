//! Typed remote calls between the nodes of a spread cluster. There, the *owner* (leader) has the
//! locks and events, and each *share* (partition) has the transactions and keys of some *blocks*
//! (hash slots), so a request often needs another node. Features define their calls, and this
//! module encodes them as JSON. The server implements [`Transport`], so that a node needs no HTTP
//! of its own.

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use handfast_core::share::{Map, block};
use handfast_storage::Spread;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    platform::cluster::held_blocks::HeldBlocks,
    problem::{Problem, codes},
};

/// The receiver of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To {
    /// The owner of locks, events and definitions.
    Owner,
    /// The share that holds this block, whichever that is or will be.
    Holder(u8),
    /// The share with this epoch. The call fails at once if that share has ended.
    Share(u32),
}

impl To {
    /// The share that holds a transaction, or the stream of a key.
    pub fn holder_of(name: &str) -> Self {
        Self::Holder(block(name))
    }
}

/// An encoded call, as the transport sends it.
#[derive(Clone, Debug)]
pub struct Sent {
    /// The receiver.
    pub to: To,
    /// The kind of call, by which the receiver chooses its handler.
    pub name: &'static str,
    /// Whether it may be sent again after its answer was lost.
    pub may_repeat: bool,
    /// Its arguments, as JSON.
    pub body: Vec<u8>,
}

/// Carries calls to other nodes, and to the other parts of this one.
pub trait Transport: Send + Sync {
    /// Sends a call, and returns its answer. While its receiver moves or takes over, it waits as a
    /// forwarded request does. If the future is dropped, so is that of the receiver.
    ///
    /// The problem `unknown` says that the call may have been carried out. Any other is the
    /// receiver's own, or says that it has not arrived.
    fn send(&self, call: Sent) -> BoxFuture<'_, Result<Vec<u8>, Problem>>;
}

/// One kind of call. Nodes of different versions exchange these, so fields are only ever added.
pub trait Call: Serialize + DeserializeOwned + Send {
    /// Its name, in `kebab-case`.
    const NAME: &'static str;
    /// Whether it may be sent again after its answer was lost.
    const MAY_REPEAT: bool;
    /// What the called node returns.
    type Response: Serialize + DeserializeOwned;
}

/// The other nodes, as the owner or a share sees them. Cheap to clone.
#[derive(Clone)]
pub struct Members {
    /// Tells which share holds which blocks.
    pub spread: Arc<dyn Spread>,
    /// Sends calls to the other nodes.
    pub transport: Arc<dyn Transport>,
    /// The blocks that this share answers for.
    pub holding: Arc<HeldBlocks>,
}

impl Members {
    /// Fails as [`Transport::send`] does.
    pub async fn call<C: Call>(&self, to: To, call: C) -> Result<C::Response, Problem> {
        self.send::<C>(to, encode(&call)).await
    }

    /// Calls all shares of a map at once. The answers are in the order of its shares.
    pub async fn call_all<C: Call>(&self, map: &Map, call: C) -> Vec<Result<C::Response, Problem>> {
        let body = encode(&call);
        let mut calls = Vec::new();
        for share in &map.shares {
            calls.push(self.send::<C>(To::Share(share.epoch), body.clone()));
        }
        join_all(calls).await
    }

    async fn send<C: Call>(&self, to: To, body: Vec<u8>) -> Result<C::Response, Problem> {
        let sent = Sent { to, name: C::NAME, may_repeat: C::MAY_REPEAT, body };
        serde_json::from_slice(&self.transport.send(sent).await?).map_err(|error| {
            let detail = format!("another node's answer to `{}` is not readable: {error}", C::NAME);
            Problem::new(&codes::UNKNOWN, detail)
        })
    }
}

/// The receiver's side of a call: decodes it, carries it out, and encodes the response.
pub async fn serve<C: Call, F: Future<Output = Result<C::Response, Problem>>>(
    body: &[u8],
    carry_out: impl FnOnce(C) -> F,
) -> Result<Vec<u8>, Problem> {
    let call = serde_json::from_slice(body).map_err(|error| {
        Problem::new(&codes::BUG_HERE, format!("the call `{}` is not readable: {error}", C::NAME))
    })?;
    Ok(encode(&carry_out(call).await?))
}

/// The response to a call that only another version of Handfast has.
pub fn no_such_call(name: &str) -> Problem {
    Problem::new(&codes::BUG_HERE, format!("this node does not know the call {name:?}"))
        .cure("Run the same version of Handfast on all nodes.")
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("calls and answers have text keys only")
}
