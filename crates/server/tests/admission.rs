//! The queue before rows and connections, on real servers.

use std::time::Duration;

use axum::http::StatusCode;
use futures_util::future::{join, join_all};
use serde_json::{Value as Json, json};

use crate::{
    deadlocks::Database,
    requests::{Answer, World},
    service::Service,
    steps::{step, well},
};

const POSTGRES: &str = "HANDFAST_TEST_POSTGRES";
const MYSQL: &str = "HANDFAST_TEST_MYSQL";
/// A timeout that no test reaches.
const AMPLE_MS: u64 = 120_000;

/// Two databases, and a node over them.
struct Bank {
    world: World,
    one: Database,
    other: Database,
    service: Service,
}

impl Bank {
    /// The first is PostgreSQL. No wait for a lock ends by itself.
    async fn new(other: &str, connections_max: &str) -> Option<Self> {
        let one = Database::new(POSTGRES, 0).await?;
        let other = Database::new(other, usize::from(other == POSTGRES)).await?;
        let service = Service::start(well).await;
        let mut flags = vec![("resources.svc.url".to_owned(), &*service.url)];
        for (name, url) in [("one", &*one.url), ("other", &*other.url)] {
            let settings = [
                ("url", url),
                ("connections_max", connections_max),
                ("lock_timeout_ms", "300000"),
                ("statement_timeout_ms", "300000"),
            ];
            flags.extend(settings.map(|(key, value)| (format!("resources.{name}.{key}"), value)));
        }
        let flags: Vec<_> = flags.iter().map(|(key, value)| (&**key, *value)).collect();
        Some(Self { world: World::new(&flags), one, other, service })
    }

    fn transfer(&self, gid: &str, row: i32) -> Json {
        let branches =
            [self.one.add("debit", "one", row, -1), self.other.add("credit", "other", row, 1)];
        json!({ "gid": gid, "timeout_ms": AMPLE_MS, "ack": "applied", "branches": branches })
    }

    /// A transfer whose rows are not predicted.
    fn hidden_transfer(&self, gid: &str, row: i32) -> Json {
        let transfer = self.transfer(gid, row).to_string();
        serde_json::from_str(&transfer.replace("WHERE id = ", "WHERE id = 0 + ")).unwrap()
    }

    async fn run(&self, request: Json) -> Answer {
        self.world.post("/v1/transactions", request).await
    }

    async fn commits(&self, request: Json) {
        let answer = self.run(request).await;
        assert_eq!(answer.status, StatusCode::OK, "{}", answer.body);
    }

    /// Leaves a transfer on row 1 prepared.
    async fn hold(&self) {
        let held = self.run(with(self.transfer("held", 1), "hold", true)).await;
        assert_eq!(held.body["state"], "held", "{}", held.body);
    }

    async fn release(&self) {
        let answer = self.world.post("/v1/transactions/held:commit", "{}").await;
        assert_eq!(answer.status, StatusCode::OK, "{}", answer.body);
    }

    async fn metric(&self, name: &str) -> u64 {
        let page = self.world.get("/metrics").await.body;
        let value =
            |line: &str| line.strip_prefix("handfast_")?.strip_prefix(name)?.trim().parse().ok();
        page.as_str().unwrap().lines().find_map(value).unwrap()
    }

    async fn until_queued(&self, count: u64) {
        until(async || self.metric("queue_length{waits_for=\"row\"}").await == count).await;
    }

    /// What the branches of a transaction wait for.
    async fn waits_for(&self, gid: &str) -> String {
        let shown = self.world.get(&format!("/v1/transactions/{gid}")).await.body;
        let branches = shown["branches"].as_array().into_iter().flatten();
        branches.filter_map(|branch| branch["waits_for"].as_str()).collect()
    }

    async fn assert_moved(&self, count: i32) {
        until(async || self.metric("transactions_open").await == 0).await;
        assert_eq!((self.one.holds().await, self.other.holds().await), (-count, count));
    }
}

fn with(mut request: Json, field: &str, value: impl Into<Json>) -> Json {
    request[field] = value.into();
    request
}

/// Nothing signals a change of what the API shows.
async fn until(is_so: impl AsyncFn() -> bool) {
    let polled = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), polled).await.expect("it never came about");
}

