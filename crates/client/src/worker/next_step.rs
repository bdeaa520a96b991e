//! Functions that get earlier outputs as an argument, or that have their own error type.

use std::{convert::identity, marker::PhantomData};

use serde::de::DeserializeOwned;

use self::sealed::{Needs, Sealed};
use super::{
    Connection, Context, Data, Database, Failure, FallibleFunction, Output, Saga, Step,
    database::{SharedBarrierTable, table_in},
    declaration::Function,
    fallible::{WithoutOutputs, inside, outside},
    kind,
    saga::Role,
};

/// An [`Output`], or a tuple of up to six, which a function [needs](Saga::needs).
pub trait Outputs: Sealed + Copy + Send + Sync + 'static {
    /// The value of the output, or the tuple of values.
    type Values: 'static;

    /// Reads the values, as [`Context::output`] does.
    ///
    /// # Errors
    /// As [`Context::output`].
    fn read<I>(self, context: &Context<I>) -> Result<Self::Values, Failure>;
}

mod sealed {
    pub struct Needs(pub(in crate::worker) Vec<crate::worker::declaration::Need>);

    crate::debug::by_name!(Needs);

    pub trait Sealed {
        fn add_to(self, needs: &mut Needs);
    }
}

impl Sealed for () {
    fn add_to(self, _: &mut Needs) {}
}

impl<T: DeserializeOwned> Sealed for Output<T> {
    fn add_to(self, needs: &mut Needs) {
        needs.0.push(self.need());
    }
}

impl<T: DeserializeOwned + 'static> Outputs for Output<T> {
    type Values = T;

    fn read<I>(self, context: &Context<I>) -> Result<T, Failure> {
        context.output(self)
    }
}

macro_rules! tuple {
    ($($type:ident $index:tt),+) => {
        impl<$($type: Outputs),+> Sealed for ($($type,)+) {
            fn add_to(self, needs: &mut Needs) {
                $(self.$index.add_to(needs);)+
            }
        }

        impl<$($type: Outputs),+> Outputs for ($($type,)+) {
            type Values = ($($type::Values,)+);

            fn read<I>(self, context: &Context<I>) -> Result<Self::Values, Failure> {
                Ok(($(self.$index.read(context)?,)+))
            }
        }
    };
}

tuple!(A 0, B 1);
tuple!(A 0, B 1, C 2);
tuple!(A 0, B 1, C 2, D 3);
tuple!(A 0, B 1, C 2, D 3, E 4);
tuple!(A 0, B 1, C 2, D 3, E 4, F 5);

/// Adds a function to a saga, as the saga's methods of the same names do. The function gets the
/// values of the outputs `N`, if there are any, as its last argument, and has the error type `E`.
#[must_use = "it adds nothing until it gets a function"]
pub struct NextStep<'s, I, N, E = Failure> {
    saga: &'s mut Saga<I>,
    outputs: N,
    error: PhantomData<fn() -> E>,
}

crate::debug::by_name!([I, N, E] NextStep<'_, I, N, E>);

impl<I> Saga<I> {
    /// Gives the next function the output of an earlier branch, or a tuple of outputs, as its last
    /// argument. So a function that lacks an output does not compile.
    ///
    /// ```
    /// # use handfast_client::worker::Saga;
    /// # let mut saga = Saga::<()>::new("order", 1);
    /// let price = saga.external("quote", async |_| Ok(30_u32)).output();
    /// saga.needs(price).external("charge", async |_, price| Ok(price * 100));
    /// ```
    ///
    /// The step fails if a branch has no output: pass [`Output::optional`] where that can
    /// happen. The step's undo can [read](Context::output) the same outputs.
    pub fn needs<N: Outputs>(&mut self, outputs: N) -> NextStep<'_, I, N> {
        NextStep { saga: self, outputs, error: PhantomData }
    }

    /// Lets the next function return another error type than [`Failure`], such as `anyhow::Error`.
    /// It refuses with a [`Refusal`](super::Refusal). For an undo, use `try_undo`.
    pub fn errors<E: Into<Failure>>(&mut self) -> NextStep<'_, I, (), E> {
        NextStep { saga: self, outputs: (), error: PhantomData }
    }
}

impl<I: Data> Saga<I> {
    /// Gives a [wait](Self::wait) a function that runs for each signal which the run will not use:
    /// a late one, a second one, or that of a run which aborts. It gets the signal's data, and runs
    /// at least once, with a [key](Context::key) of its own.
    ///
    /// `id` is an expression in CEL that tells two signals apart, such as `data.charge`.
    pub fn undo_signal<T, F, R>(
        &mut self,
        wait: Output<T>,
        id: &str,
        function: F,
    ) -> Step<'_, I, (), kind::Delivery>
    where
        T: DeserializeOwned + 'static,
        F: FnOnce(Context<I>, T) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let name = (wait.name, Role::UndoSignal);
        self.needs(wait).add_outside(name, function, kind::Delivery).with(|it| it.signal_id(id))
    }

    /// As [`undo_signal`](Self::undo_signal), in a [transaction](Self::transaction): the function
    /// takes effect exactly once in the database.
    pub fn undo_signal_in<T, D, F>(
        &mut self,
        wait: Output<T>,
        id: &str,
        database: &D,
        function: F,
    ) -> Step<'_, I, (), kind::Delivery>
    where
        T: DeserializeOwned + 'static,
        D: Database,
        F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D>, T) -> Result<(), Failure>,
        F: for<'t> FallibleFunction<(Context<I>, Connection<'t, D>, T), (), Failure>,
        F: Clone + Send + Sync + 'static,
    {
        let name = (wait.name, Role::UndoSignal);
        let step = self.needs(wait).add_inside(name, database, function, kind::Delivery);
        step.with(|it| it.signal_id(id))
    }
}

