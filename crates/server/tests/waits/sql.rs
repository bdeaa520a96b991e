//! SQL steps and deliveries, and rows as outputs, on real databases.

use axum::{body::Body, http::Request};
use futures_util::future::join_all;
use handfast_client::{barrier::Dialect, fence::schema, wire::SagaDefinition};
use serde_json::{Value as Json, json};

use super::{DAY_MS, advance, begin, deliver, ended, expect, receipt, tell, wait, waiting, with};
use crate::{deadlocks::Database, requests::World, service::Service, services::shows, steps::well};

pub(super) const POSTGRES: &str = "HANDFAST_TEST_POSTGRES";
pub(super) const BOTH: [&str; 2] = [POSTGRES, "HANDFAST_TEST_MYSQL"];

/// A saga as a user writes it. `ITEM` is the table.
const ORDER: &str = r#"
name: order
version: 1
branches:
  - name: reserve
    resource: db
    kind: step
    do:   { sql: [["UPDATE ITEM SET free = free - 1 WHERE id = $1 AND free > 0 RETURNING price",
                   ["{{input.item}}"], {rows: 1}]] }
    undo: { sql: [["UPDATE ITEM SET free = free + 1 WHERE id = $1", ["{{input.item}}"]]] }
  - name: review
    kind: wait
    if: reserve.price > 1000
    signal: approved
    within_ms: 259200000
  - name: paid
    kind: wait
    signal: payment
    within_ms: 1800000
  - name: survey
    resource: svc
    kind: deliver
    delay_ms: 604800000
    message: { type: AskForReview, data: { item: "{{input.item}}" } }
"#;

/// A node with four connections to a database, `db`, and with a service.
pub(super) async fn over(variable: &str) -> Option<(World, Database, Service)> {
    let (database, service) = (Database::new(variable, 0).await?, Service::start(well).await);
    let world = World::new(&[
        ("resources.db.url", &database.url),
        ("resources.db.connections_max", "4"),
        ("resources.svc.url", &service.url),
        ("test_clock", "true"),
    ]);
    Some((world, database, service))
}

/// A step that adds to the first row, and takes that back.
fn add(database: &Database, name: &str, by: i32) -> Json {
    let sql = |by| json!({ "sql": database.add(name, "db", 1, by)["sql"] });
    json!({ "name": name, "resource": "db", "kind": "step", "do": sql(by), "undo": sql(-by) })
}

