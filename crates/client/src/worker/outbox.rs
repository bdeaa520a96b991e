//! Starting a saga in code through the outbox table.

use super::{Data, Saga};
use crate::{
    outbox::{Error, SagaRef, start::Startable},
    wire::{RawJson, outbox::Start},
};

impl<I: Data> SagaRef<I> for Saga<I> {}

impl<I: Data> Startable<I> for Saga<I> {
    fn new_start(&self, input: Option<&RawJson>) -> Result<Start, Error> {
        let invalid = |why| Error::Invalid(format!("saga {}: {why}", self.declaration.label()));
        self.declaration.check().map_err(invalid)?;
        let input = input.ok_or_else(|| invalid("its input must be an object in JSON".into()))?;
        // JSON has no NaN, for example, and the functions could not read its null.
        input.read::<I>().map_err(|why| invalid(format!("JSON cannot hold its input: {why}")))?;
        let start = Start {
            saga: self.declaration.settings.name.clone(),
            version: Some(self.declaration.settings.version),
            labels: self.start_labels.clone(),
            delay_ms: self.start_delay_ms,
            ..Default::default()
        };
        Ok(start)
    }
}
