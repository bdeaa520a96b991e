//! Methods that describe one branch. They are the same for a branch on its own, and in the client
//! for the last branch of a transaction and for a branch that is added to an open one.

use serde_json::Value;

use crate::{Branch, BranchKind, Call, Message, NewEvent, RawJson, Statement};

/// The resource that every node has: its event store.
const EVENTS: &str = "events";

impl Branch {
    /// A step: it is done before the decision, and undone if the transaction aborts.
    pub fn step(name: &str, resource: &str, act: impl Into<Call>) -> Self {
        Self { act: Some(act.into()), ..Self::new(name, resource, BranchKind::Step) }
    }

    /// A reservation: tried before the decision, then confirmed or cancelled.
    pub fn reserve(
        name: &str,
        resource: &str,
        attempt: impl Into<Call>,
        confirm: impl Into<Call>,
        cancel: impl Into<Call>,
    ) -> Self {
        Self {
            attempt: Some(attempt.into()),
            confirm: Some(confirm.into()),
            cancel: Some(cancel.into()),
            ..Self::new(name, resource, BranchKind::Prepare)
        }
    }

    /// A delivery: it is made after the decision to commit, and repeated until it succeeds.
    pub fn deliver(name: &str, resource: &str, act: impl Into<Call>) -> Self {
        Self { act: Some(act.into()), ..Self::new(name, resource, BranchKind::Deliver) }
    }

    /// A delivery that posts a CloudEvent.
    pub fn message(name: &str, resource: &str, message: Message) -> Self {
        Self { message: Some(message), ..Self::new(name, resource, BranchKind::Deliver) }
    }

    /// One statement at a database.
    pub fn sql(name: &str, resource: &str, text: &str, params: Vec<Value>) -> Self {
        let statement = Statement(text.into(), params, Default::default());
        Self { sql: Some(vec![statement]), ..Self::new(name, resource, BranchKind::Prepare) }
    }

    /// One event for the node's event store. It is there if the transaction commits.
    pub fn event(name: &str, stream: &str, event_type: &str, data: impl Into<Value>) -> Self {
        Self::events(name, vec![event(stream, event_type, data)])
    }

    /// Events for the node's event store, also for several streams. They are there if the
    /// transaction commits.
    pub fn events(name: &str, events: Vec<NewEvent>) -> Self {
        Self { events: Some(events), ..Self::new(name, EVENTS, BranchKind::Prepare) }
    }

    fn last_branch(&mut self) -> Option<&mut Self> {
        Some(self)
    }

    fn new(name: &str, resource: &str, kind: BranchKind) -> Self {
        let kind = Some(kind).filter(|kind| *kind != BranchKind::Prepare);
        Self { name: name.into(), resource: resource.into(), kind, ..Self::default() }
    }
}

fn event(stream: &str, event_type: &str, data: impl Into<Value>) -> NewEvent {
    let data = RawJson::of(&data.into()).expect("a JSON value can be written as JSON");
    NewEvent { stream: stream.into(), event_type: event_type.into(), data, ..NewEvent::default() }
}

/// Implements these methods for a type whose `last_branch` returns the branch to change, if there
/// is one.
#[doc(hidden)]
#[macro_export]
macro_rules! branch_methods {
    ($builder:ty) => {
        impl $builder {
            /// The call that undoes the step if the transaction aborts. It may be called even if
            /// the step was not done, or only in part.
            pub fn undo(mut self, call: impl Into<$crate::Call>) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.undo = Some(call.into());
                }
                self
            }

            /// The branches that run before this one. By default, a step runs after the step before
            /// it, a branch that prepares after all steps, and a delivery after none.
            pub fn after<'n>(mut self, names: impl IntoIterator<Item = &'n str>) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.after = Some(names.into_iter().map(Into::into).collect());
                }
                self
            }

            /// Retries of the step, reservation or delivery.
            pub fn retry(mut self, retry: $crate::Retry) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.retry = Some(retry);
                }
                self
            }

            /// Retries of the undo, confirm or cancel.
            pub fn undo_retry(mut self, retry: $crate::Retry) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.undo_retry = Some(retry);
                }
                self
            }

            /// Lets 404 or 410 as the answer to an undo or cancel mean that there is nothing to
            /// undo.
            pub fn absent_is_undone(mut self) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.absent_is_undone = true;
                }
                self
            }

            /// Deliveries with the same key to the same resource arrive in the order of their
            /// decisions.
            pub fn order_key(mut self, key: &str) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.order_key = Some(key.into());
                }
                self
            }

            /// The number of rows that the last statement must affect or return. Otherwise the
            /// transaction aborts.
            pub fn expect_rows(mut self, rows: u64) -> Self {
                let last = self.last_branch().and_then(|branch| branch.sql.as_mut()?.last_mut());
                if let Some(statement) = last {
                    statement.2.rows = Some(rows);
                }
                self
            }

            /// How the stream of the branch's events must be. Otherwise the transaction aborts.
            pub fn expect(mut self, expect: $crate::Expect) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.expect = Some(expect);
                }
                self
            }

            /// What must be true of the event store until the transaction is decided. Otherwise the
            /// transaction aborts.
            pub fn check(mut self, check: $crate::EventCheck) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.checks.push(check);
                }
                self
            }

            /// Returns the rows of the last statement in `results` of the committed transaction.
            pub fn returning(mut self) -> Self {
                let last = self.last_branch().and_then(|branch| branch.sql.as_mut()?.last_mut());
                if let Some(statement) = last {
                    statement.2.returns = true;
                }
                self
            }

            /// Refuses the branch (`fenced_off`) if its resource has seen a newer fencing token of
            /// this lock.
            pub fn fence(mut self, lock: &str, token: u64) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.fence = Some($crate::Fence::new(lock, token));
                }
                self
            }

            /// The isolation level of the branch in its database.
            pub fn isolation(mut self, isolation: $crate::Isolation) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.isolation = Some(isolation);
                }
                self
            }
        }
    };
}

branch_methods!(Branch);