fn sql_delivery(sql: Json) -> Json {
    json!({ "name": "later", "resource": "db", "kind": "deliver", "do": { "sql": sql } })
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_reserved_reviewed_paid_and_surveyed() {
    let Some((world, database, service)) = over(POSTGRES).await else { return };
    let table = &database.table;
    database.run(&format!("ALTER TABLE {table} ADD free INT DEFAULT 2, ADD price NUMERIC")).await;
    database.run(&format!("UPDATE {table} SET price = 600.25 * id")).await;
    let saga: SagaDefinition = handfast_saga::parse(&ORDER.replace("ITEM", table)).unwrap();
    let put = Request::put("/v1/sagas/order").header("content-type", "application/json");
    let put = put.body(Body::from(serde_json::to_string(&saga).unwrap())).unwrap();
    expect(&world.send(put).await, 200, "");
    let run = async |gid: &str, item: u32| {
        world.post("/v1/sagas/order:run", json!({ "gid": gid, "input": { "item": item } })).await
    };
    let free = async || database.run(&format!("SELECT sum(free)::int FROM {table}")).await;
    for (gid, item, waits) in [("cheap", 1, "paid"), ("dear", 2, "review"), ("unpaid", 1, "paid")] {
        let begun = run(gid, item).await;
        expect(&begun, 202, "");
        assert_eq!(begun.body["waiting"][0]["branch"], waits, "{}", begun.body);
    }
    expect(&run("sold-out", 1).await, 409, "rows_mismatch");
    assert_eq!(free().await, Some(1));
    let world = world.restart().await;
    let signal = async |gid, name| tell(&world, gid, "signal", json!({ "name": name })).await;
    receipt(&signal("cheap", "payment").await, "paid", "taken");
    receipt(&signal("dear", "payment").await, "paid", "kept");
    receipt(&signal("dear", "approved").await, "review", "taken");
    waiting(&world, "cheap", "survey").await;
    waiting(&world, "dear", "survey").await;
    advance(&world, 1_800_000).await;
    assert_eq!(ended(&world, "unpaid", "aborted").await["reason"]["code"], "wait_timeout");
    assert_eq!(free().await, Some(2));
    receipt(
        &tell(&world, "cheap", "cancel", json!({ "branch": "survey" })).await,
        "survey",
        "taken",
    );
    advance(&world, 7 * DAY_MS).await;
    ended(&world, "dear", "committed").await;
    let sent: Vec<_> = service.heard().iter().map(|heard| heard.body["data"].clone()).collect();
    assert_eq!(sent, [json!({ "item": 2 })]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_commits_at_once_and_is_undone_after_a_refusal() {
    for variable in BOTH {
        let Some((world, database, _service)) = over(variable).await else { return };
        let none = format!("UPDATE {} SET n = 9 WHERE id = 3", database.table);
        let credit = json!({ "do": { "sql": [[none, [], { "rows": 1 }]] } });
        let credit = with(add(&database, "credit", 100), credit);
        let go = wait("go", json!({ "signal": "go" }));
        expect(
            &begin(&world, "t", json!([add(&database, "debit", -5), go, credit])).await,
            202,
            "",
        );
        assert_eq!(database.holds().await, -5);
        receipt(&tell(&world, "t", "signal", json!({ "name": "go" })).await, "go", "taken");
        assert_eq!(ended(&world, "t", "aborted").await["reason"]["code"], "rows_mismatch");
        assert_eq!(database.holds().await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_steps_and_of_prepared_branches_reach_a_delivery_after_a_restart() {
    for variable in BOTH {
        let Some((world, database, service)) = over(variable).await else { return };
        let table = &database.table;
        let read = format!("SELECT id, 10.50 AS price FROM {table} ORDER BY id");
        let step = with(add(&database, "step", 0), json!({ "do": { "sql": [[read]] } }));
        let writes = json!({ "name": "writes", "resource": "db", "sql": [
            [format!("UPDATE {table} SET n = 8 WHERE id = 1")],
            [format!("SELECT n FROM {table} WHERE id = 1")]] });
        let reads = json!({ "name": "reads", "resource": "db", "sql": [["SELECT 3 AS n"]] });
        let call = "POST /{{step.price}}/{{step.rows.1.id}}/{{writes.n}}/{{reads.n}}";
        let tell = deliver("tell", json!({ "do": call, "delay_ms": DAY_MS }));
        expect(&begin(&world, "t", json!([step, writes, reads, tell])).await, 200, "");
        waiting(&world, "t", "tell").await;
        let world = world.restart().await;
        advance(&world, DAY_MS).await;
        ended(&world, "t", "committed").await;
        assert_eq!(service.calls(), ["do POST /10.50/2/8/3"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_prepared_branch_may_be_skipped_or_required() {
    let Some((world, database, _service)) = over(POSTGRES).await else { return };
    let only = |fields| json!([with(database.add("a", "db", 1, 1), fields)]);
    expect(&begin(&world, "skipped", only(json!({ "if": "1 > 2" }))).await, 200, "");
    expect(&begin(&world, "no", only(json!({ "require": "1 > 2" }))).await, 409, "require_failed");
    expect(&begin(&world, "done", only(json!({ "if": "2 > 1" }))).await, 200, "");
    ended(&world, "done", "committed").await;
    assert_eq!(database.holds().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delivery_that_the_database_refuses_is_stuck_until_it_is_edited() {
    let Some((world, database, _service)) = over(POSTGRES).await else { return };
    let wrong = sql_delivery(json!([["UPDATE no_such_table SET n = 1"]]));
    expect(&begin(&world, "t", json!([wrong])).await, 200, "");
    shows(&world, "t", |shown| shown["stuck"] == true).await;
    let right = sql_delivery(database.add("later", "db", 1, 4)["sql"].clone());
    let edit = json!({ "branch": right, "reason": "the table's name" });
    let dry = world.post("/v1/transactions/t:edit?dry_run=true", &edit).await;
    assert_eq!(dry.body["steps"][0]["detail"], "1 statement", "{}", dry.body);
    expect(&tell(&world, "t", "edit", edit).await, 200, "");
    ended(&world, "t", "committed").await;
    assert_eq!(database.holds().await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fence_guards_a_step() {
    let Some((world, database, _service)) = over(POSTGRES).await else { return };
    database.run(schema(Dialect::Postgres)).await;
    let fenced = |token: u64| {
        let fence = json!({ "fence": { "lock": database.table, "token": token } });
        json!([with(add(&database, "a", 1), fence)])
    };
    expect(&begin(&world, "new", fenced(2)).await, 200, "");
    expect(&begin(&world, "old", fenced(1)).await, 409, "fenced_off");
    assert_eq!(database.holds().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn steps_that_wait_for_a_lock_leave_connections_to_prepared_branches() {
    let Some((world, database, _service)) = over(POSTGRES).await else { return };
    let held = json!({ "gid": "held", "hold": true, "timeout_ms": 60_000,
        "branches": [database.add("a", "db", 1, 100)] });
    expect(&world.post("/v1/transactions", held).await, 202, "");
    let gids: Vec<_> = (0..12).map(|n| format!("t{n}")).collect();
    let patient = json!({ "lock_timeout_ms": 60_000, "statement_timeout_ms": 60_000 });
    let step = json!([with(add(&database, "a", 1), patient)]);
    join_all(gids.iter().map(|gid| super::start(&world, gid, step.clone()))).await;
    expect(&begin(&world, "other", json!([database.add("a", "db", 2, 1)])).await, 200, "");
    expect(&tell(&world, "held", "commit", json!({})).await, 200, "");
    for gid in &gids {
        ended(&world, gid, "committed").await;
    }
    assert_eq!(database.holds().await, 112);
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_and_decimals_pass_from_one_step_to_the_next_unchanged() {
    let Some((world, database, _service)) = over(POSTGRES).await else { return };
    let step = |name, sql| with(add(&database, name, 0), json!({ "do": { "sql": [sql] } }));
    let (bytes, sum) = (r"'\x00ff'::bytea", "12345678901234567890.123456789");
    let read = step("read", json!([format!("SELECT {bytes} AS b, {sum} AS sum")]));
    let text = format!("SELECT 1 WHERE $1 = {bytes} AND $2 = {sum}");
    let params = json!([{ "output": "read.b" }, { "output": "read.sum" }]);
    let compare = step("compare", json!([text, params, { "rows": 1 }]));
    expect(&begin(&world, "t", json!([read, compare])).await, 200, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_that_an_operator_did_by_hand_does_not_pass_for_undone() {
    let Some((world, database, _service)) = over(POSTGRES).await else { return };
    let signal = |name| wait(name, json!({ "signal": name }));
    let branches = json!([signal("first"), add(&database, "debit", -5), signal("go")]);
    expect(&begin(&world, "t", branches).await, 202, "");
    // After a loss the step is not called, and waits for an operator.
    let world =
        world.restart_after(|data| std::fs::write(data.join("accept-loss"), "").unwrap()).await;
    receipt(&tell(&world, "t", "signal", json!({ "name": "first" })).await, "first", "taken");
    shows(&world, "t", |shown| shown["stuck"] == true).await;
    let done = json!({ "branch": "debit", "outcome": "committed", "reason": "done by hand" });
    expect(&tell(&world, "t", "resolve", done).await, 200, "");
    tell(&world, "t", "retry", json!({})).await;
    expect(&tell(&world, "t", "abort", json!({})).await, 200, "");
    let is_over = |shown: &Json| shown["stuck"] == true || shown["state"] == "aborted";
    let shown = shows(&world, "t", is_over).await;
    assert!(shown["branches"][1]["last_answer"].as_str().unwrap().contains("mark"), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_or_undo_that_the_database_has_lost_makes_its_run_mixed() {
    for variable in BOTH {
        let Some((world, database, _service)) = over(variable).await else { return };
        let branches = json!([add(&database, "debit", -5), wait("go", json!({ "signal": "go" }))]);
        for gid in ["kept", "done", "undone", "open"] {
            expect(&begin(&world, gid, branches.clone()).await, 202, "");
        }
        let commit = async |gid: &str| {
            tell(&world, gid, "signal", json!({ "name": "go" })).await;
            shows(&world, gid, |shown| shown["outcome"] == "committed").await;
        };
        commit("kept").await;
        commit("done").await;
        tell(&world, "undone", "abort", json!({})).await;
        ended(&world, "undone", "aborted").await;
        for (gid, op) in [("done", "do"), ("undone", "undo"), ("open", "do")] {
            let shown = world.get(&format!("/v1/transactions/{gid}")).await.body;
            let id = shown["branches"][0]["id"].as_str().unwrap();
            let row = format!("branch = '{id}' AND op = '{op}'");
            database.run(&format!("DELETE FROM handfast_marker_steps WHERE {row}")).await;
        }
        let reconcile = async || world.post("/v1/resources/db:reconcile", "{}").await.body;
        let compared = reconcile().await;
        let found = compared["found"].as_array().unwrap();
        let has = |gid: &str| found.iter().any(|one| one["gid"] == gid);
        assert!(has("open") && !has("kept"), "{compared}");
        commit("open").await;
        reconcile().await;
        for gid in ["done", "undone", "open"] {
            ended(&world, gid, "mixed").await;
        }
        expect(&tell(&world, "done", "rerun", json!({ "reason": "r" })).await, 409, "wrong_state");
        let done = json!({ "branch": "debit", "outcome": "committed", "reason": "done by hand" });
        expect(&tell(&world, "done", "resolve", done).await, 200, "");
        assert_eq!(reconcile().await["found"], json!([]));
    }
}
