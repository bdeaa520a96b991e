//! A service that is a participant of the program itself, and keeps what it is asked.

use std::time::Duration;

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Reply},
    work::Work,
};
use handfast_participants::{
    Asked, Branch, Finding, InDoubt, Participant, Pending, Prepared, ServiceCall,
};
use parking_lot::Mutex;

#[derive(Default)]
pub struct Service {
    pub calls: Mutex<Vec<String>>,
}

impl Participant for Service {
    fn kind(&self) -> &'static str {
        "service"
    }

    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        self.calls.lock().push(call.call.path);
        Box::pin(async { Reply::Done(Proof(r#"{"id":7}"#.into())) })
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        unreachable!("a service only gets calls")
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        unreachable!("a service only gets calls")
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        unreachable!("a service only gets calls")
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { Ok(InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }
}
