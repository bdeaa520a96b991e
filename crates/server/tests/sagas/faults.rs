//! A mistake in a definition, a service or a schema pauses its run, and undoes nothing.

use serde_json::{Value as Json, json};

use super::apply;
use crate::{
    deadlocks::Database,
    requests::World,
    service::Service,
    services::{ends, shows},
};

const DAY_MS: u64 = 86_400_000;

/// A node whose service has renamed the field `id` of a charge.
pub(super) async fn shop(more: &[(&str, &str)]) -> (World, Service) {
    let service = Service::start(|heard| match heard.call.as_str() {
        "POST /charge" => (200, json!({ "charge_id": 7, "lines": "none" })),
        _ => (200, Json::Null),
    })
    .await;
    let settings = [&[("resources.svc.url", &*service.url), ("test_clock", "true")], more].concat();
    (World::new(&settings), service)
}

fn merged(mut fields: Json, more: &Json) -> Json {
    fields.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    fields
}

pub(super) fn pack(more: &Json) -> Json {
    let usual = json!({ "name": "pack", "resource": "svc", "kind": "step",
        "do": "POST /pack", "undo": "POST /unpack" });
    merged(usual, more)
}

/// Stores the saga `name`, which charges before this branch, and starts the run `name`.
pub(super) async fn start(world: &World, name: &str, second: Json, more: &Json) {
    let charge = json!({ "name": "charge", "resource": "svc", "kind": "step",
        "do": "POST /charge", "undo": "POST /refund" });
    let saga =
        json!({ "name": name, "version": 1, "deadline": "7d", "branches": [charge, second] });
    let stored = apply(world, &merged(saga, more)).await;
    assert_eq!(stored.status, 200, "{}", stored.body);
    let run = json!({ "gid": name, "wait": "none" });
    let begun = world.post(&format!("/v1/sagas/{name}:run"), run).await;
    // A run that has aborted before its start is answered is shown in the problem.
    let has_aborted = begun.body["transaction"]["outcome"] == "aborted";
    assert!(begun.status.is_success() || has_aborted, "{}", begun.body);
}

pub(super) async fn advance(world: &World, ms: u64) {
    let moved = world.post("/v1/clock:advance", json!({ "by_ms": ms })).await;
    assert!(moved.status.is_success(), "{}", moved.body);
}

/// Waits until the second branch is paused, and checks its cause.
async fn paused(world: &World, gid: &str, cause: &str) -> Json {
    let run = shows(world, gid, |run| run["stuck"] == true || run["state"] == "aborted").await;
    let branch = &run["branches"][1];
    assert!(branch["state"] == "stuck" && branch["waits_for"] == "operator", "{run}");
    assert!(branch["last_answer"].as_str().unwrap().contains(cause), "{run}");
    branch.clone()
}

async fn command(world: &World, path: &str, body: Json) {
    let answer = world.post(&format!("/v1/transactions/{path}"), body).await;
    assert!(answer.status.is_success(), "{path}: {}", answer.body);
}

fn correction(branch: &str, output: &Json) -> Json {
    json!({ "branch": branch, "outcome": "committed", "output": output, "reason": "renamed" })
}

/// Branches that cannot work with the renamed field, each with its name and its cause.
fn faulty() -> Vec<(&'static str, Json, &'static str)> {
    let delivery = json!({ "name": "pack", "resource": "svc", "kind": "deliver",
        "for_each": "charge.lines", "do": "POST /pack/{{item}}" });
    let wait = json!({ "name": "pack", "kind": "wait", "if": "charge.id < 5", "signal": "ok" });
    let reservation = json!({ "name": "pack", "resource": "svc", "kind": "prepare",
        "if": "charge.id > 5", "try": "POST /try", "confirm": "POST /yes", "cancel": "POST /no" });
    let template = json!({ "do": "POST /pack/{{charge.id}}" });
    vec![
        ("template", pack(&template), "missing_output"),
        (
            "pivot",
            json!({ "name": "pack", "resource": "svc", "kind": "step", "no_return": true,
            "do": "POST /pack/{{charge.id}}" }),
            "missing_output",
        ),
        ("if", pack(&json!({ "if": "charge.id > 5" })), "condition_failed"),
        ("require", pack(&json!({ "require": "charge.id > 5" })), "condition_failed"),
        ("list", pack(&json!({ "for_each": "charge.lines" })), "list_failed"),
        ("delivery", delivery, "list_failed"),
        ("wait", wait, "condition_failed"),
        ("reservation", reservation, "condition_failed"),
    ]
}

