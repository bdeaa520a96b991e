//! A key that is being tried again holds up no other key.

use handfast_core::group::AHEAD_MAX;
use serde_json::json;

use crate::requests::World;

/// Handles all events that the group hands out, and returns their positions.
async fn work(world: &World) -> Vec<u64> {
    let mut handled = Vec::new();
    loop {
        let (lease, events) = world.take(json!({ "limit": 1_000 })).await;
        if events.is_empty() {
            return handled;
        }
        assert_eq!(world.handled(&lease, &events).await.status, 204);
        handled.extend(events);
    }
}

/// The first event fails. The key has `own` events, and then another key has `others`.
async fn a_failing_key_with(own: usize, others: usize, restarts: bool) {
    let mut world = World::new(&[]);
    let retry = json!({ "attempts": 10, "first_ms": 3_600_000, "cap_ms": 3_600_000 });
    assert_eq!(world.put("/v1/groups/g", json!({ "retry": retry })).await.status, 201);
    for events in [vec![("bad", ""); own], vec![("good", ""); others]].concat().chunks(1_000) {
        world.happen(events).await;
    }
    let fail = async |world: &World| {
        let (lease, events) = world.take(json!({ "limit": 1 })).await;
        assert_eq!(events, [1]);
        let failed = json!({ "lease": lease, "position": 1, "reason": "no" });
        assert_eq!(world.group("failed", failed).await.status, 200);
    };
    fail(&world).await;
    let (own, all) = (own as u64, (own + others) as u64);
    assert!(work(&world).await.into_iter().eq(own + 1..=all));
    let shown = world.shown().await;
    assert_eq!((&shown["parked"], &shown["failing"][0]["position"]), (&json!(0), &json!(1)));

    if restarts {
        world = world.restart().await;
    } else {
        world.group("retry", json!({})).await;
    }
    fail(&world).await;
    world.happen(&[("bad", ""), ("good", "")]).await;
    assert_eq!(work(&world).await, [all + 2]);
    world.group("retry", json!({})).await;
    assert!(work(&world).await.into_iter().eq((1..=own).chain([all + 1])));
    let shown = world.shown().await;
    assert_eq!((&shown["lag"], &shown["resuming"]), (&json!(0), &json!(0)));
}

#[tokio::test]
async fn many_events_of_a_failing_key_hold_up_no_other_key() {
    a_failing_key_with(AHEAD_MAX + 1_000, 10, false).await;
}

#[tokio::test]
async fn a_group_goes_on_however_far_it_is_beyond_a_failing_event() {
    a_failing_key_with(2, 2 * AHEAD_MAX + 1_000, true).await;
}
