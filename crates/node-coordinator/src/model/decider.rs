//! Records whether the node or the first database has made the commit decision of a leased run.
//! Under a session lease, a client begins transactions with preallocated ids and sends no request
//! for them. Such a run has no request to take a fingerprint of, so that field of the record names
//! the decider. The code for leases writes it, and the timeline shows it.

use handfast_core::transaction::{Case, Decision};

// No request has one of these fingerprints, so each request under a recorded gid has other content.
const BY_NODE: &str = "leased-node";
const BY_DATABASE: &str = "leased-database";
/// Aborts have this one, and so have the commits that version 0.4 has recorded.
const UNSPECIFIED: &str = "leased";

/// Whose commit was the decision of a leased run.
#[derive(Clone, Copy)]
pub(crate) enum Decider {
    Node,
    FirstDatabase,
}

impl Decider {
    pub(crate) fn fingerprint(self, decision: &Decision) -> &'static str {
        match (decision, self) {
            (Decision::Abort(_), _) => UNSPECIFIED,
            (Decision::Commit, Self::Node) => BY_NODE,
            (Decision::Commit, Self::FirstDatabase) => BY_DATABASE,
        }
    }
}

/// Begins the timeline's detail of a commit with its decider, if the run was leased.
pub(super) fn with_decider(case: Option<&Case>, detail: String) -> String {
    let decider = match case.map(|case| (case.fingerprint.as_str(), case.branches.first())) {
        Some((BY_NODE, _)) => "by the node, under a lease".to_owned(),
        Some((BY_DATABASE, Some(first))) => format!("by the commit of `{}`", first.resource),
        _ => return detail,
    };
    if detail.is_empty() { decider } else { format!("{decider}; {detail}") }
}
