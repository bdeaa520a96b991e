//! A keyed statement is never refused because a commit has not arrived, or arrives meanwhile.

use super::{bank::Connection, *};

const PAY: &str = "UPDATE account SET balance = balance + 100 WHERE id = 1";
const TAKE: &str = "UPDATE account SET balance = balance - 200 WHERE id = 1 AND balance >= 200";

/// Statements at a resource that each find one row, and an insert at the other one.
fn keyed(gid: &str, at: &str, statements: &[&str]) -> Value {
    let sql: Vec<_> = statements.iter().map(|text| json!([text, [], {"rows": 1}])).collect();
    let note = json!([[format!("INSERT INTO note VALUES ('{gid}')")]]);
    json!({"gid": gid, "isolation": "serializable", "branches": [
        {"name": "work", "resource": at, "sql": sql, "isolation": "read_committed"},
        {"name": "note", "resource": if at == "a" { "b" } else { "a" }, "sql": note}]})
}

async fn bank() -> Option<Bank> {
    let bank = Bank::new(MYSQL).await?;
    bank.run("CREATE TABLE note (gid varchar(64) PRIMARY KEY)").await;
    let more = "ALTER TABLE account ADD CHECK (balance >= 0); \
                CREATE TABLE entry (account int REFERENCES account); \
                CREATE TABLE late (account int REFERENCES account INITIALLY DEFERRED)";
    Connection::to(&bank.urls[0]).await.run(more).await;
    Some(bank)
}

/// Waits until the database has refused the transaction's work once, for this cause.
async fn until_refused(node: &Node, gid: &str, cause: &str) {
    until(async || {
        let shown = node.transactions().show(gid).await;
        shown.is_ok_and(|shown| shown.timeline.iter().any(|line| line.detail.contains(cause)))
    })
    .await;
}

#[tokio::test]
async fn a_refusal_counts_only_when_acknowledged_commits_have_arrived() {
    let Some(bank) = bank().await else { return };
    let relay = bank::with_held_commits(&bank.urls[0]);
    let node = bank.open(&[("resources.a.url", &relay.url)]).await;
    let open = |id| format!("INSERT INTO account VALUES ({id}, 0)");
    let cases = [
        (PAY.into(), TAKE, "row count 0"),
        (PAY.into(), "UPDATE account SET balance = balance - 100 WHERE id = 1", "check constraint"),
        (open(3), "UPDATE account SET balance = 5 WHERE id = 3", "row count 0"),
        (open(4), "SELECT balance FROM account WHERE id = 4 FOR UPDATE", "row count 0"),
        (open(5), "DELETE FROM account WHERE id = 5", "row count 0"),
        (open(6), "INSERT INTO entry VALUES (6)", "foreign key"),
        (open(7), "INSERT INTO late VALUES (7)", "foreign key"),
    ];
    for (number, (first, second, cause)) in cases.into_iter().enumerate() {
        bank::hold_commits(&relay);
        let first = keyed(&format!("first-{number}"), "a", &[&first]);
        assert_eq!(end(&begin(&node, first).await), "committed");
        let gid = format!("second-{number}");
        let mut request = keyed(&gid, "a", &[second]);
        match number % 3 {
            0 => {}
            // With a plan it cannot run again, and alone it commits in one phase.
            1 => request["input"] = json!({}),
            _ => drop(request["branches"].as_array_mut().unwrap().pop()),
        }
        let (known, _) = tokio::join!(begin(&node, request), async {
            until_refused(&node, &gid, cause).await;
            relay.release()
        });
        assert_eq!(end(&known), "committed", "{second}: {known:?}");
        all_ended(&node).await;
    }
    bank.remove(node).await;
}

#[tokio::test]
async fn a_refusal_waits_for_no_undecided_holder_and_is_not_final_beside_a_commit_in_doubt() {
    let Some(bank) = bank().await else { return };
    let relay = bank::with_held_commits(&bank.urls[0]);
    let node = bank.open(&[("resources.a.url", &relay.url)]).await;
    begin(&node, with(keyed("pay", "a", &[PAY]), json!({"hold": true}))).await;
    assert_eq!(end(&begin(&node, keyed("before", "a", &[TAKE])).await), "rows_mismatch");

    commit(&node, "pay").await;
    let after = begin(&node, with(keyed("after", "a", &[TAKE]), json!({"timeout_ms": 1000}))).await;
    let reason = after.reason.unwrap();
    // On a busy machine its votes time out first.
    assert!(reason.retryable && reason.code != "rows_mismatch", "{reason:?}");
    relay.release();
    bank.remove(node).await;
}

#[tokio::test]
async fn an_update_finds_a_row_that_is_replaced_meanwhile() {
    let Some(bank) = bank().await else { return };
    let node = bank.open(&[]).await;
    let waiting = [
        "SELECT count(*) FROM pg_stat_activity WHERE usename = user AND wait_event_type = 'Lock'",
        "SELECT count(*) FROM information_schema.processlist \
         WHERE db = database() AND info LIKE 'UPDATE account%'",
    ];
    for ((at, url), waiting) in ["a", "b"].into_iter().zip(&bank.urls).zip(waiting) {
        let (gid, mut database) = (format!("replace-{at}"), Connection::to(url).await);
        let replace = ["DELETE FROM account WHERE id = 1", "INSERT INTO account VALUES (1, 5)"];
        begin(&node, with(keyed(&gid, at, &replace), json!({"hold": true}))).await;
        let pay = with(keyed(&format!("pay-{at}"), at, &[PAY]), json!({"ack": "applied"}));
        let (known, ()) = tokio::join!(begin(&node, pay), async {
            // If the node cannot read the catalog, nothing is keyed, and it waits at the node.
            let line = format!("handfast_resource_lock_waiters{{resource=\"{at}\"}} 1\n");
            until(async || {
                database.number(waiting).await > 0 || node.metrics().await.contains(&line)
            })
            .await;
            commit(&node, &gid).await;
        });
        assert_eq!(end(&known), "committed", "{known:?}");
        assert_eq!(database.number("SELECT balance FROM account WHERE id = 1").await, 105);
    }
    bank.remove(node).await;
}
