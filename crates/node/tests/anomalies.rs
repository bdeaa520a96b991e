//! The sagas of the manual's page on anomalies, on PostgreSQL.
#![allow(clippy::unwrap_used)]

use std::{sync::Arc, time::Duration};

use handfast_node::sagas::Start;
use handfast_node::{Config, Node, context::Unlimited, coordinator::OperatorCommand};
use handfast_storage::Memory;
use handfast_wire::{SagaDefinition, State, Transaction};
use serde_json::json;

use crate::from;

const PAGE: &str = include_str!("../../../docs/concepts/saga-anomalies.md");
const COMMITTED: &str = "committed";

fn blocks(language: &str) -> impl Iterator<Item = &'static str> {
    let blocks = PAGE.split("```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    blocks.filter(move |block| block.0 == language).map(|block| block.1)
}

fn sagas() -> impl Iterator<Item = SagaDefinition> {
    blocks("yaml").map(|text| handfast_saga::parse(text).unwrap())
}

/// A node with all sagas, and a schema of its own with the page's tables.
struct Shop {
    node: Node,
    db: tokio_postgres::Client,
    name: String,
}

impl Shop {
    /// `None` without a server for tests.
    async fn open() -> Option<Self> {
        let url = crate::cluster::databases::address("HANDFAST_TEST_POSTGRES")?;
        let (db, driver) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
        tokio::spawn(driver);
        let name = format!("shop_{}", uuid::Uuid::now_v7().simple());
        let tables = blocks("sql").next().unwrap();
        // Other tests leave Handfast's tables in `public`, where this user has no rights.
        let make = format!(
            "CREATE USER {name}; ALTER USER {name} SET search_path = {name};
             CREATE SCHEMA AUTHORIZATION {name}; SET ROLE {name}; {tables}"
        );
        db.batch_execute(&make).await.unwrap();
        let url = format!("postgres://{name}@{}", url.split_once('@').unwrap().1);
        let config = Config::load(None, std::iter::empty(), &[("resources.shop.url".into(), url)]);
        let node = Node::open(&config.unwrap(), Arc::new(Memory::new().open())).await.unwrap();
        node.why_inactive().await;
        for saga in sagas() {
            node.sagas().apply(&saga.name.clone(), saga).await.unwrap();
        }
        Some(Self { node, db, name })
    }

    async fn close(self) {
        self.node.close(Duration::ZERO).await;
        let remove = format!("RESET ROLE; DROP SCHEMA {0} CASCADE; DROP USER {0}", self.name);
        self.db.batch_execute(&remove).await.unwrap();
    }

    /// Runs a saga up to its wait, or to its end.
    async fn start(&self, saga: &str, id: u8) -> Transaction {
        let run = from(json!({"gid": id.to_string(), "input": {"id": id}, "wait": "none"}));
        if let Err(problem) = self.node.sagas().start(Start::new(saga, run), &Unlimited).await {
            assert!(problem.wire().transaction.is_some(), "{}", problem.line());
        }
        self.until(id, |run| !run.waiting.is_empty() || has_ended(run)).await
    }

    async fn go(&self, id: u8) -> Transaction {
        let signal = from(json!({"name": "go"}));
        self.node.transactions().signal(&id.to_string(), signal, "test").await.unwrap();
        self.until(id, has_ended).await
    }

    async fn fail(&self, id: u8) {
        let abort = OperatorCommand::Abort(from(json!({"reason": "the payment has failed"})));
        self.node.transactions().command(&id.to_string(), abort, "test").await.unwrap();
        self.until(id, |run| run.state == State::Aborted).await;
    }

    async fn until(&self, id: u8, is_so: impl Fn(&Transaction) -> bool) -> Transaction {
        let show = async || self.node.transactions().show(&id.to_string()).await.ok();
        crate::cluster::until(async || show().await.is_some_and(|run| is_so(&run))).await;
        show().await.unwrap()
    }

