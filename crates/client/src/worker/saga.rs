//! The declaration of a saga whose steps are functions.

use std::{fmt, marker::PhantomData, sync::Arc, time::Duration};

use super::{
    Connection, Context, Data, Database, Failure, Output, SendFunction, Step,
    database::{self, SharedBarrierTable},
    declaration::{Declaration, DeclaredBranch, Function},
    kind,
};
use crate::{
    Error, Value,
    edition::EDITION,
    wire::{
        Branch, BranchKind, Labels, OnExhausted, ReleaseLocks, SagaDefinition,
        TransactionIsolation, When, whole_ms,
    },
};

/// The resource of workers that every node has.
const WORKERS: &str = "workers";

/// One version of a saga whose input is an `I`, which must be an object in JSON, such as a struct.
/// It is cheap to clone.
///
/// Its branches run in the order in which they are added. A function is an `async fn`, or an
/// `async move` closure that is cloned for each call. A mistake in the declaration is reported when
/// a worker or a run starts.
pub struct Saga<I> {
    pub(super) declaration: Arc<Declaration>,
    pub(super) start_labels: Labels,
    pub(super) start_delay_ms: Option<u64>,
    input: PhantomData<fn(I) -> I>,
}

impl<I> Saga<I> {
    /// A saga without branches. Versions count from 1; raise the version when you change the
    /// branches, their options or their types.
    pub fn new(name: &str, version: u32) -> Self {
        let settings = SagaDefinition {
            name: name.into(),
            version,
            edition: Some(EDITION),
            ..Default::default()
        };
        let declaration = Declaration { settings, resource: WORKERS.into(), branches: Vec::new() };
        Self {
            declaration: declaration.into(),
            start_labels: Labels::new(),
            start_delay_ms: None,
            input: PhantomData,
        }
    }

    /// Has no effect: the only edition is 2027, which is the default. Any other is refused.
    #[must_use]
    pub fn edition(mut self, year: u16) -> Self {
        self.settings().edition = Some(year);
        self
    }

    /// What the saga does, for people.
    #[must_use]
    pub fn description(mut self, text: &str) -> Self {
        self.settings().description = text.into();
        self
    }

    /// A JSON Schema, by which the node rejects a bad input at the start of a run. Without one, an
    /// input that is no `I` pauses the run at its first function.
    #[must_use]
    pub fn input_schema(mut self, schema: impl Into<Value>) -> Self {
        self.settings().input = Some(schema.into());
        self
    }

