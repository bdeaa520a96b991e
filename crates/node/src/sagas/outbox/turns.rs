//! Keeps the order of rows that one coordinator stores at once. Each row is checked on its own, and
//! then waits until the earlier rows of its lanes are sent to their machines. So the rows of a lane
//! share one sync of the log, which keeps them in the order in which they were sent.

use std::collections::HashMap;

use handfast_node_base::problem::{Problem, codes};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// Rows that share a lane are stored in their order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum RowLane {
    Gid(String),
    Lock(String),
    QueueKey { saga: String, key: String },
    OrderKey { resource: String, key: String },
}

/// The turn of one row. If it is dropped before [`Self::end`], the later rows of its lanes stay in
/// their table.
pub(crate) struct RowTurn {
    earlier: Vec<watch::Receiver<bool>>,
    has_ended: watch::Sender<bool>,
}

impl RowTurn {
    /// The turns of rows with these lanes.
    pub(super) fn of_rows<'a>(rows: impl Iterator<Item = &'a [RowLane]>) -> Vec<Self> {
        let mut last_of_lane = HashMap::new();
        let turn = |lanes: &'a [RowLane]| {
            let has_ended = watch::Sender::new(false);
            let earlier =
                lanes.iter().filter_map(|it| last_of_lane.insert(it, has_ended.subscribe()));
            Self { earlier: earlier.collect(), has_ended }
        };
        rows.map(turn).collect()
    }

    pub(crate) async fn wait(&self) -> Result<(), Problem> {
        for earlier in &self.earlier {
            if earlier.clone().wait_for(|has_ended| *has_ended).await.is_err() {
                return Err(Problem::new(
                    &codes::BUSY,
                    "an earlier row of its order is not stored",
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn end(&self) {
        self.has_ended.send_replace(true);
    }
}
