//! Carries the messages of the commit protocols (three-phase commit and Paxos) between a node and
//! its shards, and between shards. A shard is Handfast's own key-value store. The protocols
//! tolerate lost messages, so both directions drop a message rather than wait. The coordinator and
//! the shard server use this module alike.

mod inbox;
mod outbox;

use handfast_core::id::BranchId;

pub use self::{
    inbox::{Incoming, Strangers},
    outbox::Outbox,
};
use crate::problem::{Problem, codes};

/// The branch's id, as participants send it.
///
/// # Errors
/// The text is no branch id.
pub fn parse_branch(text: &str) -> Result<BranchId, Problem> {
    BranchId::parse(text)
        .ok_or_else(|| Problem::new(&codes::BAD_BRANCH_ID, format!("{text:?} is not a branch id")))
}
