//! Parks a broker's messages without ever filling the group, which would then try no others.
//!
//! Messages for which no key is left are copied to the end of one shared stream. A parked key takes
//! the same room, however many events it has. A message that later ones wait for is never moved.

use handfast_core::group::PARKED_MAX;
use handfast_node_base::{platform::stored_texts::FailureKind::MayHaveRun, problem::Problem};
use handfast_wire::StoredEvent;

use super::{held, message::field, subscriber::Subscriber};

/// With that of the shared stream, these are one key fewer than stop a group.
const OWN_KEYS_MAX: usize = PARKED_MAX - 2;

impl Subscriber {
    fn overflow(&self) -> String {
        self.store().held_prefix() + "more"
    }

    /// Whether the event is a message that was parked for want of a key of its own.
    pub(super) fn is_overflow(&self, event: &StoredEvent) -> bool {
        self.settings.broker.is_some() && event.stream == self.overflow()
    }

    /// Why a held message must wait for an operator, unless one has had it tried again.
    pub(super) fn why_parked(&self, event: &StoredEvent) -> Option<String> {
        self.settings.broker.as_ref()?;
        // That doubt ends by itself if the log has the message's run.
        let why =
            field(&event.metadata, held::PARKED).filter(|it| MayHaveRun.read(it).is_none())?;
        (self.is_gap(event) || !self.is_retried_by_operator(event)).then_some(why)
    }

    pub(super) fn is_retried_by_operator(&self, event: &StoredEvent) -> bool {
        let retried = self.groups.retried(self.name(), &event.stream);
        retried.is_some_and(|retried| match self.is_overflow(event) {
            true => retried.last >= event.position,
            false => retried.position == event.position,
        })
    }

    /// Parks a held message, after its last attempt or before that. Returns whether the lease still
    /// has the later events of its stream.
    pub(super) async fn park_held(
        &self,
        lease: &str,
        event: StoredEvent,
        why: String,
        was_last_attempt: bool,
    ) -> Result<bool, Problem> {
        let (name, position) = (self.name(), event.position);
        // Two that count at the same time would both take the last key.
        let turn = self.parking.lock().await;
        let has_key = match self.is_overflow(&event) {
            true => !was_last_attempt,
            false if self.is_key_stream(&event.stream) || self.is_gap(&event) => true,
            false => self.groups.parked_beside(name, self.overflow()).await? < OWN_KEYS_MAX,
        };
        if has_key {
            match was_last_attempt {
                true => self.failed(lease, position, why).await?,
                false => self.groups.park(name, lease, position, why).await?,
            }
            return Ok(false);
        }
        drop(turn);
        self.count("failed", was_last_attempt.into());
        let id = format!("{}:{position}", self.overflow());
        let mut copy = held::event(&self.overflow(), held::HELD, id, event.data);
        copy.metadata = held::parked(&why);
        self.append_one(copy).await?;
        self.done(lease, vec![position], false).await?;
        Ok(true)
    }
}
