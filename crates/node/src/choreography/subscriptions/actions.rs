//! Acts on one message.

use std::time::Duration;

use handfast_node_base::{config::Action, platform::backoff::Backoff};
use handfast_node_features::events::groups::SubscriptionPart;
use tokio::time::timeout;

use super::{
    message::Message,
    runs::Turn,
    subscriber::{Handled, NotHandled, Subscriber},
};

impl Subscriber {
    /// Acts on a message, and waits while the node is overloaded or on hold. It gives up with
    /// [`NotHandled::Later`] only if the node must not act. An action that takes longer than
    /// `patience` has failed for now, though its run goes on.
    pub(super) async fn act(
        &self,
        message: &Message,
        turn: Turn,
        patience: Option<Duration>,
    ) -> Result<Handled, NotHandled> {
        let (mut backoff, mut shown) = (Backoff::new(), None);
        loop {
            let acted =
                timeout(patience.unwrap_or(Duration::MAX), self.act_once(message, turn)).await;
            let why = match acted.unwrap_or_else(|_| Err(NotHandled::Failed("it is slow".into()))) {
                Err(NotHandled::Later(why)) => why,
                result => return result,
            };
            self.context.ownership.check().await?;
            shown.get_or_insert_with(|| Shown(self));
            self.stumble(SubscriptionPart::Action, why, &mut backoff).await;
        }
    }

    /// Whether the message is for this subscription.
    pub(super) fn wants(&self, message: &Message) -> Result<bool, NotHandled> {
        match (&self.settings.types[..], &message.kind) {
            ([], _) => Ok(true),
            (types, Some(kind)) => Ok(types.contains(kind)),
            (_, None) => {
                let why = "the message has no type, and the subscription has `types`";
                Err(NotHandled::Failed(why.into()))
            }
        }
    }

    async fn act_once(&self, message: &Message, turn: Turn) -> Result<Handled, NotHandled> {
        if !self.wants(message)? {
            return Ok(Handled::Ignored);
        }
        let fill = |template: &str| message.fill(template).map_err(NotHandled::Failed);
        match &self.settings.action {
            Action::Run { saga, gid: Some(gid) } => {
                self.run(saga, &fill(gid)?, message, turn).await
            }
            Action::Run { saga, gid: None } => {
                self.run(saga, &self.own_id(message), message, turn).await
            }
            Action::Signal { name, gid } => self.signal(name, &fill(gid)?, message).await,
            Action::Append { stream } => self.append(&fill(stream)?, message).await,
            Action::Publish { .. } => unreachable!("a relay publishes whole batches"),
        }
    }

    /// The gid of a message's first run, if the subscription runs a saga and the template fits.
    pub(super) fn first_gid(&self, message: &Message) -> Option<String> {
        let Action::Run { gid, .. } = &self.settings.action else { return None };
        gid.as_ref().map_or_else(|| Some(self.own_id(message)), |gid| message.fill(gid).ok())
    }

    /// Messages with the same order key are acted on one after the other.
    pub(super) fn order_key(&self, message: &Message) -> String {
        let target = match &self.settings.action {
            Action::Append { stream: template } | Action::Signal { gid: template, .. } => {
                message.fill(template).ok()
            }
            Action::Run { gid, .. } => gid.as_ref().and_then(|gid| message.fill(gid).ok()),
            Action::Publish { .. } => None,
        };
        target.unwrap_or_else(|| message.digest())
    }
}

/// Ends the trouble of an action, however the action ends.
struct Shown<'a>(&'a Subscriber);

impl Drop for Shown<'_> {
    fn drop(&mut self) {
        self.0.goes_on(SubscriptionPart::Action);
    }
}
