//! Starts of sagas in the outbox table.

use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::Serialize;

use super::{Driver, Error, Request, Run, WithCommit, check, insert};
use crate::{
    Handfast,
    wire::{RawJson, outbox::Start, whole_ms},
};

/// A saga that can be started with an input of the type `I`: its name, or a saga in code.
pub trait SagaRef<I>: Startable<I> {}

/// Users cannot name it, so it seals [`SagaRef`].
pub trait Startable<I> {
    /// The start without its gid and input, if the saga takes this input.
    fn new_start(&self, input: Option<&RawJson>) -> Result<Start, Error>;
}

impl<I> SagaRef<I> for str {}

impl<I> Startable<I> for str {
    fn new_start(&self, _: Option<&RawJson>) -> Result<Start, Error> {
        let start = Start { saga: self.into(), ..Default::default() };
        Ok(start)
    }
}

impl<I> SagaRef<I> for String {}

impl<I> Startable<I> for String {
    fn new_start(&self, input: Option<&RawJson>) -> Result<Start, Error> {
        Startable::<I>::new_start(self.as_str(), input)
    }
}

/// A start that is inserted when you await this value.
#[must_use = "a start is not inserted until it is awaited"]
pub struct Starting<'w> {
    handfast: &'w Handfast,
    db: &'w mut (dyn Driver + 'w),
    gid: String,
    start: Result<Start, Error>,
}

crate::debug::by_name!([] Starting<'_>);

impl WithCommit<'_> {
    /// Starts a run of a saga, which the node need not have stored yet. With `None`, the run gets a
    /// new gid. A saga in code gives its version, labels and delay.
    pub fn start_saga<'g, I: Serialize>(
        &mut self,
        saga: &(impl SagaRef<I> + ?Sized),
        gid: impl Into<Option<&'g str>>,
        input: &I,
    ) -> Starting<'_> {
        let gid = gid.into().map_or_else(|| self.handfast.new_gid(), Into::into);
        let start = check::json_of("the input", input).and_then(|input| {
            let mut start = saga.new_start(input.as_ref())?;
            start.input = input;
            Ok(start)
        });
        Starting { handfast: &self.handfast, db: &mut *self.db, gid, start }
    }
}

impl Starting<'_> {
    /// Adds a label, which replaces the definition's label of the same name.
    pub fn label(mut self, name: impl Into<String>, text: impl Into<String>) -> Self {
        if let Ok(start) = &mut self.start {
            start.labels.insert(name.into(), text.into());
        }
        self
    }

    /// The run is queued until this time has passed since the insertion.
    pub fn delay(mut self, delay: Duration) -> Self {
        if let Ok(start) = &mut self.start {
            start.delay_ms = Some(whole_ms(delay));
        }
        self
    }

    /// The version. A start by name otherwise gets the last one when the node reads the row.
    pub fn version(mut self, version: u32) -> Self {
        if let Ok(start) = &mut self.start {
            start.version = Some(version);
        }
        self
    }
}

impl<'w> IntoFuture for Starting<'w> {
    type Output = Result<Run, Error>;
    type IntoFuture = BoxFuture<'w, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let mut start = self.start?;
            start.gid = Some(self.gid.clone());
            start.parent = self.handfast.parent();
            for (name, text) in &self.handfast.link.labels {
                start.labels.entry(name.clone()).or_insert_with(|| text.clone());
            }
            insert(self.db, Request::Start(start)).await?;
            Ok(Run::new(self.handfast.clone(), self.gid))
        })
    }
}
