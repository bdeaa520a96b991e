//! The first transaction of the manual, with the commands, rights and settings of its page.

use std::fs;

use mysql_async::{Conn, prelude::Queryable as _};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_postgres::{Client, NoTls};
use xtask::{
    process::Interrupt,
    servers::{MARIADB, Options, POSTGRES, Servers},
};

use crate::{handfast, run};

const PAGE: &str = include_str!("../../../docs/tutorials/first-transaction.md");
const SESSIONS_PAGE: &str = include_str!("../../../docs/guide/databases.md");

/// The code blocks of the page that are in this language.
fn blocks(language: &str) -> impl Iterator<Item = &'static str> {
    PAGE.split("```").skip(1).step_by(2).filter_map(move |block| block.strip_prefix(language))
}

async fn postgres(url: &str) -> Client {
    let (client, driver) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(driver);
    client
}

/// Runs the SQL of the page, and returns a connection of the administrator to each database.
/// PostgreSQL's administrator is no superuser, as on a managed database.
async fn prepare_databases(servers: &Servers) -> (Client, Conn) {
    let [first, second] = &servers.0[..] else { panic!("two were started") };
    let superuser = postgres(&first.url).await;
    superuser.batch_execute("CREATE USER administrator CREATEDB CREATEROLE").await.unwrap();
    let url = first.url.replace("postgres@", "administrator@");
    postgres(&url).await.batch_execute("CREATE DATABASE bank").await.unwrap();
    let checking = postgres(&format!("{}/bank", url.rsplit_once('/').unwrap().0)).await;
    let mut savings = Conn::from_url(format!("{}?prefer_socket=false", second.url)).await.unwrap();
    savings.query_drop("CREATE DATABASE bank").await.unwrap();
    for sql in blocks("sql") {
        if sql.contains("XA_RECOVER_ADMIN") && second.version.contains("MariaDB") {
            continue;
        }
        match sql.contains("'handfast'@") {
            true => savings.query_drop(sql.trim()).await.unwrap(),
            false if sql.contains("ALTER SYSTEM") => superuser.batch_execute(sql).await.unwrap(),
            false => checking.batch_execute(sql).await.unwrap(),
        }
    }
    (checking, savings)
}

/// A node with the settings of the page. Dropping it ends it.
struct Node {
    server: handfast_testkit::Node,
    _directory: TempDir,
}

impl Node {
    fn start(servers: &Servers) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mut settings = blocks("toml").find(|toml| toml.contains("savings")).unwrap().to_owned();
        for (server, usual) in servers.0.iter().zip([":5432/", ":3306/"]) {
            let port = server.url.rsplit(['/', ':']).nth(1).unwrap();
            assert!(settings.contains(usual), "{settings}");
            settings = settings.replace(usual, &format!(":{port}/"));
        }
        let files = [("checking.password", "secret"), ("savings.password", "secret")];
        for (name, content) in files.into_iter().chain([("handfast.toml", &*settings)]) {
            fs::write(directory.path().join(name), content).unwrap();
        }
        let mut serve =
            handfast(&["serve", "--config", "handfast.toml", "--listen", "127.0.0.1:0"]);
        serve.current_dir(&directory);
        Self { server: handfast_testkit::Node::start(serve), _directory: directory }
    }

    /// The exit code and the output of `handfast resource check`.
    fn check(&self) -> (i32, String) {
        let (code, out, err) = run(&["resource", "check", "--server", &self.server.url]);
        (code, out + &err)
    }

    /// Runs a transaction, and returns the answer when all is applied.
    fn post(&self, mut transaction: Value) -> Value {
        transaction["ack"] = "applied".into();
        transaction["timeout_ms"] = 30_000.into();
        self.server.send("POST /v1/transactions", &transaction.to_string()).unwrap().body
    }
}

#[tokio::test]
async fn the_transfer_commits_with_the_documented_rights() {
    if !crate::has_databases() {
        return;
    }
    let kinds = [POSTGRES.in_this_round(), MARIADB.in_this_round()];
    let servers = Servers::start(&Options::of(kinds), &Interrupt::default()).unwrap();
    let (checking, mut savings) = prepare_databases(&servers).await;
    let node = Node::start(&servers);
    let (code, out) = node.check();
    assert_eq!((code, out.matches("[branch_works]").count()), (0, 2), "{out}");
    assert!(!out.contains("warning"), "{out}");

    let curl = blocks("sh").find(|command| command.contains("\"debit\"")).unwrap();
    let body = curl.split_once("-d '").and_then(|(_, rest)| rest.split_once('\'')).unwrap().0;
    let mut transfer: Value = serde_json::from_str(body).unwrap();
    let answer = node.post(transfer.clone());
    assert_eq!(answer["outcome"], "committed", "{answer}");

    let branch = |name: &str, sql: Value| json!({ "name": name, "resource": name, "sql": [sql] });
    let add =
        |condition: &str| format!("UPDATE account SET balance = balance + 1 WHERE {condition}");
    let one = json!({ "rows": 1 });
    let lists = [
        branch("checking", json!([add("id = ANY($1) AND id <> $2::text"), [["alice"], 42], one])),
        branch("savings", json!([add("id IN (?)"), [["bob", "eve"]], one])),
    ];
    let answer = node.post(json!({ "gid": "lists", "branches": lists }));
    assert_eq!(answer["outcome"], "committed", "{answer}");

    let session_grants = SESSIONS_PAGE.split("```").find_map(|block| block.strip_prefix("sql"));
    checking.batch_execute(session_grants.unwrap()).await.unwrap();
    let terms = json!({ "resources": ["checking"], "deadline_ms": 30_000 });
    let lease = node.server.send("POST /v1/session-leases", &terms.to_string()).unwrap().body;
    assert!(lease["sessions"]["checking"].is_object(), "{lease}");

    let freeze = "ALTER DATABASE bank SET default_transaction_read_only = on";
    checking.batch_execute(freeze).await.unwrap();
    // The manual gives the node so long to notice it.
    tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    transfer["gid"] = "frozen".into();
    let answer = node.post(transfer);
    assert_eq!((&answer["code"], &answer["retryable"]), (&json!("permission"), &json!(true)));
    let (code, out) = node.check();
    assert!(code == 1 && out.contains("[read_only]"), "{out}");

    let balance = "SELECT balance FROM account WHERE id = 'alice'";
    let alice: i64 = checking.query_one_scalar(balance, &[]).await.unwrap();
    let bob: Option<i64> = savings.query_first("SELECT balance FROM bank.account").await.unwrap();
    assert_eq!((alice, bob), (901, Some(1101)));
}
