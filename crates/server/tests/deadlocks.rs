//! Transactions that want the same rows of several databases, on real servers.
//! `HANDFAST_TEST_POSTGRES` and `HANDFAST_TEST_MYSQL` say where they are.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use axum::http::StatusCode;
use futures_util::future::join_all;
use mysql_async::prelude::Queryable;
use serde_json::{Value as Json, json};

use crate::requests::World;

/// Callers at once, and what each sends, one after the other.
const CALLERS: usize = 8;
const TRANSFERS: usize = 10;

/// A server, with a table of this test's own.
pub struct Database {
    pub url: String,
    pub table: String,
}

impl Database {
    fn is_postgres(&self) -> bool {
        self.url.starts_with("postgres")
    }

    /// None if there is no such server.
    pub async fn new(variable: &str, number: usize) -> Option<Self> {
        static TABLES: AtomicU64 = AtomicU64::new(0);
        let url =
            handfast_testkit::server_urls(variable)?[number].replacen("mariadb://", "mysql://", 1);
        let table = format!("hot_{}_{}", std::process::id(), TABLES.fetch_add(1, Relaxed));
        let database = Self { url, table };
        let Self { table, .. } = &database;
        database.run(&format!("CREATE TABLE {table} (id INT PRIMARY KEY, n INT NOT NULL)")).await;
        database.run(&format!("INSERT INTO {table} VALUES (1, 0), (2, 0)")).await;
        Some(database)
    }

    /// Runs a statement past the node; the first value of its last row, if it returns any.
    pub async fn run(&self, text: &str) -> Option<i32> {
        if self.is_postgres() {
            let connected = tokio_postgres::connect(&self.url, tokio_postgres::NoTls).await;
            let (client, driver) = connected.unwrap();
            tokio::spawn(driver);
            let rows = client.query(text, &[]).await.unwrap();
            return rows.last().map(|row| row.get(0));
        }
        let mut conn = mysql_async::Conn::from_url(&self.url).await.unwrap();
        let rows: Vec<i32> = conn.query(text).await.unwrap();
        rows.last().copied()
    }

    /// Adds to one row.
    pub fn add(&self, name: &str, resource: &str, id: i32, by: i32) -> Json {
        let places = if self.is_postgres() { ("$1", "$2") } else { ("?", "?") };
        let text =
            format!("UPDATE {} SET n = n + {} WHERE id = {}", self.table, places.0, places.1);
        json!({ "name": name, "resource": resource, "sql": [[text, [by, id]]] })
    }

    pub async fn holds(&self) -> i32 {
        let sum = self.run(&format!("SELECT n FROM {} WHERE id = 1", self.table)).await;
        sum.unwrap()
    }
}

/// One database, two branches of one transaction, one row.
async fn own_branches(variable: &str) {
    let Some(database) = Database::new(variable, 0).await else { return };
    let world = World::new(&[("resources.one.url", &*database.url)]);
    let branches = |ids: [i32; 2]| {
        let [a, b] = ids;
        json!([database.add("out", "one", a, -1), database.add("back", "one", b, 1)])
    };
    let same = json!({ "gid": "same", "timeout_ms": 60_000, "branches": branches([1, 1]) });
    let answer = world.post("/v1/transactions", same).await;
    assert_eq!((answer.status, answer.code()), (StatusCode::UNPROCESSABLE_ENTITY, "own_deadlock"));
    let detail = answer.body["detail"].as_str().unwrap();
    assert!(detail.contains("`out`") && detail.contains("`back`"), "{detail}");
    let apart = json!({ "gid": "apart", "branches": branches([1, 2]) });
    assert_eq!(world.post("/v1/transactions", apart).await.status, StatusCode::OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn branches_that_want_one_row_of_postgres_are_named() {
    own_branches("HANDFAST_TEST_POSTGRES").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn branches_that_want_one_row_of_mariadb_are_named() {
    own_branches("HANDFAST_TEST_MYSQL").await;
}

/// Two databases with one hot row in each, and a node over them.
async fn world(variables: [(&str, usize); 2]) -> Option<(World, [Database; 2])> {
    let one = Database::new(variables[0].0, variables[0].1).await?;
    let other = Database::new(variables[1].0, variables[1].1).await?;
    let flags = [("resources.one.url", &*one.url), ("resources.other.url", &*other.url)];
    Some((World::new(&flags), [one, other]))
}

async fn all_commit(variables: [(&str, usize); 2]) {
    let Some((world, [one, other])) = world(variables).await else { return };
    let (world, transfer) = (&world, |gid: String| {
        let mut debit = one.add("debit", "one", 1, -1);
        let statement = debit["sql"][0].as_array_mut().unwrap();
        statement[0] = format!("{} RETURNING n", statement[0].as_str().unwrap()).into();
        statement.push(json!({ "returns": true }));
        let branches = [debit, other.add("credit", "other", 1, 1)];
        json!({ "gid": gid, "timeout_ms": 60_000, "branches": branches }).to_string()
    });
    let transfer = &transfer;
    let callers = (0..CALLERS).map(|caller| async move {
        for number in 0..TRANSFERS {
            let answer =
                world.post("/v1/transactions", transfer(format!("t{caller}-{number}"))).await;
            assert_eq!(answer.status, StatusCode::OK, "{}", answer.body);
            // What the run that committed has returned.
            let rows = answer.body["results"]["debit"][0]["rows"].as_array().unwrap().len();
            assert_eq!(rows, 1, "{}", answer.body);
        }
    });
    join_all(callers).await;
    let all = i32::try_from(CALLERS * TRANSFERS).unwrap();
    assert_eq!((one.holds().await, other.holds().await), (-all, all));
}

#[tokio::test(flavor = "multi_thread")]
async fn hot_rows_in_two_postgres() {
    all_commit([("HANDFAST_TEST_POSTGRES", 0), ("HANDFAST_TEST_POSTGRES", 1)]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hot_rows_in_postgres_and_mariadb() {
    all_commit([("HANDFAST_TEST_POSTGRES", 0), ("HANDFAST_TEST_MYSQL", 0)]).await;
}