impl<'s, I, N> NextStep<'s, I, N> {
    /// As [`Saga::errors`].
    pub fn errors<E: Into<Failure>>(self) -> NextStep<'s, I, N, E> {
        NextStep { saga: self.saga, outputs: self.outputs, error: PhantomData }
    }
}

impl<'s, I, N: Sealed, E> NextStep<'s, I, N, E> {
    fn add<O, K>(
        self,
        name: (&'static str, Role),
        (act, table): (Function, Option<SharedBarrierTable>),
        kind: K,
    ) -> Step<'s, I, O, K> {
        let mut needs = Needs(Vec::new());
        self.outputs.add_to(&mut needs);
        self.saga.add(name, act, table, kind).needing(needs.0)
    }
}

/// The methods for functions with outputs and without differ only in the last argument. `$last` is
/// its type, and `$values` is the same if the function has that argument.
macro_rules! methods {
    ($last:ty, $adapt:expr, $read:expr $(, $values:ty)?) => {
        /// As [`Saga::external`].
        pub fn external<O: Data, F, R>(
            self,
            name: &'static str,
            function: F,
        ) -> Step<'s, I, O, kind::External>
        where
            F: FnOnce(Context<I> $(, $values)?) -> R + Clone + Send + Sync + 'static,
            R: Future<Output = Result<O, E>> + Send + 'static,
        {
            self.add_outside((name, Role::Step), function, kind::External)
        }

        /// As [`Saga::after_commit`].
        pub fn after_commit<F, R>(
            self,
            name: &'static str,
            function: F,
        ) -> Step<'s, I, (), kind::Delivery>
        where
            F: FnOnce(Context<I> $(, $values)?) -> R + Clone + Send + Sync + 'static,
            R: Future<Output = Result<(), E>> + Send + 'static,
        {
            self.add_outside((name, Role::AfterCommit), function, kind::Delivery)
        }

        /// As [`Saga::after_abort`].
        pub fn after_abort<F, R>(
            self,
            name: &'static str,
            function: F,
        ) -> Step<'s, I, (), kind::Delivery>
        where
            F: FnOnce(Context<I> $(, $values)?) -> R + Clone + Send + Sync + 'static,
            R: Future<Output = Result<(), E>> + Send + 'static,
        {
            self.add_outside((name, Role::AfterAbort), function, kind::Delivery)
        }

        /// As [`Saga::transaction`].
        pub fn transaction<O: Data, D: Database, F>(
            self,
            name: &'static str,
            database: &D,
            function: F,
        ) -> Step<'s, I, O, kind::Transaction<D>>
        where
            F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D> $(, $values)?) -> Result<O, E>,
            F: for<'t> FallibleFunction<(Context<I>, Connection<'t, D> $(, $values)?), O, E>,
            F: Clone + Send + Sync + 'static,
        {
            let kind = kind::Transaction(database.clone());
            self.add_inside((name, Role::Step), database, function, kind)
        }

        /// As [`Saga::after_commit_in`].
        pub fn after_commit_in<D: Database, F>(
            self,
            name: &'static str,
            database: &D,
            function: F,
        ) -> Step<'s, I, (), kind::Delivery>
        where
            F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D> $(, $values)?) -> Result<(), E>,
            F: for<'t> FallibleFunction<(Context<I>, Connection<'t, D> $(, $values)?), (), E>,
            F: Clone + Send + Sync + 'static,
        {
            self.add_inside((name, Role::AfterCommit), database, function, kind::Delivery)
        }

        /// As [`Saga::after_abort_in`].
        pub fn after_abort_in<D: Database, F>(
            self,
            name: &'static str,
            database: &D,
            function: F,
        ) -> Step<'s, I, (), kind::Delivery>
        where
            F: for<'t> AsyncFnOnce(Context<I>, Connection<'t, D> $(, $values)?) -> Result<(), E>,
            F: for<'t> FallibleFunction<(Context<I>, Connection<'t, D> $(, $values)?), (), E>,
            F: Clone + Send + Sync + 'static,
        {
            self.add_inside((name, Role::AfterAbort), database, function, kind::Delivery)
        }

        fn add_outside<O: Data, F, K>(
            self,
            name: (&'static str, Role),
            function: F,
            kind: K,
        ) -> Step<'s, I, O, K>
        where
            F: FallibleFunction<(Context<I>, $($values)?), O, E> + Clone + Send + Sync + 'static,
        {
            let outputs = self.outputs;
            let last = move |context: &Context<I>, _: &str| $read(outputs, context);
            let act = outside::<I, $last, O, E, F, _>(function, $adapt, last);
            self.add(name, (act, None), kind)
        }

        fn add_inside<O: Data, D: Database, F, K>(
            self,
            name: (&'static str, Role),
            database: &D,
            function: F,
            kind: K,
        ) -> Step<'s, I, O, K>
        where
            F: for<'t> FallibleFunction<(Context<I>, Connection<'t, D> $(, $values)?), O, E>,
            F: Clone + Send + Sync + 'static,
        {
            let outputs = self.outputs;
            let last = move |context: &Context<I>, _: &str| $read(outputs, context);
            let act = inside::<I, $last, O, E, D, F, _>(database, function, $adapt, last);
            self.add(name, (act, Some(table_in(database))), kind)
        }
    };
}

impl<'s, I: Data, N: Outputs, E: Into<Failure> + 'static> NextStep<'s, I, N, E> {
    methods!(N::Values, identity, N::read, N::Values);
}

impl<'s, I: Data, E: Into<Failure> + 'static> NextStep<'s, I, (), E> {
    methods!((), WithoutOutputs, read_nothing);
}

fn read_nothing<I>((): (), _: &Context<I>) -> Result<(), Failure> {
    Ok(())
}
