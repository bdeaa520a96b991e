//! Transactions that were unfinished at the backup, and committed in part before the node died.

use serde_json::{Value as Json, json};
use tokio::runtime::Runtime;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::site::{Site, until};

/// A site whose `bank` is a PostgreSQL, with a table of its own.
struct Bank {
    site: Site,
    url: String,
    table: String,
    runtime: Runtime,
}

impl Bank {
    fn new() -> Option<Self> {
        let url = handfast_testkit::server_url("HANDFAST_TEST_POSTGRES")?;
        let mut site = Site::new();
        site.move_bank(&url);
        site.start("data");
        let name = site.path("").file_name().unwrap().to_str().unwrap().replace('.', "");
        let table = format!("held_{name}_{}", std::process::id());
        let bank = Self { site, url, table, runtime: Runtime::new().unwrap() };
        bank.sql(&[format!("CREATE TABLE {} (entry text PRIMARY KEY)", bank.table)]);
        Some(bank)
    }

    /// Runs statements in one connection, and returns the first value of each row.
    fn sql(&self, statements: &[String]) -> Vec<String> {
        self.runtime.block_on(async {
            let (client, connection) = tokio_postgres::connect(&self.url, NoTls).await.unwrap();
            tokio::spawn(connection);
            let mut values = Vec::new();
            for statement in statements {
                for message in client.simple_query(statement).await.unwrap() {
                    if let SimpleQueryMessage::Row(row) = message {
                        values.extend(row.try_get(0).ok().flatten().map(String::from));
                    }
                }
            }
            values
        })
    }

    fn insert(&self, gid: &str, name: &str) -> String {
        format!("INSERT INTO {} VALUES ('{gid} {name}')", self.table)
    }

    fn entries(&self, gid: &str) -> usize {
        self.sql(&[format!("SELECT entry FROM {} WHERE entry LIKE '{gid} %'", self.table)]).len()
    }

    fn is_prepared(&self, id: &str) -> bool {
        !self.sql(&[format!("SELECT gid FROM pg_prepared_xacts WHERE gid = '{id}'")]).is_empty()
    }

    fn commit_prepared(&self, id: &str) {
        self.sql(&[format!("COMMIT PREPARED '{id}'")]);
    }

    fn open(&self, gid: &str, branches: &[Json]) {
        let open =
            json!({ "gid": gid, "open": true, "deadline_ms": 600_000, "branches": branches });
        assert_eq!(self.site.api.begin(&open).0, 202);
    }

    /// Adds and prepares two sessions, and returns their ids.
    fn prepare_sessions(&self, gid: &str) -> [String; 2] {
        ["a", "b"].map(|name| {
            let branch = json!({ "name": name, "resource": "bank", "kind": "session" });
            let path = format!("/v1/transactions/{gid}/branches");
            let session = self.site.api.post(&path, &branch).unwrap().1;
            let part = |part| serde_json::from_value(session[part].clone()).unwrap();
            self.sql(&[part("begin"), vec![self.insert(gid, name)], part("prepare")].concat());
            session["id"].as_str().unwrap().into()
        })
    }

    fn command(&self, gid: &str, command: &str) -> Json {
        self.site.api.post(&format!("/v1/transactions/{gid}:{command}"), &json!({})).unwrap().1
    }

    fn until_state(&self, gid: &str, state: &str) {
        until(|| self.site.api.get(&format!("/v1/transactions/{gid}"))["state"] == state);
    }

    fn restore(&mut self) {
        self.site.restore("backup", "restored");
        self.site.start("restored");
    }

    fn remove(self) {
        self.sql(&[format!("DROP TABLE {}", self.table)]);
    }
}

fn mail() -> Json {
    json!({ "name": "mail", "resource": "shop", "kind": "deliver", "do": "POST /mail" })
}

#[test]
fn a_committed_session_commits_the_rest_of_its_transaction() {
    let Some(mut bank) = Bank::new() else { return };
    let [[half, _], [_, _], [_, none]] = ["half", "whole", "none"].map(|gid| {
        bank.open(gid, &[mail()]);
        bank.prepare_sessions(gid)
    });
    bank.site.backup("backup");
    assert_eq!(bank.command("whole", "commit")["outcome"], "committed");
    bank.until_state("whole", "committed");
    bank.site.kill();
    bank.commit_prepared(&half);
    bank.restore();

    let status = bank.site.run(&["loss", "status"]).1;
    for said in ["half  (a branch has COMMITTED", "whole  (a branch", "none\n", "tx retry half"] {
        assert!(status.contains(said), "{said}: {status}");
    }
    for gid in ["half", "whole"] {
        assert_eq!(bank.command(gid, "commit")["outcome"], "unknown");
        assert_eq!(bank.command(gid, "abort")["code"], "wrong_state");
        let dry = bank.site.run(&["tx", "retry", gid, "--dry-run"]).1;
        assert!(dry.contains("It COMMITS"), "{dry}");
        assert_eq!(bank.site.run(&["tx", "retry", gid]).0, 0);
        assert_eq!(bank.command(gid, "commit")["outcome"], "committed");
        bank.until_state(gid, "committed");
        assert_eq!(bank.entries(gid), 2);
    }
    assert_eq!(bank.site.calls()["half /mail"], 1);

    // Without evidence, only an operator can tell that it has not committed.
    assert_eq!(bank.command("none", "retry")["code"], "wrong_state");
    assert_eq!(bank.command("none", "abort")["state"], "aborting");
    assert_eq!(bank.site.run(&["tx", "retry", "none"]).0, 0);
    bank.until_state("none", "aborted");
    assert_eq!((bank.entries("none"), bank.is_prepared(&none)), (0, false));
    assert_eq!(bank.site.api.get("/v1/loss")["held"], json!([]));
    bank.remove();
}

