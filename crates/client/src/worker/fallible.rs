//! Functions with any error type, and with a last argument that the worker reads from their call.

use std::{marker::PhantomData, sync::Arc};

use super::{
    Connection, Context, Data, Database, Failure, Step,
    attempt::Attempt,
    context::read_own_output,
    database::{self, Work, with_json_output},
    declaration::{Function, Running},
    kind,
};
use crate::barrier;

/// As [`SendFunction`](super::SendFunction), for a function with the error type `E`.
pub trait FallibleFunction<A, O, E> {
    /// The function's future.
    type Future: Future<Output = Result<O, E>> + Send;

    /// Calls the function.
    fn start(self, arguments: A) -> Self::Future;
}

macro_rules! with_arguments {
    ($($type:ident $value:ident),+) => {
        impl<F, R, $($type,)+ O, E> FallibleFunction<($($type,)+), O, E> for F
        where
            F: FnOnce($($type),+) -> R,
            R: Future<Output = Result<O, E>> + Send,
        {
            type Future = R;

            fn start(self, ($($value,)+): ($($type,)+)) -> R {
                self($($value),+)
            }
        }
    };
}

with_arguments!(A a);
with_arguments!(A a, B b);
with_arguments!(A a, B b, C c);

/// Gives a function that needs no outputs a last argument, which it ignores.
pub(super) struct WithoutOutputs<F>(pub F);

impl<F: FallibleFunction<(A,), O, E>, A, O, E> FallibleFunction<(A, ()), O, E>
    for WithoutOutputs<F>
{
    type Future = F::Future;

    fn start(self, (a, ()): (A, ())) -> F::Future {
        self.0.start((a,))
    }
}

impl<F: FallibleFunction<(A, B), O, E>, A, B, O, E> FallibleFunction<(A, B, ()), O, E>
    for WithoutOutputs<F>
{
    type Future = F::Future;

    fn start(self, (a, b, ()): (A, B, ())) -> F::Future {
        self.0.start((a, b))
    }
}

/// Reads a function's last argument, a `V`, from its context. The undo of a transaction step also
/// gets its step's output, as JSON.
pub(super) trait LastArgument<I, V>:
    Fn(&Context<I>, &str) -> Result<V, Failure> + Copy + Send + Sync + 'static
{
}

impl<I, V, F> LastArgument<I, V> for F where
    F: Fn(&Context<I>, &str) -> Result<V, Failure> + Copy + Send + Sync + 'static
{
}

/// A function without the barrier. The declaration keeps the name of `F`, and calls a `G`.
pub(super) fn outside<I: Data, V: 'static, O: Data, E: Into<Failure> + 'static, F, G>(
    function: F,
    adapt: fn(F) -> G,
    last: impl LastArgument<I, V>,
) -> Function
where
    F: Clone + Send + Sync + 'static,
    G: FallibleFunction<(Context<I>, V), O, E> + Send + 'static,
{
    Function::new(function, move |function, attempt| {
        let function = adapt(function);
        Box::pin(async move {
            let running = {
                let context = Context::read(&attempt)?;
                let last = last(&context, "")?;
                function.start((context, last))
            };
            let output = running.await.map_err(Into::<Failure>::into)?;
            Ok(attempt.write_external_output(&output))
        })
    })
}

/// As [`outside`], behind the barrier.
pub(super) fn inside<I: Data, V: 'static, O: Data, E: Into<Failure> + 'static, D: Database, F, G>(
    database: &D,
    function: F,
    adapt: fn(F) -> G,
    last: impl LastArgument<I, V>,
) -> Function
where
    F: Clone + Send + Sync + 'static,
    G: for<'t> FallibleFunction<(Context<I>, Connection<'t, D>, V), O, E> + Send + 'static,
{
    database::function_of(database, function, move |function| FallibleWork::<G, _, I, V, O, E> {
        function: adapt(function),
        last,
        signature: PhantomData,
    })
}

type Signature<I, V, O, E> = PhantomData<fn(I, V) -> (O, E)>;

struct FallibleWork<G, L, I, V, O, E> {
    function: G,
    last: L,
    signature: Signature<I, V, O, E>,
}

impl<C, G, L, I: Data, V: 'static, O: Data, E> Work<C> for FallibleWork<G, L, I, V, O, E>
where
    C: barrier::Connection + 'static,
    G: for<'t> FallibleFunction<(Context<I>, C::Ref<'t>, V), O, E> + Send + 'static,
    L: LastArgument<I, V>,
    E: Into<Failure> + 'static,
{
    fn run<'t>(
        self: Box<Self>,
        connection: C::Ref<'t>,
        attempt: &'t Arc<Attempt>,
        step_output: &'t str,
    ) -> Result<Running<'t>, Failure> {
        let context = Context::read(attempt)?;
        let last = (self.last)(&context, step_output)?;
        let running = self.function.start((context, connection, last));
        Ok(with_json_output(as_failure(running), attempt))
    }
}

async fn as_failure<O, E: Into<Failure>>(
    running: impl Future<Output = Result<O, E>>,
) -> Result<O, Failure> {
    running.await.map_err(Into::into)
}

impl<I: Data, O: Data, T> Step<'_, I, O, kind::External, T> {
    /// As [`undo`](Self::undo), for a function with [its own error type](super::Saga::errors).
    pub fn try_undo<F, R, E>(self, function: F) -> Self
    where
        F: FnOnce(Context<I>, Option<O>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<Failure> + 'static,
    {
        let output = |context: &Context<I>, _: &str| context.own_output::<O>();
        self.functions.undo = Some(outside::<I, Option<O>, (), E, F, F>(function, |it| it, output));
        self
    }
}

impl<I: Data, O: Data, D: Database, T> Step<'_, I, O, kind::Transaction<D>, T> {
    /// As [`undo`](Self::undo), for a function with [its own error type](super::Saga::errors).
    pub fn try_undo<F, E>(self, function: F) -> Self
    where
        F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D>, O) -> Result<(), E>,
        F: for<'t> FallibleFunction<(Context<I>, Connection<'t, D>, O), (), E>,
        F: Clone + Send + Sync + 'static,
        E: Into<Failure> + 'static,
    {
        let output = |_: &Context<I>, json: &str| read_own_output::<O>(json);
        let undo = inside::<I, O, (), E, D, F, F>(&self.kind.0, function, |it| it, output);
        self.functions.undo = Some(undo);
        self
    }
}
