//! Deliveries in the outbox table.

use std::time::Duration;

use futures_util::future::BoxFuture;

use super::{Driver, Error, Request, WithCommit, insert};
use crate::wire::{Call, Message, Responses, Retry, outbox::Delivery, whole_ms};

/// A delivery that is inserted when you await this value.
#[must_use = "a delivery is not inserted until it is awaited"]
pub struct Delivering<'w> {
    db: &'w mut (dyn Driver + 'w),
    delivery: Box<Delivery>,
}

crate::debug::by_name!([] Delivering<'_>);

impl WithCommit<'_> {
    /// Makes a call after the commit, and repeats it until it succeeds.
    pub fn deliver(&mut self, resource: &str, act: impl Into<Call>) -> Delivering<'_> {
        let mut delivering = self.delivery_to(resource);
        delivering.delivery.call = Some(act.into());
        delivering
    }

    /// Sends a message after the commit, and repeats it until it arrives.
    pub fn message(&mut self, resource: &str, message: Message) -> Delivering<'_> {
        let mut delivering = self.delivery_to(resource);
        delivering.delivery.message = Some(message);
        delivering
    }

    fn delivery_to(&mut self, resource: &str) -> Delivering<'_> {
        let mut delivery = Box::<Delivery>::default();
        delivery.resource = resource.into();
        delivery.labels.clone_from(&self.handfast.link.labels);
        Delivering { db: &mut *self.db, delivery }
    }
}

impl Delivering<'_> {
    /// The gid of the delivery's transaction. By default it is `outbox-` and the row's `id`.
    pub fn gid(mut self, gid: impl Into<String>) -> Self {
        self.delivery.gid = Some(gid.into());
        self
    }

    /// Deliveries with the same key to the same resource arrive in the order of their rows.
    pub fn order_key(mut self, key: &str) -> Self {
        self.delivery.order_key = Some(key.into());
        self
    }

    /// How long after the insertion it is made.
    pub fn delay(mut self, delay: Duration) -> Self {
        self.delivery.delay_ms = Some(whole_ms(delay));
        self
    }

    /// The time at which it is made, in RFC 3339.
    pub fn until(mut self, time: &str) -> Self {
        self.delivery.until = Some(time.into());
        self
    }

    /// How it is repeated.
    pub fn retry(mut self, retry: Retry) -> Self {
        self.delivery.retry = Some(retry);
        self
    }

    /// What the service's responses mean.
    pub fn responses(mut self, responses: Responses) -> Self {
        self.delivery.responses = Some(responses);
        self
    }

    /// Adds a label, by which lists and the search find its transaction.
    pub fn label(mut self, name: impl Into<String>, text: impl Into<String>) -> Self {
        self.delivery.labels.insert(name.into(), text.into());
        self
    }
}

impl<'w> IntoFuture for Delivering<'w> {
    type Output = Result<(), Error>;
    type IntoFuture = BoxFuture<'w, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(insert(self.db, Request::Deliver(self.delivery)))
    }
}