/// Starts a run of each faulty saga, and restarts the node when all are paused.
async fn all_paused() -> (World, Service) {
    let (world, service) = shop(&[]).await;
    for (name, branch, cause) in faulty() {
        start(&world, name, branch, &json!({})).await;
        paused(&world, name, cause).await;
    }
    let world = world.restart().await;
    for (name, _, cause) in faulty() {
        let cure = paused(&world, name, cause).await["cure"].to_string();
        assert!(cure.contains(&format!("resolve {name} charge --done --output")), "{cure}");
    }
    assert_eq!(service.calls(), vec!["do POST /charge"; faulty().len()]);
    (world, service)
}

#[tokio::test]
async fn a_corrected_output_lets_a_paused_run_commit() {
    let (world, service) = all_paused().await;
    for (name, _, cause) in faulty() {
        command(&world, &format!("{name}:retry"), json!({})).await;
        paused(&world, name, cause).await;
        let path = format!("/v1/transactions/{name}:resolve");
        assert_eq!(
            world.post(&path, correction("charge", &json!({}))).await.code(),
            "missing_output"
        );
        let output = json!({ "id": 7, "lines": [1] });
        command(&world, &format!("{name}:resolve"), correction("charge", &output)).await;
        ends(&world, name, "committed").await;
    }
    let calls = service.calls();
    assert!(calls.contains(&"do POST /pack/7".into()), "{calls:?}");
    assert!(calls.iter().all(|call| !call.starts_with("undo")), "{calls:?}");
}

#[tokio::test]
async fn an_operator_or_the_deadline_undoes_only_what_was_called() {
    for is_by_deadline in [false, true] {
        let (world, service) = all_paused().await;
        if is_by_deadline {
            advance(&world, 8 * DAY_MS).await;
        }
        for (name, _, cause) in faulty() {
            if !is_by_deadline {
                command(&world, &format!("{name}:abort"), json!({})).await;
            }
            let run = shows(&world, name, |run| run["state"] == "aborted").await;
            assert_eq!(
                run["reason"]["message"].to_string().contains(cause),
                is_by_deadline,
                "{run}"
            );
        }
        let count = faulty().len();
        assert_eq!(service.calls()[count..], vec!["undo POST /refund"; count]);
    }
}

#[tokio::test]
async fn an_edit_repairs_a_call_a_condition_or_a_list() {
    let (world, _service) = all_paused().await;
    let only = |kind: &str, rule: Json| {
        merged(json!({ "name": "pack", "resource": "svc", "kind": kind }), &rule)
    };
    for (name, branch) in [
        ("template", pack(&json!({ "do": "POST /pack/{{charge.charge_id}}" }))),
        ("if", only("step", json!({ "if": "charge.charge_id > 5" }))),
        ("list", only("step", json!({ "for_each": "[charge.charge_id]" }))),
        ("delivery", only("deliver", json!({ "for_each": "[charge.charge_id]" }))),
        ("wait", json!({ "name": "pack", "kind": "wait", "if": "false" })),
        ("reservation", only("prepare", json!({ "if": "true" }))),
    ] {
        command(&world, &format!("{name}:edit"), json!({ "branch": branch, "reason": "renamed" }))
            .await;
        ends(&world, name, "committed").await;
    }
}

#[tokio::test]
async fn a_saga_that_says_abort_and_a_false_requirement_abort() {
    let (world, _service) = shop(&[]).await;
    let usual = json!({});
    let aborts = json!({ "defaults": { "on_exhausted": "abort" } });
    let unmet = ("unmet", pack(&json!({ "require": "charge.charge_id < 5" })), "require_failed");
    for (name, branch, code) in faulty().into_iter().chain([unmet]) {
        start(&world, name, branch, if name == "unmet" { &usual } else { &aborts }).await;
        let run = shows(&world, name, |run| run["state"] == "aborted").await;
        assert_eq!(run["reason"]["code"], code, "{run}");
    }
}

