//! Methods that describe one branch. They are the same for a branch on its own, and in the client
//! for the last branch of a transaction and for a branch that is added to an open one.

pub(crate) mod fields;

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

    /// A delivery that sends a CloudEvent: to a service, a broker or the event store.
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

    /// A wait before the decision. Say what for with [`delay`](Self::delay),
    /// [`until`](Self::until) or [`signal`](Self::signal). With only [`require`](Self::require), it
    /// is a check.
    pub fn wait(name: &str) -> Self {
        Self { wait: true, ..Self::new(name, "", BranchKind::Step) }
    }

    /// The statements of the branch: those that it prepares, and those of `do` and `undo`, each
    /// with its field.
    pub fn statements(&self) -> impl Iterator<Item = (&'static str, &Statement)> {
        let [act, undo] = [&self.act, &self.undo].map(|call| call.as_ref()?.sql.as_ref());
        [("sql", self.sql.as_ref()), ("do", act), ("undo", undo)]
            .into_iter()
            .flat_map(|(field, sql)| sql.into_iter().flatten().map(move |one| (field, one)))
    }

    /// The names of the signals that end a wait, from `signal` or `signals`.
    pub fn signal_names(&self) -> &[String] {
        self.signals.as_deref().unwrap_or(self.signal.as_slice())
    }

    /// Whether the branch is a delivery that is made after an abort.
    pub fn is_on_abort(&self) -> bool {
        self.when == Some(crate::When::Aborted)
    }

    /// Whether the transaction goes on if the branch is refused.
    pub fn continues_on_refusal(&self) -> bool {
        self.on_refusal == Some(crate::OnRefusal::Continue)
    }

    /// The last statement that the branch prepares or does.
    #[doc(hidden)]
    pub fn last_statement(&mut self) -> Option<&mut Statement> {
        self.sql.as_mut().or(self.act.as_mut().and_then(|call| call.sql.as_mut()))?.last_mut()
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
            /// it, a branch that prepares after all steps, and a delivery after none. A delivery
            /// also waits until the databases have committed, unless the list is empty.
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

            /// Says what the service's responses to the step, reservation or delivery mean.
            pub fn responses(mut self, responses: $crate::Responses) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.responses = Some(responses);
                }
                self
            }

            /// Polls the result of the step, once its service has answered that it is in progress.
            pub fn poll(mut self, poll: $crate::Poll) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.poll = Some(poll.into());
                }
                self
            }

            /// Undoes the earlier steps even if this step's undo lacks the output that it needs.
            pub fn continue_without_output(mut self) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.without_output = Some($crate::WithoutOutput::Continue);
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
            /// transaction aborts. In a step, this is the last statement of `do`.
            pub fn expect_rows(mut self, rows: u64) -> Self {
                let last = self.last_branch().and_then($crate::Branch::last_statement);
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

            /// Skips the branch if this expression in CEL is false when its turn comes.
            pub fn only_if(mut self, expression: &str) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.only_if = Some(expression.into());
                }
                self
            }

            /// Aborts the transaction (`require_failed`) unless this is true when the branch's turn
            /// comes: an expression in CEL, or a pair of an expression and the reason.
            pub fn require(mut self, require: impl Into<$crate::Require>) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.require = Some(require.into());
                }
                self
            }

            /// How long the wait lasts, or the delivery is delayed.
            pub fn delay(mut self, delay: ::std::time::Duration) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.delay_ms = Some($crate::whole_ms(delay));
                }
                self
            }

            /// When the wait ends or the delivery leaves: a time in RFC 3339 with its zone, or a
            /// template. With a signal, it is the timeout.
            pub fn until(mut self, time: &str) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.until = Some(time.into());
                }
                self
            }

            /// The signal that ends the wait. Its data is the output of the branch.
            pub fn signal(mut self, name: &str) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.signal = Some(name.into());
                }
                self
            }

            /// The signals of which the first ends the wait. The output of the branch is
            /// `{"signal": NAME, "data": DATA}`.
            pub fn signals<'n>(mut self, names: impl IntoIterator<Item = &'n str>) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.signals = Some(names.into_iter().map(Into::into).collect());
                }
                self
            }

            /// The expression in CEL that gives a signal's id, such as `data.charge`. Signals with
            /// the same id are the same.
            pub fn signal_id(mut self, expression: &str) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.id = Some(expression.into());
                }
                self
            }

            /// The call that is delivered once for each [id](Self::signal_id) of a signal that the
            /// transaction will not use.
            pub fn undo_signal(mut self, resource: &str, call: impl Into<$crate::Call>) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.resource = resource.into();
                    branch.undo = Some(call.into());
                }
                self
            }

            /// Drops a signal that no wait takes, which would wait for an operator.
            pub fn drop_unused(mut self) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.unused = Some($crate::Unused::Drop);
                }
                self
            }

            /// Ignores signals for which this expression in CEL is false. It can read `signal`,
            /// `data` and `input`.
            pub fn accept(mut self, expression: &str) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.accept = Some(expression.into());
                }
                self
            }

            /// Makes the calls once for each item of the list that this expression in CEL gives.
            pub fn for_each(mut self, list: &str) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.for_each = Some(list.into());
                }
                self
            }

            /// How many items are called at once.
            pub fn at_once(mut self, items: u32) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.at_once = Some(items);
                }
                self
            }

            /// Goes on without the step if its service refuses it. Conditions ask for that with
            /// `refused(name)`.
            pub fn continue_on_refusal(mut self) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.on_refusal = Some($crate::OnRefusal::Continue);
                }
                self
            }

            /// Makes the delivery after an abort and its undos, and not after a commit.
            pub fn when_aborted(mut self) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.when = Some($crate::When::Aborted);
                }
                self
            }

            /// How long the wait waits for its signal. Then the transaction aborts
            /// (`wait_timeout`).
            pub fn within(mut self, timeout: ::std::time::Duration) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.within_ms = Some($crate::whole_ms(timeout));
                }
                self
            }

            /// Goes on with the output null if the signal does not come in time.
            pub fn continue_on_timeout(mut self) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.on_timeout = Some($crate::OnTimeout::Continue);
                }
                self
            }

            /// Lets the step's service answer 202, and reply within this time.
            pub fn reply_within(mut self, timeout: ::std::time::Duration) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.reply_within_ms = Some($crate::whole_ms(timeout));
                }
                self
            }

            /// Makes the step the point of no return. Once it may have been done, nothing aborts
            /// the transaction.
            pub fn no_return(mut self) -> Self {
                if let Some(branch) = self.last_branch() {
                    branch.no_return = true;
                }
                self
            }
        }
    };
}

branch_methods!(Branch);