    /// The time in which a run must be decided; otherwise it aborts.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.settings().deadline_ms = Some(whole_ms(deadline));
        self
    }

    /// The time in which all branches that prepare must vote.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings().timeout_ms = Some(whole_ms(timeout));
        self
    }

    /// The isolation of the branches that prepare.
    #[must_use]
    pub fn isolation(mut self, isolation: TransactionIsolation) -> Self {
        self.settings().isolation = Some(isolation);
        self
    }

    /// Adds a lock that each run holds until it has ended, such as `seat/{{input.seat}}`.
    #[must_use]
    pub fn lock(mut self, template: &str) -> Self {
        self.settings().locks.push(template.into());
        self
    }

    /// How long a run waits for its locks before it is refused. Default 5 s.
    #[must_use]
    pub fn lock_wait(mut self, wait: Duration) -> Self {
        self.settings().lock_wait_ms = Some(whole_ms(wait));
        self
    }

    /// When a committed run releases its locks.
    #[must_use]
    pub fn release_locks(mut self, when: ReleaseLocks) -> Self {
        self.settings().defaults.get_or_insert_default().release_locks = Some(when);
        self
    }

    /// Divides the runs by a template over the input, such as `{{input.tenant}}`. Workers serve
    /// the keys in turn.
    #[must_use]
    pub fn queue_key(mut self, template: &str) -> Self {
        self.settings().queue.get_or_insert_default().key = Some(template.into());
        self
    }

    /// The most runs of one [key](Self::queue_key) that have begun and not ended, from 1 to 10,000.
    /// Further runs are queued. Without a key, the limit is for the whole saga.
    #[must_use]
    pub fn queue_concurrency(mut self, runs: u32) -> Self {
        self.settings().queue.get_or_insert_default().concurrency = Some(runs);
        self
    }

    /// What happens when a step has used up its retries. By default, the run pauses. With
    /// `Abort`, a value that does not fit its type is a refusal.
    #[must_use]
    pub fn on_exhausted(mut self, what: OnExhausted) -> Self {
        self.settings().defaults.get_or_insert_default().on_exhausted = Some(what);
        self
    }

    /// Gives each run a label, from a template over `input` and `gid`.
    #[must_use]
    pub fn label(mut self, name: &str, template: &str) -> Self {
        self.settings().labels.insert(name.into(), template.into());
        self
    }

    /// The resource from which its workers take their calls. Default `workers`.
    #[must_use]
    pub fn workers(mut self, resource: &str) -> Self {
        self.declared().resource = resource.into();
        self
    }

    /// The same saga, whose starts send these labels. Their texts are literal, and replace the
    /// definition's labels of the same names.
    #[must_use]
    pub fn with_labels<N: Into<String>, T: Into<String>>(
        &self,
        labels: impl IntoIterator<Item = (N, T)>,
    ) -> Self {
        let mut saga = self.clone();
        saga.start_labels.extend(labels.into_iter().map(|(name, text)| (name.into(), text.into())));
        saga
    }

    /// The same saga, whose runs are queued for this time before they may begin.
    /// [`start_in`](Self::start_in) and [`start_with`](Self::start_with) refuse it.
    #[must_use]
    pub fn with_delay(&self, delay: Duration) -> Self {
        Self { start_delay_ms: Some(whole_ms(delay)), ..self.clone() }
    }

    /// The definition that the node stores, and that `handfast saga test` reads as JSON.
    ///
    /// # Errors
    /// [`Error::Setup`]: the declaration has a mistake.
    pub fn definition(&self) -> Result<SagaDefinition, Error> {
        self.declaration.definition()
    }

    /// Adds a branch that is no function, such as a wait, an event or a call of a service. Its
    /// strings are templates. Name its output with [`Output::named`].
    pub fn branch(&mut self, branch: Branch) {
        self.declared().branches.push(DeclaredBranch { branch, functions: None });
    }

    /// Adds a wait for the signal `signal`, whose data is a `T`. The run aborts if the signal does
    /// not come in time. For other waits, give [`Branch::wait`] to [`branch`](Self::branch).
    pub fn wait<T>(&mut self, name: &'static str, signal: &str, within: Duration) -> Output<T> {
        self.branch(Branch::wait(name).signal(signal).within(within));
        Output::named(name)
    }

    pub(super) fn add<O, K>(
        &mut self,
        (name, role): (&'static str, Role),
        act: Function,
        barrier_table: Option<SharedBarrierTable>,
        kind: K,
    ) -> Step<'_, I, O, K> {
        let declaration = self.declared();
        let declared = declaration.add(role.branch(name), act, barrier_table);
        Step::of(declared, name, kind)
    }

    fn declared(&mut self) -> &mut Declaration {
        Arc::make_mut(&mut self.declaration)
    }

    fn settings(&mut self) -> &mut SagaDefinition {
        &mut self.declared().settings
    }
}

