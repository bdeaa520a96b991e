//! What a function knows of its call, and how it is cancelled.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::watch;

use super::{
    Data, Failure, Output, attempt::Attempt, generated_defaults, protocol::WorkerCall, values,
};
use crate::{Handfast, Value, barrier::call::uuid_of, wire::RawJson};

/// The first argument of each function of a saga whose input is an `I`.
pub struct Context<I> {
    /// The input of the run.
    pub input: I,
    attempt: Arc<Attempt>,
    arguments: Arguments,
    uuid_key: String,
}

/// It leaves out the input, which often has personal data.
impl<I> fmt::Debug for Context<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WorkerCall { gid, step, attempt, .. } = self.call();
        let mut context = f.debug_struct("Context");
        context.field("gid", gid).field("step", step).field("attempt", attempt);
        context.finish_non_exhaustive()
    }
}

/// The body of a call.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Arguments {
    input: RawJson,
    outputs: BTreeMap<String, RawJson>,
    /// The step's own output, in the undo of an external step.
    output: RawJson,
    item: RawJson,
    index: Option<usize>,
    reason: Option<AbortReason>,
}

/// Why a run has aborted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AbortReason {
    /// A stable code, explained in docs/errors.md.
    pub code: String,
    /// What happened, for people.
    pub message: String,
    /// The branch that caused the abort; `None` if it was not a branch.
    pub branch: Option<String>,
    /// The body of the refusal, if a step has refused.
    pub body: Option<Value>,
}

/// Why a function is cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Cancellation {
    /// The step's timeout is over.
    #[error("the function has timed out")]
    TimedOut,
    /// The run has aborted.
    #[error("the run has aborted")]
    RunAborted,
    /// The call's lease is lost, so another attempt or the undo may be running.
    #[error("the call's lease is lost")]
    LeaseLost,
    /// The worker ends, and waits no longer.
    #[error("the worker has stopped")]
    WorkerStopped,
}

impl<I: Data> Context<I> {
    /// Reads the call's body. Its function must be called next.
    pub(super) fn read(attempt: &Arc<Attempt>) -> Result<Self, Failure> {
        let arguments = Arguments::read(attempt)?;
        let json = arguments.input.text();
        let input = values::read(json).map_err(|why| attempt.misfit("input", &why))?;
        if attempt.may_be_first_function() {
            generated_defaults::check(&input, json)?;
        }
        let uuid_key = uuid_of(&format!("{}/{}", attempt.call.gid, attempt.call.branch));
        attempt.has_begun.store(true, Relaxed);
        Ok(Self { input, attempt: Arc::clone(attempt), arguments, uuid_key })
    }
}

impl Arguments {
    fn read(attempt: &Attempt) -> Result<Self, Failure> {
        let read = values::read::<Self>(&attempt.call.body);
        let arguments = read.map_err(|why| attempt.misfit("the call's body", &why))?;
        for need in &attempt.functions().needs {
            let json = arguments.output_of(need.name);
            (need.check)(json).map_err(|why| attempt.misfit(&output_place(need.name), &why))?;
        }
        Ok(arguments)
    }

    fn output_of(&self, branch: &str) -> &str {
        self.outputs.get(branch).map_or("null", RawJson::text)
    }
}

impl<I> Context<I> {
    /// The gid of the run.
    pub fn gid(&self) -> &str {
        &self.call().gid
    }

    /// The idempotency key, to pass to a provider. It is the same in all attempts of a step and in
    /// its undo, and differs for each run, step and item.
    pub fn key(&self) -> &str {
        &self.attempt.key
    }

    /// The [key](Self::key) as a UUID, in any version of a saga.
    pub fn uuid_key(&self) -> &str {
        &self.uuid_key
    }

    /// The number of this attempt since the node has started, from 1.
    pub fn attempt(&self) -> u32 {
        self.call().attempt
    }

    /// The output of an earlier branch, which the step [needs](super::Step::needs). With
    /// [`Saga::needs`](super::Saga::needs), the function gets it as an argument, which the compiler
    /// checks.
    ///
    /// # Errors
    /// The step does not need the output, or the branch has none: read [`Output::optional`] where
    /// that can happen.
    pub fn output<T: DeserializeOwned>(&self, output: Output<T>) -> Result<T, Failure> {
        let json = self.needed_output(output.name)?;
        values::read_output(json)
            .map_err(|why| self.attempt.misfit(&output_place(output.name), &why))
    }

