//! A node with two databases of its own, each with one account of 100.

use std::time::Duration;

use handfast_client::{Handfast, Transaction, wire::AckWhen};
use handfast_embedded::{Node, Settings};
use sqlx::{AssertSqlSafe, MySqlPool, PgPool, pool::PoolOptions, query_scalar, raw_sql};

const ACCOUNT: &str = "CREATE TABLE account (id int PRIMARY KEY, v bigint NOT NULL); \
    INSERT INTO account VALUES (7, 100)";
/// It waits for a branch that still has the row.
const BALANCE: &str = "SELECT v FROM account WHERE id = 7 FOR UPDATE";

pub struct Bank {
    node: Node,
    pub hf: Handfast,
    /// The pools have one connection, so each test sees what it has left there.
    pub ledger: PgPool,
    pub shop: MySqlPool,
    pub ledger_url: String,
    servers: (PgPool, MySqlPool),
    name: String,
}

impl Bank {
    pub async fn open(case: &str) -> Option<Self> {
        let (postgres, mysql) = (server("HANDFAST_TEST_POSTGRES")?, server("HANDFAST_TEST_MYSQL")?);
        let name = format!("hf_join_{}_{case}", std::process::id());
        let servers = (one(&postgres), one(&mysql));
        let create = || raw_sql(AssertSqlSafe(format!("CREATE DATABASE {name}")));
        create().execute(&servers.0).await.unwrap();
        create().execute(&servers.1).await.unwrap();
        let own = |url: &str| format!("{}/{name}", url.rsplit_once('/').unwrap().0);
        let (ledger_url, shop_url) = (own(&postgres), own(&mysql));
        let (ledger, shop): (PgPool, MySqlPool) = (one(&ledger_url), one(&shop_url));
        raw_sql(ACCOUNT).execute(&ledger).await.unwrap();
        raw_sql(ACCOUNT).execute(&shop).await.unwrap();
        let settings = Settings::in_memory().resource("ledger", &ledger_url);
        let settings = settings.set("resources.ledger.may_decide", true);
        let node = Node::open(settings.resource("shop", shop_url)).await.unwrap();
        Some(Self { hf: node.client(), node, ledger, shop, ledger_url, servers, name })
    }

    /// A transaction whose deadline frees nothing while a test runs.
    pub fn transaction(&self, gid: &str) -> Transaction {
        let transaction = self.hf.transaction(gid).ack(AckWhen::Applied);
        transaction.deadline(Duration::from_secs(600)).timeout(Duration::from_secs(30))
    }

    /// Checks the balances, once every branch has ended.
    pub async fn close_with(self, balances: (i64, i64)) {
        let ledger = query_scalar(BALANCE).fetch_one(&self.ledger).await.unwrap();
        let shop = query_scalar(BALANCE).fetch_one(&self.shop).await.unwrap();
        assert_eq!((ledger, shop), balances);
        // Only the first statement of a transaction has the transaction's time.
        let is_first = raw_sql("SELECT 1 WHERE now() = statement_timestamp()");
        assert_eq!(is_first.fetch_all(&self.ledger).await.unwrap().len(), 1, "in a transaction");
        self.node.close().await;
        self.ledger.close().await;
        self.shop.close().await;
        let drop = |how| raw_sql(AssertSqlSafe(format!("DROP DATABASE {} {how}", self.name)));
        drop("WITH (FORCE)").execute(&self.servers.0).await.unwrap();
        drop("").execute(&self.servers.1).await.unwrap();
    }
}

fn one<D: sqlx::Database>(url: &str) -> sqlx::Pool<D> {
    PoolOptions::new().max_connections(1).connect_lazy(url).unwrap()
}

fn server(variable: &str) -> Option<String> {
    Some(handfast_testkit::server_url(variable)?.replacen("mariadb://", "mysql://", 1))
}