impl<I: Data> Saga<I> {
    /// Adds a step with an effect outside your database, such as a charge. It runs at least once,
    /// always with the same [key](Context::key).
    pub fn external<O, F, R>(
        &mut self,
        name: &'static str,
        function: F,
    ) -> Step<'_, I, O, kind::External>
    where
        O: Data,
        F: FnOnce(Context<I>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<O, Failure>> + Send + 'static,
    {
        self.add((name, Role::Step), without_barrier(function), None, kind::External)
    }

    /// Adds a step that changes your database and nothing else. The function gets the connection of
    /// a transaction that it must not end, and which commits together with the
    /// [barrier](crate::barrier). So it takes effect exactly once.
    pub fn transaction<O, D, F>(
        &mut self,
        name: &'static str,
        database: &D,
        function: F,
    ) -> Step<'_, I, O, kind::Transaction<D>>
    where
        O: Data,
        D: Database,
        F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D>) -> Result<O, Failure>,
        F: for<'t> SendFunction<(Context<I>, Connection<'t, D>), O> + Clone + Send + Sync + 'static,
    {
        let act = database::act(database, function);
        let kind = kind::Transaction(database.clone());
        self.add((name, Role::Step), act, Some(database::table_in(database)), kind)
    }

    /// Adds a function that runs after the run has committed, at least once.
    pub fn after_commit<F, R>(
        &mut self,
        name: &'static str,
        function: F,
    ) -> Step<'_, I, (), kind::Delivery>
    where
        F: FnOnce(Context<I>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.add((name, Role::AfterCommit), without_barrier(function), None, kind::Delivery)
    }

    /// Adds a function that runs after an abort and its undos, at least once. It gets the
    /// [reason](Context::reason).
    pub fn after_abort<F, R>(
        &mut self,
        name: &'static str,
        function: F,
    ) -> Step<'_, I, (), kind::Delivery>
    where
        F: FnOnce(Context<I>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        self.add((name, Role::AfterAbort), without_barrier(function), None, kind::Delivery)
    }

    /// As [`after_commit`](Self::after_commit), in a [transaction](Self::transaction): the function
    /// takes effect exactly once in the database.
    pub fn after_commit_in<D, F>(
        &mut self,
        name: &'static str,
        database: &D,
        function: F,
    ) -> Step<'_, I, (), kind::Delivery>
    where
        D: Database,
        F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D>) -> Result<(), Failure>,
        F: for<'t> SendFunction<(Context<I>, Connection<'t, D>), ()>,
        F: Clone + Send + Sync + 'static,
    {
        let (act, table) = (database::act(database, function), database::table_in(database));
        self.add((name, Role::AfterCommit), act, Some(table), kind::Delivery)
    }

    /// As [`after_abort`](Self::after_abort), in a [transaction](Self::transaction): the function
    /// takes effect exactly once in the database.
    pub fn after_abort_in<D, F>(
        &mut self,
        name: &'static str,
        database: &D,
        function: F,
    ) -> Step<'_, I, (), kind::Delivery>
    where
        D: Database,
        F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D>) -> Result<(), Failure>,
        F: for<'t> SendFunction<(Context<I>, Connection<'t, D>), ()>,
        F: Clone + Send + Sync + 'static,
    {
        let (act, table) = (database::act(database, function), database::table_in(database));
        self.add((name, Role::AfterAbort), act, Some(table), kind::Delivery)
    }
}

/// When a function runs.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Role {
    Step,
    AfterCommit,
    AfterAbort,
    /// For each signal of a wait that the run will not use.
    UndoSignal,
}

impl Role {
    fn branch(self, name: &str) -> Branch {
        if self == Self::UndoSignal {
            return Branch::wait(name);
        }
        let kind = if self == Self::Step { BranchKind::Step } else { BranchKind::Deliver };
        let when = (self == Self::AfterAbort).then_some(When::Aborted);
        Branch { name: name.into(), kind: Some(kind), when, ..Branch::default() }
    }
}

fn without_barrier<I: Data, O: Data, F, R>(function: F) -> Function
where
    F: FnOnce(Context<I>) -> R + Clone + Send + Sync + 'static,
    R: Future<Output = Result<O, Failure>> + Send + 'static,
{
    Function::new(function, |function, attempt| {
        Box::pin(async move {
            let output = function(Context::read(&attempt)?).await?;
            Ok(attempt.write_external_output(&output))
        })
    })
}

impl<I> Clone for Saga<I> {
    fn clone(&self) -> Self {
        Self {
            declaration: self.declaration.clone(),
            start_labels: self.start_labels.clone(),
            start_delay_ms: self.start_delay_ms,
            input: PhantomData,
        }
    }
}

impl<I> fmt::Debug for Saga<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Saga").field(&self.declaration.label()).finish()
    }
}
