//! The progress of projections.

use hyper::Method;

use crate::{
    Error, Handfast,
    connection::link::{escape, json},
    wire::{ProjectionList, ProjectionProgress},
};

impl Handfast {
    /// The projections that have reported their progress.
    ///
    /// # Errors
    /// They could not be read.
    pub async fn list_projections(&self) -> Result<ProjectionList, Error> {
        self.link.read("/v1/projections".into()).await
    }

    /// Reports the progress of a projection that does not use this crate's own.
    ///
    /// # Errors
    /// The node did not take it.
    pub async fn report_projection(
        &self,
        name: &str,
        progress: &ProjectionProgress,
    ) -> Result<(), Error> {
        let call = self.link.call(Method::PUT, path(name), Some(json(progress)), self.link.timeout);
        self.link.done(call.await)
    }

    /// Removes a projection from the list. Its tables stay.
    ///
    /// # Errors
    /// [`Error::NotFound`]: it is not listed.
    pub async fn remove_projection(&self, name: &str) -> Result<(), Error> {
        self.link.done(self.link.call(Method::DELETE, path(name), None, self.link.timeout).await)
    }
}

fn path(name: &str) -> String {
    format!("/v1/projections/{}", escape(name))
}