    async fn number(&self, query: &str) -> i64 {
        let query = format!("SELECT coalesce(({query}), 0)::int8");
        self.db.query_one(&query, &[]).await.unwrap().get(0)
    }

    async fn free(&self) -> i64 {
        self.number("SELECT free FROM item").await
    }

    async fn sum(&self, table: &str) -> i64 {
        self.number(&format!("SELECT sum(amount) FROM {table}")).await
    }

    /// Two runs do their first steps before either goes on.
    async fn race(&self, saga: &str, ids: [u8; 2]) -> ([String; 2], i64) {
        self.db.batch_execute("UPDATE item SET free = 5").await.unwrap();
        self.start(saga, ids[0]).await;
        let second = self.start(saga, ids[1]).await;
        let first = self.go(ids[0]).await;
        let second = if has_ended(&second) { second } else { self.go(ids[1]).await };
        let end = |run: Transaction| run.reason.map_or(COMMITTED.into(), |reason| reason.code);
        ([first, second].map(end), self.free().await)
    }
}

fn has_ended(run: &Transaction) -> bool {
    matches!(run.state, State::Committed | State::Aborted)
}

/// What a step of the report has read.
fn total(report: &Transaction, step: usize) -> Option<i64> {
    report.branches[step].output.as_ref()?["total"].as_i64()
}

#[test]
fn lint_warns_of_the_lost_update_and_of_nothing_else() {
    let mut found = Vec::new();
    for saga in sagas() {
        found.extend(handfast_saga::lint(&saga).into_iter().map(|it| (saga.name.clone(), it.code)));
    }
    assert_eq!((sagas().count(), found), (9, vec![("lost-update".into(), "lost_update".into())]));
}

#[tokio::test]
async fn an_update_is_lost_without_one_of_four_countermeasures() {
    let Some(shop) = Shop::open().await else { return };
    assert_eq!(shop.race("lost-update", [1, 2]).await, ([COMMITTED; 2].map(Into::into), 2));
    let sagas = ["semantic-lock", "commutative-update", "re-reading", "version-check"];
    for (at, saga) in (10..).zip(sagas) {
        let ends = [COMMITTED, "rows_mismatch"].map(Into::into);
        assert_eq!(shop.race(saga, [at, at + 10]).await, (ends, 2), "{saga}");
    }
    // An undo keeps what others have done meanwhile, and a hold is no change of the stock.
    shop.db.batch_execute("UPDATE item SET free = 10").await.unwrap();
    shop.start("commutative-update", 30).await;
    shop.start("commutative-update", 31).await;
    shop.fail(30).await;
    shop.go(31).await;
    shop.start("semantic-lock", 32).await;
    assert_eq!((shop.free().await, shop.number("SELECT held FROM item").await), (7, 3));
    shop.fail(32).await;
    assert_eq!((shop.free().await, shop.number("SELECT held FROM item").await), (7, 0));
    shop.close().await;
}

#[tokio::test]
async fn a_report_reads_what_is_undone_unless_the_order_or_a_view_hides_it() {
    let Some(shop) = Shop::open().await else { return };
    shop.start("dirty-read", 1).await;
    assert_eq!(total(&shop.start("non-repeatable-read", 2).await, 0), Some(100));
    shop.fail(1).await;
    assert_eq!(total(&shop.go(2).await, 2), Some(0));

    for (id, saga, table) in [(10, "order-of-steps", "sale"), (20, "stable-view", "settled")] {
        shop.start(saga, id).await;
        shop.start(saga, id + 1).await;
        assert_eq!(shop.sum(table).await, 0, "{saga}");
        shop.fail(id).await;
        assert_eq!(shop.sum(table).await, 0, "{saga}");
        shop.go(id + 1).await;
        assert_eq!(shop.sum(table).await, 100, "{saga}");
    }
    shop.close().await;
}
