//! Labels and times as filters of lists, of the search, and of bulk commands.

use serde_json::{Value as Json, json};

use super::{World, delivery, gets_stuck, says, taken, two_services};
use crate::pauses::Pauses;

/// It has the characters that the log's words escape.
const ANN: &str = "ann b=100%";
const ANN_IN_QUERY: &str = "ann%20b%3D100%25";
const FAR_FUTURE_MS: u64 = 1 << 50;

async fn begin(world: &World, gid: &str, customer: &str, mut body: Json) {
    body["gid"] = json!(gid);
    body["labels"] = json!({ "customer": customer, "shop": "eu" });
    let begun = world.post("/v1/transactions", body).await;
    assert!(begun.status.is_success(), "{}", begun.body);
}

/// The sorted gids of all pages, of which each has one line at most.
async fn listed(world: &World, query: &str) -> Vec<String> {
    let mut gids = Vec::new();
    let mut after = String::new();
    loop {
        let page = world.get(&format!("/v1/transactions?limit=1&{query}{after}")).await.body;
        let lines = page["transactions"].as_array().unwrap_or_else(|| panic!("{query}: {page}"));
        gids.extend(lines.iter().map(|line| line["gid"].as_str().unwrap().to_owned()));
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={next}");
    }
    gids.sort_unstable();
    gids
}

/// Lists see a record a moment after its response.
async fn until_listed(world: &World, query: &str, gids: &[&str]) {
    let pauses = Pauses::start();
    while listed(world, query).await != gids {
        pauses.wait().await;
    }
}

/// The open blocks `ann` and `bob`, and Ann's aborted block `old`.
async fn three_blocks() -> World {
    let world = World::new(&[]);
    for (gid, customer) in [("old", ANN), ("ann", ANN), ("bob", "bob")] {
        let open = json!({ "open": true, "owner": "an-owner-of-a-block", "deadline_ms": 600_000 });
        begin(&world, gid, customer, open).await;
    }
    world.post("/v1/transactions/old:abort", "{}").await;
    until_listed(&world, "state=aborted", &["old"]).await;
    until_listed(&world, "label=shop=eu", &["ann", "bob", "old"]).await;
    world
}

#[tokio::test]
async fn labels_and_times_select_lines_from_the_log_and_from_memory() {
    let world = three_blocks().await;
    let ann = format!("label=customer={ANN_IN_QUERY}");
    assert_eq!(listed(&world, &format!("{ann}&label=shop=eu")).await, ["ann", "old"]);
    assert_eq!(listed(&world, &format!("{ann}&state=held")).await, ["ann"]);
    for state in ["held", "aborted"] {
        let query = format!("{ann}&state={state}");
        let page = world.get(&format!("/v1/transactions?{query}")).await.body;
        let line = &page["transactions"][0];
        assert_eq!(line["labels"], json!({ "customer": ANN, "shop": "eu" }));
        let at_ms = line["changed_at_ms"].as_u64().unwrap();
        for (bound, later_ms, count) in
            [("since", 0, 1), ("since", 1, 0), ("until", 0, 0), ("until", 1, 1)]
        {
            let query = format!("{query}&{bound}_ms={}", at_ms + later_ms);
            assert_eq!(listed(&world, &query).await.len(), count, "{query}");
        }
    }
    for query in ["label=customer=ann", "label=shop=eu&label=shop=us", "resource=!%23eu%3Dshop"] {
        assert!(listed(&world, query).await.is_empty(), "{query}");
    }
    let nine = ["label=a=b"; 9].join("&");
    for query in ["label=shop", "label=shop=", "label==eu", "since_ms=2&until_ms=1", &nine] {
        let refused = world.get(&format!("/v1/transactions?{query}")).await;
        assert_eq!(refused.code(), "bad_query", "{query}");
    }
    for text in [format!("customer%3D{ANN_IN_QUERY}"), ANN_IN_QUERY.into()] {
        let found = world.get(&format!("/v1/search?q={text}")).await.body["found"].take();
        let by_label = |gid| json!({ "kind": "transaction", "name": gid, "by": "label" });
        assert_eq!(found, json!([by_label("old"), by_label("ann")]));
    }
}

#[tokio::test]
async fn every_bulk_command_reaches_only_the_selected_transactions() {
    let world = three_blocks().await;
    let filters = [
        (json!({ "label": ["customer=bob"] }), 1),
        (json!({ "since_ms": 1 }), 3),
        (json!({ "since_ms": FAR_FUTURE_MS }), 0),
        (json!({ "until_ms": FAR_FUTURE_MS }), 3),
        (json!({ "until_ms": 1 }), 0),
    ];
    for verb in ["commit", "abort", "retry", "edit", "resolve", "rerun"] {
        for (filter, count) in &filters {
            let mut body = json!({ "filter": filter, "reason": "a test", "dry_run": true });
            match verb {
                "edit" => body["branch"] = delivery("tell", "svc"),
                "resolve" => body["outcome"] = json!("committed"),
                _ => {}
            }
            let done: handfast_client::wire::BulkDone =
                serde_json::from_value(says(&world, verb, &body).await.body).unwrap();
            let reached = done.taken.len() + done.already.len() + done.refused.len();
            assert_eq!(reached, *count, "{verb} {filter}");
        }
    }
    assert_eq!(taken(&says(&world, "abort", &json!({ "filter": filters[0].0 })).await), ["bob"]);
    assert_eq!(listed(&world, "state=held").await, ["ann"]);
}

#[tokio::test]
async fn labels_and_times_also_narrow_a_list_by_error() {
    let (world, _) = two_services().await;
    for customer in ["ann", "bob"] {
        begin(&world, customer, customer, json!({ "branches": [delivery("tell", "mail")] })).await;
        gets_stuck(&world, customer, &["tell"]).await;
    }
    let page = world.get("/v1/transactions?state=stuck").await.body;
    let error = &page["transactions"][0]["stuck_at"][0]["last_answer"];
    for (until_ms, gids) in [(FAR_FUTURE_MS, &["ann"][..]), (1, &[])] {
        let filter = json!({ "error": error, "label": ["customer=ann"], "until_ms": until_ms });
        let body = json!({ "filter": filter, "dry_run": true });
        assert_eq!(taken(&says(&world, "retry", &body).await), gids);
    }
}