#[tokio::test(flavor = "multi_thread")]
async fn transfers_on_a_hot_row_never_collide() {
    for other in [POSTGRES, MYSQL] {
        let Some(bank) = Bank::new(other, "32").await else { return };
        join_all((0..100).map(|number| bank.commits(bank.transfer(&format!("t{number}"), 1))))
            .await;
        assert_eq!(bank.metric("transactions_run_again_total").await, 0);
        bank.assert_moved(100).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_in_doubt_blocks_only_its_own_transactions() {
    let Some(bank) = Bank::new(MYSQL, "4").await else { return };
    bank.hold().await;
    let crowd =
        join_all((0..40).map(|number| bank.commits(bank.transfer(&format!("t{number}"), 1))));
    let meanwhile = async {
        // One of them waits in the databases.
        bank.until_queued(39).await;
        bank.commits(bank.transfer("beside", 2)).await;

        let refused = bank.run(with(bank.transfer("hurried", 1), "timeout_ms", 50)).await;
        assert_eq!((refused.status, refused.code()), (StatusCode::SERVICE_UNAVAILABLE, "busy"));
        assert!(refused.headers.contains_key("retry-after"));
        let detail = refused.body["detail"].as_str().unwrap();
        assert!(detail.contains("39 queued transactions that use the same row"), "{detail}");
        assert_eq!(bank.world.get("/v1/transactions/hurried").await.code(), "no_such_transaction");
        assert_eq!(bank.metric("queue_refusals_total{waits_for=\"row\"}").await, 1);

        // A transaction that has its answer gets it, however long the queue is.
        let again = bank.run(with(with(bank.transfer("held", 1), "hold", true), "timeout_ms", 50));
        assert_eq!(again.await.body["state"], "held");
        bank.release().await;
    };
    join(crowd, meanwhile).await;
    bank.commits(bank.transfer("hurried", 1)).await;
    bank.assert_moved(42).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queued_transaction_is_shown_and_runs_once() {
    let Some(bank) = Bank::new(POSTGRES, "32").await else { return };
    bank.hold().await;
    let first = bank.run(with(bank.transfer("first", 1), "wait", "none")).await;
    assert_eq!(first.status, StatusCode::ACCEPTED);
    until(async || bank.waits_for("first").await.contains("`held`, whose lock")).await;

    // The repeated request has little time, but shares the turn of the other one.
    let repeated = async {
        bank.until_queued(1).await;
        let repeated = bank.run(with(bank.transfer("second", 1), "timeout_ms", 1));
        let meanwhile = async {
            let waits_for = bank.waits_for("second").await;
            assert_eq!(waits_for, "`first` and 0 queued transactions that use the same row");
            let abort = bank.world.post("/v1/transactions/second:abort", "{}").await;
            assert_eq!(abort.code(), "busy", "it may still commit");
            // These two have begun, and wait before their prepares.
            let third = bank.run(with(bank.transfer("third", 1), "wait", "none")).await;
            assert_eq!(third.status, StatusCode::ACCEPTED);
            bank.run(with(bank.transfer("open", 1), "open", true)).await;
            let commit = bank.world.post("/v1/transactions/open:commit", "{}");
            let release = async {
                bank.until_queued(3).await;
                assert!(bank.waits_for("third").await.contains("and 1 queued"));
                assert!(bank.waits_for("open").await.contains("and 2 queued"));
                bank.release().await;
            };
            assert_eq!(join(commit, release).await.0.status, StatusCode::OK);
        };
        join(repeated, meanwhile).await.0
    };
    let ((), repeated) = join(bank.commits(bank.transfer("second", 1)), repeated).await;
    assert!(repeated.status.is_success(), "{}", repeated.body);
    bank.assert_moved(5).await;
}

/// Such rollbacks would take the connections from commits just when the node is overloaded.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_times_out_in_the_queue_calls_no_database() {
    let Some(bank) = Bank::new(POSTGRES, "32").await else { return };
    bank.hold().await;
    bank.run(with(bank.transfer("first", 1), "wait", "none")).await;
    bank.run(with(with(bank.transfer("late", 1), "open", true), "timeout_ms", 50)).await;
    let late = bank.world.post("/v1/transactions/late:commit", "{}").await;
    assert_eq!(late.status, StatusCode::CONFLICT, "{}", late.body);
    bank.release().await;
    bank.assert_moved(2).await;
    for resource in ["one", "other"] {
        let aborts = format!("call_seconds_count{{resource=\"{resource}\",call=\"abort\"}}");
        assert_eq!(bank.metric(&aborts).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_saga_waits_for_a_hot_row_before_its_first_step() {
    let Some(bank) = Bank::new(POSTGRES, "32").await else { return };
    let saga = |gid: &str, row| {
        let mut saga = bank.transfer(gid, row);
        saga["branches"].as_array_mut().unwrap().insert(0, step(gid));
        saga
    };
    bank.hold().await;
    for gid in ["first", "second"] {
        bank.run(with(bank.transfer(gid, 1), "wait", "none")).await;
    }
    bank.until_queued(1).await;
    let late = bank.run(with(saga("late", 1), "timeout_ms", 50)).await;
    assert_eq!(late.status, StatusCode::SERVICE_UNAVAILABLE, "{}", late.body);
    let crowd = join_all((0..20).map(|number| bank.commits(saga(&format!("s{number}"), 1))));
    let meanwhile = async {
        bank.until_queued(21).await;
        bank.commits(saga("elsewhere", 2)).await;
        assert_eq!(bank.service.calls(), ["do POST /elsewhere"]);
        bank.release().await;
    };
    join(crowd, meanwhile).await;
    bank.assert_moved(23).await;
    assert_eq!(bank.service.calls().len(), 21);
    assert_eq!(bank.metric("transactions_run_again_total").await, 0);
}

/// The rows of these statements are not predicted. With one connection for work, a transaction that
/// waits for a connection can close a cycle that no database sees.
#[tokio::test(flavor = "multi_thread")]
async fn no_deadlock_runs_through_a_pool() {
    for (other, connections_max) in [(POSTGRES, "1"), (POSTGRES, "2"), (MYSQL, "2"), (MYSQL, "8")] {
        let Some(bank) = Bank::new(other, connections_max).await else { return };
        let hidden = |number: i32| bank.hidden_transfer(&format!("t{number}"), 1);
        join_all((0..30).map(|number| bank.commits(hidden(number)))).await;
        bank.assert_moved(30).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hot_row_that_no_statement_names_is_learnt() {
    let Some(bank) = Bank::new(POSTGRES, "8").await else { return };
    bank.hold().await;
    let hot = |number: i32| bank.commits(bank.hidden_transfer(&format!("t{number}"), 1));
    let meanwhile = async {
        // Up to six got a connection before the row was known. At most four more may ask for one;
        // how many do depends on how many had arrived by then.
        until(async || bank.metric("queue_length{waits_for=\"row\"}").await >= 20).await;
        assert!(bank.metric("queue_length{waits_for=\"connection\"}").await <= 4);
        bank.release().await;
    };
    join(join_all((0..30).map(hot)), meanwhile).await;
    bank.assert_moved(31).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn repeatable_reads_of_a_hot_row_do_not_fail_each_other() {
    let Some(bank) = Bank::new(POSTGRES, "32").await else { return };
    let strict = |number: i32| {
        let mut transfer = bank.transfer(&format!("t{number}"), 1);
        transfer["branches"][0]["isolation"] = "repeatable_read".into();
        transfer
    };
    join_all((0..30).map(|number| bank.commits(strict(number)))).await;
    assert_eq!(bank.metric("transactions_run_again_total").await, 0);
    bank.assert_moved(30).await;
}

/// At MariaDB a prepared branch keeps its connection, so these would wait for each other.
#[tokio::test(flavor = "multi_thread")]
async fn more_branches_than_connections_are_refused_at_once() {
    for (connections_max, most) in [("32", 28), ("4", 3)] {
        let Some(bank) = Bank::new(MYSQL, connections_max).await else { return };
        let inserts = |resource: &str, database: &Database, count: usize| {
            let branch = |at: usize| {
                let text = format!("INSERT INTO {} VALUES ({}, 0)", database.table, at + 10);
                json!({ "name": format!("b{at}"), "resource": resource, "sql": [[text]] })
            };
            json!({ "timeout_ms": AMPLE_MS, "branches": Vec::from_iter((0..count).map(branch)) })
        };
        let refused = bank.run(inserts("other", &bank.other, most + 1)).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (422, "too_many_branches"));
        let detail = refused.body["detail"].as_str().unwrap();
        assert!(detail.contains("resources.other.connections_max"), "{detail}");
        bank.commits(inserts("other", &bank.other, most)).await;
        bank.commits(inserts("one", &bank.one, most + 1)).await;
    }
}