#[test]
fn a_committed_branch_replaces_the_abort_of_the_restart_and_skips_lost_waits() {
    let Some(mut bank) = Bank::new() else { return };
    let saga = |gid: &str, first: Json| {
        let sql =
            |name| json!({ "name": name, "resource": "bank", "sql": [[bank.insert(gid, name)]] });
        json!({ "gid": gid, "hold": true, "timeout_ms": 60_000,
            "branches": [first, sql("a"), sql("b"), mail()] })
    };
    let step = json!({ "name": "book", "resource": "shop", "kind": "step",
        "do": "POST /book", "undo": "POST /unbook" });
    let wait = json!({ "name": "review", "kind": "wait", "signal": "approved" });
    assert_eq!(bank.site.api.begin(&saga("prepared", step)).1["state"], "held");
    assert_eq!(bank.site.api.begin(&saga("waiting", wait)).0, 202);
    bank.site.backup("backup");
    let signal =
        bank.site.api.post("/v1/transactions/waiting:signal", &json!({ "name": "approved" }));
    assert_eq!(signal.unwrap().0 / 100, 2);
    let ids = ["prepared", "waiting"].map(|gid| {
        bank.until_state(gid, "held");
        bank.site.api.get(&format!("/v1/transactions/{gid}"))["branches"][1]["id"].take()
    });
    bank.site.kill();
    ids.iter().for_each(|id| bank.commit_prepared(id.as_str().unwrap()));
    bank.restore();

    bank.until_state("prepared", "aborting");
    for gid in ["prepared", "waiting"] {
        assert_eq!(bank.command(gid, "retry")["outcome"], "committed");
        bank.until_state(gid, "committed");
        assert_eq!((bank.entries(gid), bank.site.calls()[&format!("{gid} /mail")]), (2, 1));
    }
    bank.site.start("restored");
    assert_eq!(bank.site.api.get("/v1/transactions/prepared")["outcome"], "committed");
    assert!(!bank.site.calls().contains_key("prepared /unbook"));
    bank.remove();
}

#[test]
fn branches_that_were_added_after_the_backup_end_with_their_transaction() {
    let Some(mut bank) = Bank::new() else { return };
    let gids = ["half", "none"];
    gids.iter().for_each(|gid| bank.open(gid, &[]));
    bank.site.backup("backup");
    let [[half, _], none] = gids.map(|gid| bank.prepare_sessions(gid));
    bank.site.kill();
    bank.commit_prepared(&half);
    bank.restore();

    let status = bank.site.run(&["loss", "status"]).1;
    assert!(status.contains("half  (a branch has COMMITTED"), "{status}");
    for gid in gids {
        assert_eq!(bank.command(gid, "commit")["outcome"], "unknown");
    }
    assert_eq!(bank.command("half", "retry")["outcome"], "committed");
    assert_eq!(bank.entries("half"), 2);
    assert_eq!(bank.command("none", "retry")["code"], "wrong_state");
    bank.command("none", "abort");
    until(|| none.iter().all(|id| !bank.is_prepared(id)));
    assert_eq!(bank.entries("none"), 0);
    bank.remove();
}

#[test]
fn a_transaction_that_opens_with_sessions_is_not_taken_for_all_sql() {
    let Some(mut bank) = Bank::new() else { return };
    bank.site.backup("backup");
    bank.site.kill();
    bank.restore();
    let sql = json!([{ "name": "a", "resource": "bank", "sql": [[bank.insert("g", "a")]] }]);
    for (field, value) in [("sessions", json!({ "a": "bank" })), ("branches", sql.clone())] {
        let open = json!({ "gid": "g", "open": true, field: value });
        assert_eq!(bank.site.api.begin(&open).1["code"], "on_hold", "{field}");
    }
    let closed = json!({ "gid": "g", "ack": "applied", "branches": sql });
    assert_eq!(bank.site.api.begin(&closed).1["outcome"], "committed");
    bank.remove();
}
