//! Lists, objects and timestamps from templates as parameters of statements, on real databases.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::{
    begin, ended, expect, says,
    sql::{BOTH, POSTGRES, over},
    tell, wait,
};
use crate::{
    deadlocks::Database,
    requests::{Answer, World},
};

fn step(name: &str, resource: &str, sql: Json) -> Json {
    json!({ "name": name, "resource": resource, "kind": "step", "do": { "sql": sql } })
}

/// Runs a statement that must find so many rows, with a value of the input as its parameter.
async fn finds(world: &World, text: &str, value: Json, rows: u32) -> Answer {
    let sql = json!([[text, [{ "output": "input.value" }], { "rows": rows }]]);
    let body = json!({ "input": { "value": value }, "branches": [step("a", "db", sql)] });
    world.post("/v1/transactions", body).await
}

/// Makes the table's rows `a` and `b`. Returns how a parameter is written.
async fn with_skus(database: &Database, variable: &str) -> &'static str {
    let table = &database.table;
    database.run(&format!("ALTER TABLE {table} ADD sku VARCHAR(99), ADD doc JSON")).await;
    database.run(&format!("UPDATE {table} SET sku = CASE id WHEN 1 THEN 'a' ELSE 'b' END")).await;
    if variable == POSTGRES { "$1" } else { "?" }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_means_the_same_wherever_it_comes_from() {
    for variable in BOTH {
        let Some((world, database, service)) = over(variable).await else { return };
        let (mark, keep) = (with_skus(&database, variable).await, json!(["a", "b"]));
        service.answer(|_| (200, json!({ "keep": ["a", "b"] })));
        let text = format!("DELETE FROM {} WHERE sku NOT IN ({mark})", database.table);
        let named = |name: &str| json!({ "output": format!("{name}.keep") });
        let sources = [keep.clone(), named("input"), named("call"), named("signal")];
        for (at, param) in sources.into_iter().enumerate() {
            let call = json!({ "name": "call", "resource": "svc", "kind": "step", "do": "POST /" });
            let delete = json!({ "name": "delete", "resource": "db", "sql": [[text, [param]]] });
            let (gid, data) = (format!("t{at}"), json!({ "keep": keep }));
            let branches = json!([call, wait("signal", json!({ "signal": "s" })), delete]);
            let body = json!({ "gid": gid, "input": data, "branches": branches });
            expect(&world.post("/v1/transactions", body).await, 202, "");
            expect(
                &tell(&world, &gid, "signal", json!({ "name": "s", "data": data })).await,
                200,
                "",
            );
            if variable == POSTGRES {
                assert_eq!(ended(&world, &gid, "aborted").await["reason"]["code"], "sql_parameter");
            } else {
                ended(&world, &gid, "committed").await;
            }
            let count = format!("SELECT 2 FROM {} HAVING count(*) = 2", database.table);
            assert_eq!(database.run(&count).await, Some(2), "{variable} {at}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn json_is_never_compared_as_one_text_and_is_still_stored() {
    for variable in BOTH {
        let Some((world, database, _service)) = over(variable).await else { return };
        let (mark, table) = (with_skus(&database, variable).await, &database.table);
        let select = |condition: &str| {
            format!("SELECT id FROM {table} WHERE {}", condition.replace('?', mark))
        };
        let (list, rows) = (json!(["a", "x"]), json!([{ "sku": "a" }]));
        for condition in [
            "sku <> ?",
            "NOT (sku = ?)",
            "sku NOT LIKE ?",
            "sku NOT IN (?, 'x')",
            "sku NOT IN (lower(?))",
            "sku NOT IN (SELECT ?)",
            "sku <> 'it''s (' /* ( */ AND sku <> coalesce(?, '')",
        ] {
            expect(&finds(&world, &select(condition), list.clone(), 2).await, 422, "sql_parameter");
        }
        let (not_in, reads_json) = match variable {
            POSTGRES => ("sku <> ALL(?)", "?::text::jsonb @> to_jsonb(sku)"),
            _ => ("sku NOT IN (?)", "JSON_CONTAINS(?, JSON_QUOTE(sku))"),
        };
        expect(&finds(&world, &select(not_in), list.clone(), 1).await, 200, "");
        expect(&finds(&world, &select(not_in), json!([]), 2).await, 200, "");
        expect(&finds(&world, &select(not_in), rows.clone(), 2).await, 422, "sql_parameter");
        let object = finds(&world, &select("sku NOT IN (?)"), rows[0].clone(), 2).await;
        expect(&object, 422, "sql_parameter");
        expect(&finds(&world, &select("sku NOT IN (?)"), json!("[\"a\"]"), 2).await, 200, "");
        expect(&finds(&world, &select(reads_json), list.clone(), 1).await, 200, "");
        for (column, value) in [("doc", &list), ("doc", &rows), ("sku", &rows)] {
            let store = format!("UPDATE {table} SET {column} = {mark}, n = n + 1 WHERE id = 1");
            expect(&finds(&world, &store, value.clone(), 1).await, 200, "");
        }
        expect(&finds(&world, &select("sku = ?"), json!(rows.to_string()), 1).await, 200, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bytes_in_a_list_are_bytes() {
    for variable in BOTH {
        let Some((world, _database, _service)) = over(variable).await else { return };
        let text = match variable {
            POSTGRES => r"SELECT 1 WHERE '\x00ff'::bytea = ANY($1)",
            _ => "SELECT 1 FROM DUAL WHERE x'00ff' IN (?)",
        };
        expect(&finds(&world, text, json!([{ "bytes": "AP8=" }]), 1).await, 200, "");
        if variable == POSTGRES {
            let text = r"SELECT 1 WHERE '\x00ff'::bytea = $1";
            expect(&finds(&world, text, json!({ "bytes": "AP8=" }), 1).await, 200, "");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_template_in_a_written_list_is_refused() {
    let Some((world, _database, _service)) = over(POSTGRES).await else { return };
    let sql = json!([["DELETE FROM t WHERE sku <> ALL($1)", [["a", "{{input.sku}}"]]]]);
    let saga = json!({ "name": "s", "version": 1, "branches": [step("a", "db", sql)] });
    let put = Request::put("/v1/sagas/s").header("content-type", "application/json");
    let refused = world.send(put.body(Body::from(saga.to_string())).unwrap()).await;
    expect(&refused, 422, "bad_saga");
    says(&refused, "would be used literally");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timestamp_is_the_same_moment_in_every_time_zone() {
    let Some(postgres) = Database::new(POSTGRES, 0).await else { return };
    let Some(mysql) = Database::new(BOTH[1], 0).await else { return };
    let world =
        World::new(&[("resources.pg.url", &postgres.url), ("resources.my.url", &mysql.url)]);
    let table = &mysql.table;
    mysql.run(&format!("ALTER TABLE {table} ADD at TIMESTAMP(3) NULL, ADD plain DATETIME")).await;
    let set = "at = FROM_UNIXTIME(1801386000.25 + id - 1), plain = '2027-01-31 09:00:00'";
    mysql.run(&format!("UPDATE {table} SET {set}")).await;
    let zone = |zone: &str| json!([format!("SET time_zone = '{zone}'")]);
    let has = |text: &str, name: &str| json!([text, [{ "output": name }], { "rows": 1 }]);
    for (gid, source, shown) in [("utc", "+00:00", "09:00"), ("west", "-03:30", "05:30")] {
        let read = json!([zone(source), [format!("SELECT at, plain FROM {table} ORDER BY id")]]);
        let local = format!("2027-01-31 {shown}:00.250000");
        let in_berlin = json!([
            ["SET LOCAL timezone = 'Europe/Berlin'"],
            has("SELECT 1 WHERE $1 = timestamptz '2027-01-31 09:00:00.25Z'", "read.at"),
            has("SELECT 1 WHERE $1 = timestamptz '2027-01-31 09:00:01.25Z'", "read.rows.1.at"),
            has(&format!("SELECT 1 WHERE $1 = text '{local}'"), "read.at"),
            has("SELECT 1 WHERE $1 = timestamp '2027-01-31 09:00:00'", "read.plain"),
        ]);
        let finds = has(&format!("SELECT 1 FROM {table} WHERE at = ? AND id = 1"), "read.at");
        let branches = json!([
            step("read", "my", read),
            step("berlin", "pg", in_berlin),
            step("back", "my", json!([zone(source), finds, zone("+05:45"), finds])),
        ]);
        let done = begin(&world, gid, branches).await;
        expect(&done, 200, "");
        assert_eq!(done.body["branches"][0]["output"]["at"], local);
    }
    let read =
        json!({ "name": "read", "resource": "my", "sql": [[format!("SELECT at FROM {table}")]] });
    let sql = json!([has("SELECT $1::timestamptz", "read.at")]);
    let used = json!({ "name": "used", "resource": "pg", "after": ["read"], "sql": sql });
    expect(&begin(&world, "reads", json!([read, used])).await, 200, "");
    assert_eq!(ended(&world, "reads", "committed").await["branches"][0]["state"], "read-only");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_with_an_offset_is_the_same_moment_in_mysql_or_is_refused() {
    let Some((world, database, _service)) = over(BOTH[1]).await else { return };
    let table = &database.table;
    database.run(&format!("ALTER TABLE {table} ADD at TIMESTAMP NULL")).await;
    database.run(&format!("UPDATE {table} SET at = FROM_UNIXTIME(1801386000) WHERE id = 1")).await;
    // As PostgreSQL returns it.
    let finds = json!([format!("SELECT 1 FROM {table} WHERE at = ?"), ["2027-01-31 09:00:00+00"]]);
    let sql = json!([["SET time_zone = '+01:00'"], finds]);
    let found = begin(&world, "t", json!([step("a", "db", sql)])).await;
    let is_found = found.body["branches"][0]["output"]["rows"][0].is_object();
    assert!(is_found || found.code().starts_with("sql_"), "{}", found.body);
}
