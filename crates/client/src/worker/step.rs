//! The undo and the options of a function in a saga.

use std::{marker::PhantomData, time::Duration};

use serde::de::DeserializeOwned;

use super::{
    Connection, Context, Data, Database, Failure, Output, SendFunction, database,
    declaration::{DeclaredBranch, Function, Need, StepFunctions},
};
use crate::wire::{Branch, Compensation, Isolation, OnExhausted, Require, Retry, whole_ms};

/// The kinds of [`Step`], which decide the arguments of its undo.
pub mod kind {
    /// A step with an effect outside your database.
    #[derive(Debug)]
    #[non_exhaustive]
    pub struct External;

    /// A step in a transaction of the database `D`.
    #[derive(Debug)]
    pub struct Transaction<D>(pub(in crate::worker) D);

    /// A step in a transaction of rusqlite.
    #[cfg(feature = "barrier-rusqlite")]
    #[derive(Debug)]
    pub struct Blocking(
        pub(in crate::worker) std::sync::Arc<std::sync::Mutex<rusqlite::Connection>>,
    );

    /// A function that runs after the decision, and has no undo.
    #[derive(Debug)]
    #[non_exhaustive]
    pub struct Delivery;
}

/// A function that has just been added to a saga. Each method changes it in the saga.
///
/// The function takes an `I` and returns an `O`. `K` is its [`kind`], and `T` the output of its
/// branch, which differs from `O` only with [`for_each`](Self::for_each).
pub struct Step<'s, I, O, K, T = O> {
    branch: &'s mut Branch,
    pub(super) functions: &'s mut StepFunctions,
    pub(super) kind: K,
    output: Output<T>,
    signature: PhantomData<fn(I) -> O>,
}

crate::debug::by_name!([I, O, K, T] Step<'_, I, O, K, T>);

impl<'s, I, O, K> Step<'s, I, O, K> {
    pub(super) fn of(declared: &'s mut DeclaredBranch, name: &'static str, kind: K) -> Self {
        let DeclaredBranch { branch, functions: Some(functions) } = declared else {
            unreachable!("a function has just been added");
        };
        Self { branch, functions, kind, output: Output::named(name), signature: PhantomData }
    }

    /// Calls the function once for each [item](Context::item) of the list that this expression in
    /// CEL gives, such as `input.lines`. The branch's output is the list of their outputs.
    pub fn for_each(self, list: &str) -> Step<'s, I, O, K, Vec<O>> {
        let Self { branch, functions, kind, output, signature } = self;
        branch.for_each = Some(list.into());
        Step { branch, functions, kind, output: Output::named(output.name), signature }
    }
}

impl<I: Data, O: Data, T> Step<'_, I, O, kind::External, T> {
    /// The function that reverses the step if the run aborts. It must be safe to repeat.
    ///
    /// It runs whenever the step may have begun, also after a refusal. It gets `None` if no attempt
    /// has returned, or the output is null in JSON. It must then look for the effect by the
    /// [key](Context::key), and succeed if there is none. If the output was too long or had no
    /// JSON, the undo is not called, and is stuck.
    pub fn undo<F, R>(self, function: F) -> Self
    where
        F: FnOnce(Context<I>, Option<O>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.functions.undo = Some(Function::new(function, |function, attempt| {
            Box::pin(async move {
                let context = Context::read(&attempt)?;
                let output = context.own_output()?;
                function(context, output).await.map(|()| "null".into())
            })
        }));
        self
    }
}

impl<I: Data, O: Data, D: Database, T> Step<'_, I, O, kind::Transaction<D>, T> {
    /// The function that reverses the step if the run aborts. It gets the step's output, and takes
    /// effect exactly once, and only if the step has committed.
    pub fn undo<F>(self, function: F) -> Self
    where
        F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D>, O) -> Result<(), Failure>,
        F: for<'t> SendFunction<(Context<I>, Connection<'t, D>, O), ()>,
        F: Clone + Send + Sync + 'static,
    {
        self.functions.undo = Some(database::undo(&self.kind.0, function));
        self
    }
}

