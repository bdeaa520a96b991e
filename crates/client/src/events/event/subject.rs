//! The subjects of personal data.

use hyper::Method;

use crate::{
    Error, Handfast,
    connection::link::{escape, json},
    wire::{ForgetSubject, Subject},
};

impl Handfast {
    /// Whether a subject has a key, and when it was forgotten.
    ///
    /// # Errors
    /// [`Error::NotFound`]: it never had a key.
    pub async fn subject(&self, name: &str) -> Result<Subject, Error> {
        self.link.read(format!("/v1/subjects/{}", escape(name))).await
    }

    /// Destroys the key of a subject. Its personal data in all events reads as `null` from then on.
    /// This cannot be undone.
    ///
    /// # Errors
    /// Nothing has changed, unless there was [no answer](Error::NoAnswer). Then call it again.
    pub async fn forget(&self, name: &str, forget: &ForgetSubject) -> Result<Subject, Error> {
        let path = format!("/v1/subjects/{}:forget", escape(name));
        let call = self.link.call(Method::POST, path, Some(json(forget)), self.link.timeout).await;
        self.changed(call, |_| false)
    }
}
