//! Implements `Participant` for `Workers`, because every resource in the node's table needs one.
//! Calls of functions do not pass through this trait: `execution` adds them to the workers' queue
//! directly. So this implementation only refuses two-phase commit, and reports that the resource is
//! never down.

use std::time::Duration;

use handfast_core::{
    id::BranchId,
    vote::{Ack, Cause, Proof, Refusal},
    work::Work,
};
use handfast_node_base::problem::codes;
use handfast_participants::{
    Asked, Branch, Capabilities, Finding, InDoubt, Participant, Pending, Prepared,
};

use super::Workers;

const ONLY_FUNCTIONS: &str = "workers only run functions";

impl Participant for Workers {
    fn kind(&self) -> &'static str {
        "worker"
    }

    fn capabilities(&self) -> Capabilities {
        let mut can = Capabilities::NONE;
        can.takes_calls = true;
        can
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        let code = codes::WRONG_WORK.name.into();
        let message = ONLY_FUNCTIONS.into();
        Box::pin(async { Prepared::no(Refusal { code, message, cause: Cause::Request }) })
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_FUNCTIONS.into()) })
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_FUNCTIONS.into()) })
    }

    /// It is never down: without workers, its calls wait.
    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { Ok(InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }
}
