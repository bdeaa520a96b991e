//! Messages between a node and its shards, and between shards.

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
