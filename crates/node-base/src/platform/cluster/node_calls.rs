//! Calls between the nodes of a cluster whose transactions and keys are spread.

use std::sync::Arc;

use futures_util::future::{BoxFuture, join_all};
use handfast_core::share::{Map, block};
use handfast_storage::Spread;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    platform::cluster::held_blocks::HeldBlocks,
    problem::{Problem, codes},
};

/// Whom a call is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To {
    /// The owner of locks, events and definitions.
    Owner,
    /// The share that holds this block, whichever that is or will be.
    Holder(u8),
    /// The share with this epoch. The call fails at once if that has ended.
    Share(u32),
}

impl To {
    /// The holder of a transaction, or of the stream of a key.
    #[doc(hidden)]
    pub fn holder_of(name: &str) -> Self {
        Self::Holder(block(name))
    }
}

/// A call as it travels.
#[derive(Clone, Debug)]
pub struct Sent {
    /// Whom it is for.
    pub to: To,
    /// Which call it is.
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
#[doc(hidden)]
pub trait Call: Serialize + DeserializeOwned + Send {
    /// Its name, in `kebab-case`.
    const NAME: &'static str;
    /// Whether it may be sent again after its answer was lost.
    const MAY_REPEAT: bool;
    type Response: Serialize + DeserializeOwned;
}

/// The other nodes, as the owner or a share sees them. Cheap to clone.
#[derive(Clone)]
pub struct Members {
    /// Who holds what.
    pub spread: Arc<dyn Spread>,
    /// How they are reached.
    pub transport: Arc<dyn Transport>,
    /// The blocks that this share answers for.
    #[doc(hidden)]
    pub holding: Arc<HeldBlocks>,
}

impl Members {
    /// Fails as [`Transport::send`] does.
    #[doc(hidden)]
    pub async fn call<C: Call>(&self, to: To, call: C) -> Result<C::Response, Problem> {
        self.send::<C>(to, encode(&call)).await
    }

    /// Calls all shares of a map at once. The answers are in the order of its shares.
    #[doc(hidden)]
    pub async fn call_all<C: Call>(&self, map: &Map, call: C) -> Vec<Result<C::Response, Problem>> {
        let (body, mut calls) = (encode(&call), Vec::new());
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

/// Reads a call, carries it out, and writes its answer.
#[doc(hidden)]
pub async fn serve<C: Call, F: Future<Output = Result<C::Response, Problem>>>(
    body: &[u8],
    carry_out: impl FnOnce(C) -> F,
) -> Result<Vec<u8>, Problem> {
    let call = serde_json::from_slice(body).map_err(|error| {
        Problem::new(&codes::BUG_HERE, format!("the call `{}` is not readable: {error}", C::NAME))
    })?;
    Ok(encode(&carry_out(call).await?))
}

#[doc(hidden)]
pub fn no_such_call(name: &str) -> Problem {
    Problem::new(&codes::BUG_HERE, format!("this node does not know the call {name:?}"))
        .cure("Run the same version of Handfast on all nodes.")
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("calls and answers have text keys only")
}
