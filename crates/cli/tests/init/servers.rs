//! What `init` writes, on real servers: an administrator runs the SQL, and a node uses the result.
//!
//! PostgreSQL's administrator is no superuser, as on a managed database.

use std::{
    fs::{self, File},
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use handfast_testkit::http;
use mysql_async::{Conn, prelude::Queryable as _};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio_postgres::{Client, Config, NoTls};
use xtask::{
    process::Interrupt,
    servers::{MARIADB, Options, POSTGRES, Server, Servers},
};

use super::run_in;
use crate::handfast;

/// For users, databases and tables. It would end every kind of quote and comment.
const ODD: &str = "ü'\"`$$; */ --x";

fn port(server: &Server) -> &str {
    server.url.rsplit(['/', ':']).nth(1).unwrap()
}

async fn connect(server: &Server, user: &str, database: &str) -> Option<Client> {
    let (mut config, port) = (Config::new(), port(server).parse().unwrap());
    config.host("127.0.0.1").port(port).user(user).dbname(database);
    let (client, driver) = config.connect(NoTls).await.ok()?;
    tokio::spawn(driver);
    Some(client)
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !holds().await {
        assert!(Instant::now() < deadline, "never: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Makes a bank in each server, and returns a superuser's connections to them.
async fn banks(first: &Server, second: &Server) -> (Client, Conn) {
    let table = "(id int PRIMARY KEY, balance int)";
    let odd = format!("\"{}\"", ODD.replace('"', "\"\""));
    let admin = connect(first, "postgres", "postgres").await.unwrap();
    admin.batch_execute("CREATE USER administrator CREATEDB CREATEROLE").await.unwrap();
    admin.batch_execute(&format!("CREATE DATABASE {odd} OWNER administrator")).await.unwrap();
    admin.batch_execute("CREATE ROLE stranger LOGIN").await.unwrap();
    let rules = "host all postgres,administrator 127.0.0.1/32 trust\n\
                 host all all 127.0.0.1/32 scram-sha-256\n";
    fs::write(first.directory().join("data/pg_hba.conf"), rules).unwrap();
    admin.batch_execute("SELECT pg_reload_conf()").await.unwrap();
    until("passwords count", async || connect(first, "stranger", "postgres").await.is_none()).await;
    let tables = |odd| {
        format!(
            "CREATE TABLE account {table}; CREATE TABLE {odd} {table}; \
             CREATE TABLE other {table}; INSERT INTO account VALUES (1, 100)"
        )
    };
    let checking = connect(first, "postgres", ODD).await.unwrap();
    checking.batch_execute("SET ROLE administrator").await.unwrap();
    checking.batch_execute(&tables(odd)).await.unwrap();
    checking.batch_execute("ALTER TABLE account ADD number serial").await.unwrap();
    let defaults = "ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO stranger, PUBLIC; RESET ROLE";
    checking.batch_execute(defaults).await.unwrap();
    let mut savings = Conn::from_url(format!("{}?prefer_socket=false", second.url)).await.unwrap();
    let odd = format!("`{}`", ODD.replace('`', "``"));
    savings.query_drop(format!("CREATE DATABASE {odd}; USE {odd}")).await.unwrap();
    savings.query_drop(tables(odd)).await.unwrap();
    (checking, savings)
}

/// Whether the database's own client runs the file without an error.
fn runs(server: &Server, database: &str, file: &Path) -> Result<(), String> {
    let is_postgres = server.url.starts_with("postgres");
    let mut client = Command::new(if is_postgres { "psql" } else { "mariadb" });
    match is_postgres {
        true => client.args(["-Xq", "-vON_ERROR_STOP=1", "-Uadministrator", "-d", database, "-p"]),
        false => client.args(["--no-defaults", "-uroot", "-P"]),
    };
    client.args([port(server), "-h127.0.0.1"]).stdin(File::open(file).unwrap());
    let output = client.output().unwrap();
    output.status.success().then_some(()).ok_or(String::from_utf8_lossy(&output.stderr).into())
}

/// Dropping it ends it.
struct Node {
    server: handfast_testkit::Node,
    /// The header with the operator's token.
    authorization: String,
    /// At least up to the line that says that it listens.
    log: Vec<Value>,
}

impl Node {
    fn start(directory: &Path) -> Self {
        let mut serve = handfast(&["serve", "--config=handfast.toml", "--listen=127.0.0.1:0"]);
        serve.arg("--set=store.durability=replicated_storage");
        serve.arg("--set=store.takeover_after_ms=30000");
        serve.current_dir(directory);
        let server = handfast_testkit::Node::start(serve);
        let token = fs::read_to_string(directory.join("operator.token")).unwrap();
        let log = server.log();
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let log = lines.map(|line| serde_json::from_str(line).expect(line)).collect();
        Self { server, authorization: format!("authorization: Bearer {}", token.trim()), log }
    }

    fn send(&self, request: &str, body: &str) -> String {
        http::send(&self.server.address, request, &[&self.authorization], body).unwrap().text
    }

    fn post(&self, path: &str, body: &Value) -> Value {
        let answer = self.send(&format!("POST /v1/transactions{path}"), &body.to_string());
        serde_json::from_str(&answer).unwrap()
    }

    fn has_metric(&self, line: &str) -> bool {
        self.send("GET /metrics", "").contains(&format!("\nhandfast_{line}"))
    }
}

fn init(directory: &Path, first: &Server, second: &Server) {
    let odd = utf8_percent_encode(ODD, NON_ALPHANUMERIC);
    let scheme = if second.version.contains("MariaDB") { "mariadb" } else { "mysql" };
    let mut args = vec![
        "init".into(),
        "--cluster=trial".into(),
        format!("--store=postgres://keeper@127.0.0.1:{}/{odd}2", port(first)),
        format!("--resource=checking=postgres://{odd}@127.0.0.1:{}/{odd}", port(first)),
        format!("--resource=savings={scheme}://{odd}:{odd}%5C@127.0.0.1:{}/{odd}", port(second)),
    ];
    for name in ["checking", "savings"] {
        args.extend(["account", ODD].map(|table| format!("--table={name}={table}")));
    }
    let (code, _, err) = run_in(directory, &args.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(code, 0, "{err}");
    let refused = runs(first, "postgres", &directory.join("checking.sql")).unwrap_err();
    assert!(refused.contains("this is for the database"), "{refused}");
    runs(first, "postgres", &directory.join("store.sql")).unwrap();
    for _ in 0..2 {
        runs(first, ODD, &directory.join("checking.sql")).unwrap();
        runs(second, ODD, &directory.join("savings.sql")).unwrap();
    }
    let (code, out, _) = run_in(directory, &["config", "check", "--config=handfast.toml"]);
    assert_eq!((code, out.as_str()), (0, "no errors, no warnings\n"));
}

fn add(resource: &str, table: &str, amount: i32) -> Value {
    let sql = format!("UPDATE {table} SET balance = balance + {amount} WHERE id = 1");
    json!({ "name": resource, "resource": resource, "sql": [[sql]] })
}

fn transaction(gid: &str, branches: &[Value]) -> Value {
    json!({ "gid": gid, "branches": branches, "ack": "applied", "timeout_ms": 30_000 })
}

#[tokio::test]
async fn a_cluster_works_with_the_printed_rights_and_no_others() {
    if !crate::has_databases() {
        return;
    }
    let kinds = [POSTGRES.in_this_round(), MARIADB.in_this_round()];
    let servers = Servers::start(&Options::of(kinds), &Interrupt::default()).unwrap();
    let [first, second] = &servers.0[..] else { panic!("two were started") };
    let (checking, mut savings) = banks(first, second).await;
    let directory = tempfile::tempdir().unwrap();
    init(directory.path(), first, second);
    only_default_privileges_are_revoked(directory.path(), first, &checking).await;
    let owner = Node::start(directory.path());
    until("it is ready", async || owner.has_metric("cluster_owner 1\n")).await;
    until("the store is up", async || owner.has_metric("store_up 1\n")).await;
    assert!(!owner.has_metric("store_standbys"));
    let server = format!("--server={}", owner.server.url);
    let check = ["resource", "check", "--token-file=operator.token", &server];
    let (code, out, err) = run_in(directory.path(), &check);
    assert_eq!((code, out.matches("[branch_works]").count()), (0, 2), "{out}{err}");
    assert!(!out.contains("warning"), "{out}");
    // PostgreSQL lacks the rights for sessions, which the SQL has only as comments.
    for part in ["path `leased`", "path `open`, the slowest", "remove that cause"] {
        assert_eq!(out.matches(part).count(), 1, "{part}: {out}");
    }

    let standby = Node::start(directory.path());
    let transfer = [add("checking", "account", -30), add("savings", "account", 30)];
    assert_eq!(standby.post("", &transaction("t", &transfer))["outcome"], "committed");
    let steps = transfer.clone().map(|branch| {
        let (name, sql) = (&branch["name"], json!({ "sql": branch["sql"] }));
        json!({ "name": name, "resource": name, "kind": "step", "do": sql, "undo": sql })
    });
    let answer = standby.post("", &transaction("steps", &steps));
    assert_eq!(answer["outcome"], "committed", "{answer}");
    let left: i32 = checking.query_one_scalar("SELECT balance FROM account", &[]).await.unwrap();
    let right = savings.query_first("SELECT balance FROM account").await.unwrap();
    assert_eq!((left, right), (40, Some(160)));
    let sql = [["UPDATE account SET number = DEFAULT"]];
    let numbered = [json!({ "name": "a", "resource": "checking", "sql": sql })];
    assert_eq!(owner.post("", &transaction("serial", &numbered))["outcome"], "committed");
    for name in ["checking", "savings"] {
        let answer = owner.post("", &transaction(name, &[add(name, "other", 1)]));
        assert_eq!(answer["code"], "permission", "{answer}");
    }
    a_standby_tells_of_itself(&standby, &owner);
    a_mixed_outcome_counts_until_it_is_resolved(&owner, &checking, &transfer).await;
    drop((standby, owner));
    the_administrator_creates_and_spreads_stores(directory.path(), first);
}

async fn only_default_privileges_are_revoked(directory: &Path, server: &Server, bank: &Client) {
    bank.batch_execute("GRANT INSERT ON handfast_marker TO stranger").await.unwrap();
    runs(server, ODD, &directory.join("checking.sql")).unwrap();
    let look = "SELECT string_agg(name || ' ' || privilege, ', ') \
        FROM unnest(ARRAY['handfast_marker', 'handfast_marker_steps']) AS name, \
        unnest(ARRAY['SELECT', 'INSERT', 'UPDATE', 'DELETE', 'TRUNCATE']) AS privilege \
        WHERE has_table_privilege('stranger', name, privilege)";
    let granted: String = bank.query_one_scalar(look, &[]).await.unwrap();
    assert_eq!(granted, "handfast_marker INSERT");
}

/// The nodes' role owns the database, and the tables that are spread.
fn the_administrator_creates_and_spreads_stores(directory: &Path, server: &Server) {
    let file = directory.join("schema.sql");
    for flag in ["--schema=second", "--spread"] {
        let (code, sql, err) = run_in(directory, &["store", "schema", flag]);
        assert_eq!(code, 0, "{err}");
        fs::write(&file, sql).unwrap();
        runs(server, &format!("{ODD}2"), &file).unwrap();
    }
}

fn a_standby_tells_of_itself(standby: &Node, owner: &Node) {
    let version = env!("CARGO_PKG_VERSION");
    let start = standby.log.iter().map(Value::to_string).find(|line| line.contains("starting"));
    let start = start.unwrap();
    for part in [version, "\"cluster\":\"trial\"", "postgres://127.0.0.1:"] {
        assert!(start.contains(part), "{start}");
    }
    assert!(standby.has_metric(&format!("build_info{{version=\"{version}\"")));
    standby.send("GET /v1/transactions/none", "");
    standby.send("GET /nothing", "");
    let [forwarded, own] = ["/v1/transactions/{gid}", "(none)"]
        .map(|route| format!("http_errors_total{{route=\"{route}\",status=\"404\""));
    assert!(owner.has_metric(&forwarded) && !standby.has_metric(&forwarded));
    assert!(standby.has_metric(&own) && !owner.has_metric(&own));
}

async fn a_mixed_outcome_counts_until_it_is_resolved(node: &Node, bank: &Client, work: &[Value]) {
    let mut held = transaction("held", work);
    held["hold"] = true.into();
    node.post("", &held);
    let id: String = bank.query_one_scalar("SELECT gid FROM pg_prepared_xacts", &[]).await.unwrap();
    bank.batch_execute(&format!("ROLLBACK PREPARED '{id}'")).await.unwrap();
    assert!(node.has_metric("transactions_mixed 0\n"));
    node.post("/held:commit", &json!({}));
    until("it is mixed", async || node.has_metric("transactions_mixed 1\n")).await;
    until("it is a concern", async || node.has_metric("concerns{kind=\"mixed\"")).await;
    let word = json!({ "branch": "checking", "outcome": "aborted", "reason": "seen" });
    node.post("/held:resolve", &word);
    until("it is resolved", async || node.has_metric("transactions_mixed 0\n")).await;
}
