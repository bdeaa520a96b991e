//! Holds waits' timeouts, deadlines and delays, until the signals and cancellations that the outbox
//! tables had at their time have reached their runs. After an outage, a table may have a payment
//! that was committed in time.
//!
//! The owner's readers of the tables report how far they are, and a share asks the owner. Nothing
//! is stored: after a start, nothing has been read.

use std::{sync::Arc, time::Duration};

use handfast_node_base::{
    platform::cluster::node_calls::{Call, To},
    problem::codes,
};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::Runs;

/// The longest that a timer waits for the outbox tables, from its time or from the node's start.
pub const OUTBOX_HOLD_MS_MAX: u64 = 5 * 60 * 1_000;
const LOOK_EVERY: Duration = Duration::from_millis(50);
const OWNER_WITHIN: Duration = Duration::from_secs(2);
/// How long the test clock waits for the tables before it moves.
const READ_WITHIN: Duration = Duration::from_secs(2);

/// Asks the owner up to which time it has read the outbox tables.
#[derive(Serialize, Deserialize)]
pub(crate) struct OutboxesReadTo {}

impl Call for OutboxesReadTo {
    const NAME: &'static str = "outboxes-read-to";
    const MAY_REPEAT: bool = true;
    type Response = u64;
}

impl Runs {
    /// Holds timers from now on. It must precede the partition's first turn.
    pub(crate) fn wait_for_outboxes(self: &Arc<Self>) {
        *self.outboxes_read_to_ms.lock() = 0;
        self.driver.set_read_to(0);
        self.role.tasks().spawn(Arc::clone(self).follow_outboxes());
    }

    /// The time up to which timers may fire.
    pub(crate) fn outboxes_read_to_ms(&self) -> u64 {
        *self.outboxes_read_to_ms.lock()
    }

    /// Whether this time is before the node's start, and the tables were not read since then.
    pub(crate) fn may_have_unread_rows_since(&self, at_ms: u64) -> bool {
        at_ms < self.opened_ms && self.outboxes_read_to_ms() < self.opened_ms
    }

    pub(crate) fn note_outboxes_read(&self, to_ms: u64) {
        let mut read_to_ms = self.outboxes_read_to_ms.lock();
        if to_ms > *read_to_ms {
            *read_to_ms = to_ms;
            self.driver.set_read_to(to_ms);
        }
    }

    /// Whether the tables are read up to the present within a short time.
    pub(super) async fn has_read_outboxes(&self) -> bool {
        let now_ms = self.now_ms();
        let read = async {
            while self.outboxes_read_to_ms() < now_ms {
                sleep(LOOK_EVERY).await;
                self.ask_owner().await;
            }
        };
        timeout(READ_WITHIN, read).await.is_ok()
    }

    async fn follow_outboxes(self: Arc<Self>) {
        self.role.ownership().until_active().await;
        let began_ms = self.now_ms();
        loop {
            if self.driver.waits_for_reads() || self.may_have_unread_rows_since(0) {
                self.ask_owner().await;
            }
            self.end_long_holds(began_ms);
            sleep(LOOK_EVERY).await;
        }
    }

    fn end_long_holds(&self, began_ms: u64) {
        let held_from_ms = self.now_ms().saturating_sub(OUTBOX_HOLD_MS_MAX);
        if held_from_ms >= began_ms {
            self.note_outboxes_read(held_from_ms);
        }
    }

    async fn ask_owner(&self) {
        let Some(members) = self.role.members_if_share() else { return };
        match timeout(OWNER_WITHIN, members.call(To::Owner, OutboxesReadTo {})).await {
            // The next owner may have other tables.
            Ok(Ok(to_ms)) => self.note_outboxes_read(to_ms.min(self.now_ms())),
            // During an upgrade, the owner may not know this call.
            Ok(Err(refusal)) if refusal.wire().code == codes::BUG_HERE.name => {
                self.note_outboxes_read(self.now_ms());
            }
            Ok(Err(_)) | Err(_) => {}
        }
    }
}