#[tokio::test]
async fn a_corrected_signal_stays_the_one_that_counts() {
    let (world, _service) = shop(&[]).await;
    let paid = json!({ "name": "paid", "kind": "wait", "signal": "payment" });
    let branches = json!({ "branches": [paid, pack(&json!({ "if": "paid.cents > 0" }))] });
    start(&world, "g", Json::Null, &branches).await;
    let signal = json!({ "name": "payment", "data": { "amount": 9 } });
    command(&world, "g:signal", signal.clone()).await;
    paused(&world, "g", "condition_failed").await;
    command(&world, "g:resolve", correction("paid", &json!({ "cents": 9 }))).await;
    ends(&world, "g", "committed").await;
    command(&world, "g:signal", signal).await;
}

#[tokio::test]
async fn an_output_that_a_message_cannot_take_pauses_its_step() {
    let (world, service) = shop(&[]).await;
    let event = json!({ "name": "tell", "resource": "events", "kind": "deliver",
        "message": { "to": "order-1", "type": "Paid", "data": { "id": "{{charge.id}}" } } });
    start(&world, "g", event, &json!({})).await;
    let run = shows(&world, "g", |run| run["stuck"] == true || run["state"] == "aborted").await;
    assert_eq!(run["branches"][0]["waits_for"], "operator", "{run}");
    service.answer(|_| (200, json!({ "id": 7 })));
    command(&world, "g:retry", json!({})).await;
    ends(&world, "g", "committed").await;
    assert_eq!(service.calls(), ["do POST /charge"; 2]);
}

#[tokio::test]
async fn an_sql_step_pauses_at_a_mistake_and_aborts_at_a_refusal() {
    for variable in ["HANDFAST_TEST_POSTGRES", "HANDFAST_TEST_MYSQL"] {
        let Some(database) = Database::new(variable, 0).await else { continue };
        let (world, service) = shop(&[("resources.db.url", &database.url)]).await;
        let table = &database.table;
        let step = |statement: Json| {
            json!({ "name": "issue", "resource": "db", "kind": "step", "compensation": "easy",
                "do": { "sql": [statement] } })
        };
        let too_large = json!([format!("UPDATE {table} SET n = 99999999999 WHERE id = 1")]);
        start(&world, "value", step(too_large), &json!({})).await;
        paused(&world, "value", "sql_value").await;
        let renamed = json!([format!("UPDATE {table} SET note = 1 WHERE id = 1")]);
        start(&world, "column", step(renamed), &json!({})).await;
        paused(&world, "column", "sql_syntax").await;
        // After a restart, a refusal would bar the step for good.
        let world = world.restart().await;
        command(&world, "column:retry", json!({})).await;
        paused(&world, "column", "sql_syntax").await;
        database.run(&format!("ALTER TABLE {table} ADD COLUMN note int")).await;
        command(&world, "column:retry", json!({})).await;
        ends(&world, "column", "committed").await;
        assert_eq!(service.calls(), ["do POST /charge"; 2]);

        let function = match variable.ends_with("POSTGRES") {
            true => "LANGUAGE plpgsql AS 'BEGIN RAISE SQLSTATE ''ZZ001''; END'",
            false => {
                "DETERMINISTIC BEGIN SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = 30001; RETURN 1; END"
            }
        };
        database.run(&format!("CREATE FUNCTION refuse_{table}() RETURNS int {function}")).await;
        for (code, statement) in [
            (
                "rows_mismatch",
                json!([format!("UPDATE {table} SET n = 1 WHERE id = 0"), [], { "rows": 1 }]),
            ),
            ("constraint", json!([format!("INSERT INTO {table} (id, n) VALUES (1, 0)")])),
            ("sql_error", json!([format!("SELECT refuse_{table}()")])),
        ] {
            start(&world, code, step(statement), &json!({})).await;
            let run = shows(&world, code, |run| run["state"] == "aborted").await;
            assert_eq!(run["reason"]["code"], code, "{run}");
        }
    }
}
