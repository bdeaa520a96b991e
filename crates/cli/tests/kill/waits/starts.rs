//! The node dies between a commit and the end of the delivery that starts its saga.

use serde_json::json;

use super::{Site, at_each, same};
use crate::kill::node::Way;

#[tokio::test(flavor = "multi_thread")]
async fn a_committed_start_begins_one_run() {
    let story = async |site: &mut Site| {
        let saga = json!({ "name": "order", "version": 1, "branches": [
            { "name": "paid", "kind": "wait", "signal": "payment", "within_ms": 1_800_000 },
            { "name": "ship", "resource": "mailer", "kind": "step", "do": "POST /ship" },
        ] });
        same("the saga", site.ask("PUT", "sagas/order", &saga).await?.0, 200)?;
        let save = json!({ "gid": "save", "branches": [{ "name": "start", "kind": "deliver",
            "resource": "sagas", "do": { "call": "START /order", "body": { "gid": "order" } } }] });
        site.post("transactions", &save, 200).await?;
        site.comes_to("save", "committed").await?;
        site.waiting("order", "paid").await?;
        site.tell("order:signal", &json!({ "name": "payment" }), "taken").await?;
        site.comes_to("order", "committed").await?;
        same("the calls", site.service.paths("order"), ["/ship"])
    };
    at_each((&Way::Restart, &[]), &["before_deliver.0", "start_stored"], story).await;
}
