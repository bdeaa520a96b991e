//! Suspends and resumes the calls of sagas, steps and resources.

use hyper::Method;

use crate::{
    Error, Handfast,
    connection::link::json,
    wire::{Suspension, SuspensionRequest},
};

impl Handfast {
    /// Makes the calls of a saga, a step or a resource wait until
    /// [`resume_calls`](Self::resume_calls). Their attempts and their `within` are not used up
    /// meanwhile, but deadlines run on.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such saga, step or resource. If the node did not answer,
    /// the calls may be suspended; it is safe to send the request again.
    pub async fn suspend_calls(&self, request: &SuspensionRequest) -> Result<Suspension, Error> {
        let path = "/v1/suspensions".into();
        let body = Some(json(request));
        self.link.parsed(self.link.call(Method::POST, path, body, self.link.timeout).await)
    }

    /// Ends a suspension, and with that of a saga also those of its steps. Returns the ended ones.
    ///
    /// # Errors
    /// As for [`suspend_calls`](Self::suspend_calls).
    pub async fn resume_calls(
        &self,
        request: &SuspensionRequest,
    ) -> Result<Vec<Suspension>, Error> {
        let path = "/v1/suspensions:resume".into();
        let body = Some(json(request));
        self.link.parsed(self.link.call(Method::POST, path, body, self.link.timeout).await)
    }

    /// The suspended sagas, steps and resources, the oldest first.
    ///
    /// # Errors
    /// They could not be read.
    pub async fn suspensions(&self) -> Result<Vec<Suspension>, Error> {
        self.link.read("/v1/suspensions".into()).await
    }
}
