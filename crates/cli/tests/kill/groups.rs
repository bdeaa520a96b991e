//! The node dies while a worker takes and acknowledges events: each event is handled once, in its
//! order.

use std::{cell::RefCell, time::Duration};

use handfast_client::{
    Handfast,
    wire::{AppendEvents, FailingFilter, GroupSettings, NewEvent},
};
use tokio::{sync::Notify, time::timeout};

use super::{
    REACHED_WITHIN, Result,
    node::{Node, Way},
    outlives::outlives,
    said,
};

/// The worker gets events, then acknowledges them. The first sync creates the group.
pub const STOPS: [&str; 6] = [
    "before_sync:2",
    "after_sync:2",
    "before_group_reply:2",
    "before_sync:3",
    "after_sync:3",
    "before_group_reply:3",
];

#[test]
fn a_group_outlives_its_node() {
    outlives(&Way::Restart, &STOPS, dies_at);
}

pub async fn dies_at(node: &mut Node, stop: &str) -> Result<()> {
    node.start(&[("HANDFAST_KILL_AT", stop.to_owned())]).await?;
    let hf = Handfast::connect(&node.url).await.map_err(said)?;
    append(&hf).await?;
    let group = hf.group("g");
    group.create(&GroupSettings::default()).await.map_err(said)?;
    let (seen, end) = (RefCell::new(Vec::new()), Notify::new());
    let worker = group.worker("w-1").lease(Duration::from_secs(60));
    let worker = worker.run_until(end.notified(), async |event| {
        seen.borrow_mut().push(event.event.position);
        if event.event.position == 4 {
            end.notify_one();
        }
        Ok::<_, String>(())
    });
    let restart = async {
        node.died().await?;
        node.start(&[]).await?;
        append(&hf).await
    };
    let both = async { tokio::try_join!(async { worker.await.map_err(said) }, restart) };
    timeout(REACHED_WITHIN, both).await.map_err(said)??;
    let lag = group.get(&FailingFilter::default()).await.map_err(said)?.lag;
    match (&**seen.borrow(), lag) {
        ([1, 2, 3, 4], 0) => Ok(()),
        seen => Err(format!("handled, and left: {seen:?}")),
    }
}

/// Appends two events to the same stream.
async fn append(hf: &Handfast) -> Result<()> {
    let events = vec![NewEvent::new("s", "T", &()).map_err(said)?; 2];
    let mut append = AppendEvents { events, ..AppendEvents::default() };
    hf.append_events(&mut append).await.map(drop).map_err(said)
}