impl<I, O, K, T> Step<'_, I, O, K, T> {
    /// The step's output, for later functions and for the caller.
    pub fn output(self) -> Output<T> {
        self.output
    }

    /// Lets the function and its undo [read](Context::output) the output of an earlier branch.
    /// The compiler cannot see that this call is missing, so prefer
    /// [`Saga::needs`](super::Saga::needs).
    pub fn needs<N: DeserializeOwned>(self, output: Output<N>) -> Self {
        self.needing([output.need()])
    }

    pub(super) fn needing(self, needs: impl IntoIterator<Item = Need>) -> Self {
        self.functions.needs.extend(needs);
        self
    }

    /// How the function is retried after a failure. By default, a step is retried for 15 minutes
    /// plus one timeout.
    pub fn retry(self, retry: Retry) -> Self {
        self.branch.retry = Some(retry);
        self
    }

    /// The isolation level of the transactions in which the function and its undo run, in place of
    /// the database's default. A conflict fails the attempt, which is retried. A change needs no
    /// new version. SQLite is always serializable.
    pub fn isolation(self, level: Isolation) -> Self {
        self.functions.isolation = Some(level);
        self
    }

    /// How the undo is retried.
    pub fn undo_retry(self, retry: Retry) -> Self {
        self.branch.undo_retry = Some(retry);
        self
    }

    /// How long an attempt may run before it is cancelled: 10 minutes by default, a day at most.
    pub fn timeout(self, timeout: Duration) -> Self {
        self.functions.timeout_ms = Some(whole_ms(timeout));
        self
    }

    /// The timeout of the undo, if it differs from the step's.
    pub fn undo_timeout(self, timeout: Duration) -> Self {
        self.functions.undo_timeout_ms = Some(whole_ms(timeout));
        self
    }

    /// How many calls of the function one worker runs at once. Undos are not limited, and a change
    /// needs no new version. For a limit over all workers, use
    /// [`limit_concurrency`](Self::limit_concurrency).
    pub fn concurrency(self, calls: usize) -> Self {
        self.functions.concurrency = Some(calls);
        self
    }

    /// How many calls of the function run at once, over all workers and versions: 1 to 10,000. A
    /// call that waits for this limit uses no attempts and no time. Undos are not limited, and a
    /// change needs no new version.
    pub fn limit_concurrency(self, calls: u32) -> Self {
        self.functions.limit.get_or_insert_default().concurrency = Some(calls);
        self
    }

    /// As [`limit_concurrency`](Self::limit_concurrency), for the calls in a time, such as `5/s`,
    /// `100/m` or `10/30s`. A function can have both limits.
    pub fn limit_rate(self, rate: &str) -> Self {
        self.functions.limit.get_or_insert_default().rate = Some(rate.into());
        self
    }

    /// What happens when this step has used up its retries, in place of the saga's choice.
    pub fn on_exhausted(self, what: OnExhausted) -> Self {
        self.functions.on_exhausted = Some(what);
        self
    }

    /// Says why the step has no undo: `Easy` if there is nothing to undo, or `None` if it cannot be
    /// undone. The node refuses a step with neither if a later branch can fail.
    pub fn compensation(self, compensation: Compensation) -> Self {
        self.branch.compensation = Some(compensation);
        self
    }

    /// Skips the function if this expression in CEL is false when its turn comes.
    pub fn only_if(self, expression: &str) -> Self {
        self.branch.only_if = Some(expression.into());
        self
    }

    /// Aborts the run unless this is true when the step's turn comes: an expression in CEL, or a
    /// pair of an expression and the reason.
    pub fn require(self, require: impl Into<Require>) -> Self {
        self.branch.require = Some(require.into());
        self
    }

    /// The branches that run before this one, in place of the step before it.
    pub fn after<'n>(self, names: impl IntoIterator<Item = &'n str>) -> Self {
        self.with(|branch| branch.after(names))
    }

    /// How many items of a list are called at once.
    pub fn at_once(self, items: u32) -> Self {
        self.with(|branch| branch.at_once(items))
    }

    /// Goes on without the step if it refuses. A fallback asks for that with `refused(name)`.
    pub fn continue_on_refusal(self) -> Self {
        self.with(Branch::continue_on_refusal)
    }

    /// Makes the step the point of no return. Once it may have been done, nothing aborts the run.
    pub fn no_return(self) -> Self {
        self.with(Branch::no_return)
    }

    /// Sets any other option of the branch, as in `.with(|branch| branch.delay(hour))`. The name,
    /// the kind, the resource and the calls are the function's, and cannot be changed.
    pub fn with(self, change: impl FnOnce(Branch) -> Branch) -> Self {
        let changed = change(self.branch.clone());
        let Branch { name, kind, .. } = std::mem::take(self.branch);
        *self.branch = Branch { name, kind, undo: None, ..changed };
        self
    }
}
