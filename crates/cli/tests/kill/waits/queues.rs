//! The node dies while a queued run is recorded, and between the grant of its lock or slot and its
//! record.

use serde_json::json;

use super::{Site, at_each, same};
use crate::kill::node::Way;

#[tokio::test(flavor = "multi_thread")]
async fn queued_runs_begin_once_and_in_order() {
    let story = async |site: &mut Site| {
        let saga = json!({ "name": "order", "version": 1, "locks": ["stock"], "branches": [
            { "name": "paid", "kind": "wait", "signal": "payment", "within_ms": 1_800_000 },
            { "name": "ship", "resource": "mailer", "kind": "step", "do": "POST /ship" },
        ] });
        same("the saga", site.ask("PUT", "sagas/order", &saga).await?.0, 200)?;
        let gids = ["c", "a", "b"];
        for gid in gids {
            let start = json!({ "name": "start", "kind": "deliver", "resource": "sagas",
                "do": { "call": "START /order", "body": { "gid": gid } } });
            let save = json!({ "gid": format!("save-{gid}"), "branches": [start] });
            site.post("transactions", &save, 200).await?;
        }
        site.comes_to("save-b", "committed").await?;
        for gid in gids {
            site.waiting(gid, "paid").await?;
            same("the locks", &site.comes_to(gid, "running").await?["locks"], &json!(["stock"]))?;
            site.post(&format!("transactions/{gid}:signal"), &json!({ "name": "payment" }), 200)
                .await?;
            site.comes_to(gid, "committed").await?;
            let mut calls = site.service.paths(gid);
            // A call that was under way at the crash is repeated, with its key.
            calls.dedup();
            same("the calls", calls, ["/ship"])?;
        }
        Ok(())
    };
    let stops = ["start_stored:*", "queued_run_has_locks:*"];
    at_each((&Way::Restart, &[]), &stops, story).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_is_neither_lost_nor_given_twice() {
    let story = async |site: &mut Site| {
        let saga = json!({ "name": "order", "version": 1, "queue": { "concurrency": 1 },
            "branches": [{ "name": "paid", "kind": "wait", "signal": "payment" }] });
        same("the saga", site.ask("PUT", "sagas/order", &saga).await?.0, 200)?;
        let gids = ["c", "a", "b"];
        for gid in gids {
            site.post("sagas/order:run", &json!({ "gid": gid, "wait": "none" }), 202).await?;
        }
        for (at, gid) in gids.into_iter().enumerate() {
            site.waiting(gid, "paid").await?;
            for later in &gids[at + 1..] {
                same("behind", &site.comes_to(later, "running").await?["queued"]["behind"], gid)?;
            }
            site.post(&format!("transactions/{gid}:signal"), &json!({ "name": "payment" }), 200)
                .await?;
        }
        site.comes_to("b", "committed").await.map(drop)
    };
    at_each((&Way::Restart, &[]), &["queued_run_has_slot:*"], story).await;
}
