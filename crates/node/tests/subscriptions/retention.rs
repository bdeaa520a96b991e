//! Retention rules keep what a group or a subscription has not handled.

use handfast_node::context::Unlimited;
use serde_json::json;

use super::{World, from, until};

impl World {
    /// Lets each stream keep one event.
    async fn retain_one(&self) {
        let rule = from(json!({ "prefix": "", "max_count": 1 }));
        self.node.events().set_retention(rule, "test").await.unwrap();
    }

    /// The versions that a stream has after the next pass of the rule.
    async fn kept(&self, stream: &str) -> Vec<u64> {
        // A pass may have begun already. No group reads this stream, and it comes last.
        for _ in 0..2 {
            for _ in 0..2 {
                self.append("zz", "Unread", json!(0)).await;
            }
            until(async || (self.events("zz").await.len() == 1).then_some(())).await;
        }
        self.events(stream).await.into_iter().map(|event| event.version).collect()
    }
}

#[tokio::test]
async fn a_rule_keeps_the_events_that_a_group_has_not_handled() {
    let world = World::new("").await;
    let groups = world.node.groups();
    groups.create("billing", from(json!({ "types": ["Paid"] }))).await.unwrap();
    for kind in ["Other", "Paid", "Other", "Paid", "Other"] {
        world.append("a", kind, json!(0)).await;
    }
    world.retain_one().await;
    assert_eq!(world.kept("a").await, [2, 3, 4, 5]);

    let take = from(json!({ "worker": "w", "limit": 1 }));
    let lease = groups.take("billing", take, &Unlimited).await.unwrap().lease;
    groups.done("billing", from(json!({ "lease": lease }))).await.unwrap();
    assert_eq!(world.kept("a").await, [4, 5]);
    groups.delete("billing", "test").await.unwrap();
    assert_eq!(world.kept("a").await, [5]);
}

#[tokio::test]
async fn a_rule_keeps_the_events_of_a_parked_key_and_of_a_subscription_that_waits() {
    let orders = "{ resource = 'events', types = 'Placed', run = 'order', attempts = 1 }";
    let mut world = World::new(&format!("subscriptions.orders = {orders}")).await;
    for n in 1..=3 {
        world.append("a", "Placed", json!({ "n": n })).await;
    }
    world.settled("orders", 1).await;
    world.retain_one().await;
    assert_eq!(world.kept("a").await, [1, 2, 3]);

    world.restart(&format!("subscriptions.renamed = {orders}")).await;
    world.node.groups().delete("orders", "test").await.unwrap();
    assert_eq!(world.kept("a").await, [1, 2, 3]);
}
