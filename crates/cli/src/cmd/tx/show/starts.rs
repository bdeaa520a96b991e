//! The deliveries that start a saga.

use handfast_client::wire::{BranchState, BranchView};
use serde_json::Value;

use crate::output::clean;

/// The saga that a branch starts, and the gid of its run if the caller may see it.
pub fn line(branch: &BranchView) -> Option<String> {
    let call = branch.calls.first().filter(|_| branch.state != BranchState::Skipped)?;
    let saga = handfast_saga::started_saga(&call.call)?;
    let sent = call.sent.as_ref().and_then(|sent| serde_json::from_str(sent.body.as_ref()?).ok());
    let text = match (gid_in(branch.output.as_ref()), gid_in(sent.as_ref())) {
        (Some(gid), _) => format!("has started the saga {saga}: see `handfast tx show {gid}`"),
        (None, Some(gid)) => format!("is a start of the saga {saga}, with the gid {gid}"),
        (None, None) => format!("is a start of the saga {saga}"),
    };
    Some(format!("  The branch {} {}.\n", branch.name, clean(&text)))
}

fn gid_in(object: Option<&Value>) -> Option<&str> {
    object?["gid"].as_str()
}
