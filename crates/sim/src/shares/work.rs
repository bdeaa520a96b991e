//! The transactions. What each does follows from its number.

use std::{fmt, sync::Arc};

use handfast_core::{
    id::{RequestId, RunId},
    plan::{Call, Calls, Kind, Patience, Planned, Terms},
    share::block,
    transaction::{AckWhen, Begin, Branch, Input},
    work::Work,
};

const LOCKS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Gid(pub usize);

impl fmt::Display for Gid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}

impl Gid {
    pub fn of(stream: &str) -> Self {
        Self(stream[1..].parse().expect("each stream is named by a gid"))
    }

    pub fn stream(self) -> Arc<str> {
        self.to_string().into()
    }

    pub fn block(self) -> u8 {
        block(&self.to_string())
    }

    /// Two branches that prepare, a saga of two steps, or one delivery in the one queue.
    pub fn kind(self) -> Kind {
        [Kind::Prepare, Kind::Step, Kind::Prepare, Kind::Deliver][self.0 % 4]
    }

    pub fn branches(self) -> u8 {
        if self.kind() == Kind::Deliver { 1 } else { 2 }
    }

    pub fn lock(self) -> Option<usize> {
        (self.0 % 8 < 3).then_some(self.0 / 8 % LOCKS)
    }

    pub fn begin(self, request: RequestId, run: RunId) -> Input {
        let kind = self.kind();
        let branch = |index: u8| {
            let mut planned = Planned::from(Work::Keys(Vec::new()));
            planned.persistence = Patience { attempts: None, cap_ms: 500, ..Patience::UNTIL_DONE };
            if kind != Kind::Prepare {
                let undo = (kind == Kind::Step).then(Call::default);
                let order_key = (kind == Kind::Deliver).then(|| "key".into());
                let calls = Calls { undo, order_key, ..Calls::default() };
                (planned.kind, planned.work) = (kind, Work::Calls(Box::new(calls)));
                planned.after = (0..index).collect();
            }
            Branch { name: format!("b{index}"), resource: format!("r{index}"), planned }
        };
        let terms = || Terms { timeout_ms: 3_000, ..Terms::default() };
        Input::Begin(Begin {
            request,
            run,
            fingerprint: String::new(),
            branches: (0..self.branches()).map(branch).collect(),
            one_phase: false,
            timeout_ms: 1_000,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: (kind != Kind::Prepare).then(terms),
        })
    }
}
