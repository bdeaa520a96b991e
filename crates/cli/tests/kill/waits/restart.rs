//! The node dies after it has recorded a restart, and before the next try has begun.

use serde_json::json;

use super::{Site, at_each, same};
use crate::kill::{Result, node::Way};

const RESTART: &str = "transactions/order:restart";
const START: &str = "sagas/order:run";

#[tokio::test(flavor = "multi_thread")]
async fn the_recorded_try_begins_once_with_or_without_a_repeat() {
    let command = (RESTART, json!({}), 200);
    let start = (START, json!({ "gid": "order" }), 202);
    for repeat in [None, Some(command), Some(start)] {
        let story = async |site: &mut Site| {
            abort_order(site).await?;
            interrupt_restart(site).await?;
            let payment = json!({ "name": "payment" });
            if let Some((path, body, status)) = &repeat {
                site.post(path, body, *status).await?;
            }
            site.waiting("order:try2", "paid").await?;
            site.tell("order:signal", &payment, "taken").await?;
            site.post(START, &json!({ "gid": "order" }), 200).await?;
            same("the calls", site.service.paths("order:try2"), ["/ship"])
        };
        at_each((&Way::Restart, &[]), &["restart_recorded"], story).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_try_that_may_have_been_forgotten_does_not_begin() {
    let story = async |site: &mut Site| {
        abort_order(site).await?;
        // After its crash, the node has no room to begin the try in time.
        site.post(START, &json!({ "gid": "other" }), 202).await?;
        site.set_for_next_start("waiting_max=1");
        interrupt_restart(site).await?;
        site.post("clock:advance", &json!({ "by_ms": 4 * 86_400_000 }), 200).await?;
        let refusal = site.post(RESTART, &json!({}), 409).await?;
        same("the command", &refusal["code"], "wrong_state")?;
        let problem = site.post(START, &json!({ "gid": "order" }), 500).await?;
        same("the start", &problem["code"], "unknown")?;
        // A signal is `busy` while the log lacks the try.
        site.post("transactions/order:signal", &json!({ "name": "payment" }), 503).await.map(drop)
    };
    at_each((&Way::Restart, &[]), &["restart_recorded"], story).await;
}

async fn abort_order(site: &mut Site) -> Result<()> {
    let saga = json!({ "name": "order", "version": 1, "branches": [
        { "name": "paid", "kind": "wait", "signal": "payment", "within_ms": 1_800_000 },
        { "name": "ship", "resource": "mailer", "kind": "step", "do": "POST /ship" },
    ] });
    same("the saga", site.ask("PUT", "sagas/order", &saga).await?.0, 200)?;
    site.post(START, &json!({ "gid": "order" }), 202).await?;
    site.ask("POST", "transactions/order:abort", &json!({})).await?;
    site.comes_to("order", "aborted").await.map(drop)
}

async fn interrupt_restart(site: &mut Site) -> Result<()> {
    same("the response", site.ask_once("POST", RESTART, &json!({})).await.ok(), None)?;
    let shown = site.comes_to("order", "aborted").await?;
    same("the next try", &shown["restarted_as"], "order:try2")
}