    /// The item, in a step with [`for_each`](super::Step::for_each).
    ///
    /// # Errors
    /// The item is no `T`.
    pub fn item<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        values::read(self.arguments.item.text()).map_err(|why| self.attempt.misfit("item", &why))
    }

    /// The place of the [item](Self::item) in its list, from 0; `None` in a step without a list.
    pub fn index(&self) -> Option<usize> {
        self.arguments.index
    }

    /// Why the run has aborted; `None` unless the function runs after an abort and its undos.
    pub fn reason(&self) -> Option<&AbortReason> {
        self.arguments.reason.as_ref()
    }

    /// A header that a service would get with this call: `traceparent`, and perhaps `tracestate` or
    /// `handfast-fence`.
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.call().headers.iter();
        headers.find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    /// The worker's client, which continues the trace of this call. The sagas that a step starts
    /// with it have this run as their parent, also from another task.
    pub fn handfast(&self) -> Handfast {
        let client = &self.attempt.client;
        let client =
            self.attempt.parent().map_or_else(|| client.clone(), |it| client.with_parent(it));
        self.header("traceparent").map_or_else(|| client.clone(), |it| client.with_traceparent(it))
    }

    /// Awaits `work` to its end, even if the function is cancelled meanwhile.
    ///
    /// A worker cancels a function by dropping its future. Use this for work that would go on
    /// regardless, such as a task of `spawn_blocking`, so that the undo waits for it. If the
    /// function then returns without waiting again, its result counts.
    pub async fn uncancellable<F: Future>(&self, work: F) -> F::Output {
        self.attempt.cancel.defer_during(work).await
    }

    /// Why the function is cancelled, if it is. Only [uncancellable](Self::uncancellable) work, and
    /// code that does not await, can see that.
    pub fn cancellation(&self) -> Option<Cancellation> {
        self.attempt.cancel.reason()
    }

    /// Waits until the function is cancelled, so that [uncancellable](Self::uncancellable) work can
    /// end in its own way.
    pub async fn cancelled(&self) -> Cancellation {
        self.attempt.cancel.requested().await
    }

    /// The output of an external step for its undo; `None` if no attempt has returned one.
    pub(super) fn own_output<O: DeserializeOwned>(&self) -> Result<Option<O>, Failure> {
        read_own_output(self.arguments.output.text())
    }

    fn needed_output(&self, name: &str) -> Result<&str, Failure> {
        if self.attempt.functions().needs.iter().any(|need| need.name == name) {
            return Ok(self.arguments.output_of(name));
        }
        let step = &self.call().step;
        let why = format!("`{step}` reads the output of `{name}`: declare that with `needs`");
        Err(Failure::named("MissingNeed", &why))
    }

    fn call(&self) -> &WorkerCall {
        &self.attempt.call
    }
}

fn output_place(branch: &str) -> String {
    format!("the output of `{branch}`")
}

/// An undo that cannot read it is stuck.
pub(super) fn read_own_output<O: DeserializeOwned>(json: &str) -> Result<O, Failure> {
    values::read_output(json).map_err(|why| Failure::bad_input("the step's output", &why))
}

/// The request to cancel one attempt, and the work that defers it.
#[derive(Default)]
pub(super) struct CancelSignal(watch::Sender<CancelState>);

#[derive(Clone, Copy, Default)]
struct CancelState {
    reason: Option<Cancellation>,
    deferrals: usize,
}

struct Deferral<'s>(&'s CancelSignal);

impl CancelSignal {
    /// The first reason stays.
    pub fn request(&self, reason: Cancellation) {
        self.0.send_modify(|state| state.reason = state.reason.or(Some(reason)));
    }

    pub fn reason(&self) -> Option<Cancellation> {
        self.0.borrow().reason
    }

    pub async fn requested(&self) -> Cancellation {
        self.wait_for(|state| state.reason.is_some()).await
    }

    /// Waits until the function may be dropped.
    pub async fn due(&self) -> Cancellation {
        self.wait_for(|state| state.reason.is_some() && state.deferrals == 0).await
    }

    pub async fn defer_during<F: Future>(&self, work: F) -> F::Output {
        self.0.send_modify(|state| state.deferrals += 1);
        let _deferral = Deferral(self);
        work.await
    }

    async fn wait_for(&self, is_reached: fn(&CancelState) -> bool) -> Cancellation {
        let reason = self.0.subscribe().wait_for(is_reached).await.ok().and_then(|it| it.reason);
        reason.expect("the sender lives, and both conditions need a reason")
    }
}

impl Drop for Deferral<'_> {
    fn drop(&mut self) {
        self.0.0.send_modify(|state| state.deferrals -= 1);
    }
}
