//! A database is restored from a backup, or a standby takes over, and is without the last
//! transfers: they are found, listed and run again, over real servers. And what an operator is
//! told of a database that is away, that hangs, or that cannot take part.

use std::time::{Duration, Instant};

use handfast_client::{Handfast, Outcome, params, wire};
use handfast_testkit::{Node, free_address, server_url};
use rustix::process::{Signal, kill_process};
use serde_json::Value;
use tokio_postgres::NoTls;
use xtask::{
    process::Interrupt,
    servers::{Options, POSTGRES, Server, Servers},
};

use crate::{handfast, run};

const WITHIN: Duration = Duration::from_secs(60);
const BALANCE: i64 = 1_000;

/// A node over two databases, `left` and `right`.
struct World {
    servers: Vec<Server>,
    node: Option<Node>,
    data: tempfile::TempDir,
    hf: Handfast,
    url: String,
}

impl World {
    /// None where there are no servers.
    async fn start(prepared_max: u32) -> Option<Self> {
        server_url("HANDFAST_TEST_POSTGRES")?;
        let prepared = format!("max_prepared_transactions={prepared_max}");
        let arguments = ["-c", "max_connections=50", "-c", &prepared].map(Into::into).into();
        let options = Options { arguments, ..Options::of([&POSTGRES; 2]) };
        let servers = Servers::start(&options, &Interrupt::default()).unwrap().0;
        let url = format!("http://{}", free_address());
        let hf = Handfast::builder(&url).timeout(Duration::from_secs(30)).build().unwrap();
        let mut world = Self { servers, data: tempfile::tempdir().unwrap(), node: None, hf, url };
        let tables = format!(
            "CREATE TABLE account (id int PRIMARY KEY, balance bigint NOT NULL);
             CREATE TABLE entry (gid text PRIMARY KEY);
             INSERT INTO account VALUES (1, {BALANCE})"
        );
        for server in &world.servers {
            sql(server, &tables).await;
        }
        world.start_node().await;
        Some(world)
    }

    async fn start_node(&mut self) {
        let listen = self.url.strip_prefix("http://").unwrap().to_owned();
        let data = self.data.path().join("data").to_str().unwrap().to_owned();
        let resource = |name: &str, server: &Server| format!("{name}={}", server.url);
        let (left, right) =
            (resource("left", &self.servers[0]), resource("right", &self.servers[1]));
        let args = ["serve", "--data-dir", &data, "--listen", &listen, "--resource", &left];
        let args = [&args[..], &["--resource", &right, "--set", "recovery_interval_ms=300"]];
        self.node.insert(Node::new(handfast(&args.concat()), &listen)).launch(&[]).unwrap();
        until("the node is ready", async || self.hf.ready().await.is_ok()).await;
    }

    async fn transfer(&self, numbers: std::ops::Range<i32>) {
        for number in numbers {
            let gid = format!("t-{number}");
            let add = "UPDATE account SET balance = balance + $1 WHERE id = 1";
            let note = "INSERT INTO entry (gid) VALUES ($1)";
            let mut transfer = self.hf.transaction(&gid).ack(wire::AckWhen::Applied);
            for (branch, at, by) in [("debit", "left", -1), ("credit", "right", 1)] {
                transfer = transfer.sql(branch, at, add, params![by]).expect_rows(1);
                transfer = transfer.sql(branch, at, note, params![&*gid]).expect_rows(1);
            }
            let outcome = transfer.run().await.unwrap();
            assert!(matches!(outcome, Outcome::Committed(_)), "{outcome:?}");
        }
    }

    /// All have voted yes, and it waits for a word.
    async fn hold(&self, gid: &str) {
        let note = "INSERT INTO entry (gid) VALUES ($1)";
        let held = self.hf.transaction(gid).hold();
        let held = held.sql("debit", "left", note, params![gid]);
        let outcome = held.sql("credit", "right", note, params![gid]).run().await.unwrap();
        assert!(matches!(&outcome, Outcome::Unknown(held) if held.is_held()), "{outcome:?}");
    }

    async fn books(&self) -> [(i64, i64); 2] {
        let mut books = [(0, 0); 2];
        for (server, book) in self.servers.iter().zip(&mut books) {
            let (client, connection) = tokio_postgres::connect(&server.url, NoTls).await.unwrap();
            let connection = tokio::spawn(connection);
            let ask = "SELECT balance, (SELECT count(*) FROM entry) FROM account";
            let row = client.query_one(ask, &[]).await.unwrap();
            *book = (row.get(0), row.get(1));
            connection.abort();
        }
        books
    }

    async fn mixed(&self) -> Vec<String> {
        let filter = wire::ListFilter { state: Some("mixed".into()), ..Default::default() };
        let filter = wire::ListFilter { limit: Some(500), ..filter };
        let page = self.hf.list(&filter).await.unwrap();
        let mut gids: Vec<_> = page.transactions.into_iter().map(|line| line.gid).collect();
        gids.sort_unstable();
        gids
    }

    /// The second database, as the node sees it.
    async fn right(&self) -> wire::Resource {
        let mut all = self.hf.resources().await.unwrap().into_iter();
        all.find(|one| one.name == "right").unwrap()
    }

    /// The command, at this node.
    fn says(&self, args: &[&str]) -> (i32, Value) {
        let (code, out, err) = run(&[args, &["--json", "--server", &self.url]].concat());
        (code, serde_json::from_str(&out).unwrap_or_else(|e| panic!("{e}: {out}{err}")))
    }
}

async fn sql(server: &Server, text: &str) {
    let (client, connection) = tokio_postgres::connect(&server.url, NoTls).await.unwrap();
    let connection = tokio::spawn(connection);
    client.batch_execute(text).await.unwrap();
    connection.abort();
}

async fn until(what: &str, mut is: impl AsyncFnMut() -> bool) {
    let over = Instant::now() + WITHIN;
    while !is().await {
        assert!(Instant::now() < over, "not within {WITHIN:?}: {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn names(numbers: std::ops::Range<i32>) -> Vec<String> {
    let mut names: Vec<_> = numbers.map(|number| format!("t-{number}")).collect();
    names.sort_unstable();
    names
}

#[tokio::test]
async fn what_a_restored_database_has_lost_is_listed_and_run_again_once() {
    let Some(mut world) = World::start(100).await else { return };
    world.transfer(0..10).await;
    world.servers[1].back_up().unwrap();
    until("it answers again", async || world.right().await.health == wire::Health::Up).await;
    world.transfer(10..25).await;
    assert_eq!(world.books().await, [(BALANCE - 25, 25), (BALANCE + 25, 25)]);
    assert_eq!(world.mixed().await, [""; 0], "a restart loses nothing");

    world.servers[1].restore().unwrap();
    assert_eq!(world.books().await, [(BALANCE - 25, 25), (BALANCE + 10, 10)]);
    until("all are found", async || world.mixed().await.len() == 15).await;
    assert_eq!(world.mixed().await, names(10..25));
    let (code, listed) = world.says(&["resource", "reconcile", "right", "--since", "1h"]);
    assert_eq!((code, listed["found"].as_array().unwrap().len()), (1, 15), "{listed}");
    assert_eq!(listed["found"][0]["branch"], "credit");
    let (code, listed) = world.says(&["resource", "reconcile", "left"]);
    assert_eq!((code, &listed["found"], &listed["asked"]), (0, &Value::Array(vec![]), &25.into()));

    // One by one, and looked at first.
    let rerun = ["tx", "rerun", "t-12", "--reason", "lost in the restore"];
    let (code, dry) = world.says(&[&rerun[..], &["--dry-run"]].concat());
    assert_eq!(
        (code, &dry["effects"][0]),
        (0, &"run credit at right again as it was: 2 statements".into())
    );
    assert_eq!(world.says(&rerun).0, 0);
    until("it is whole", async || world.mixed().await.len() == 14).await;
    assert_eq!(world.books().await[1], (BALANCE + 11, 11));

    // All others; and the node dies before it has noted all of their ends.
    let rerun = ["tx", "rerun", "--state", "mixed", "--resource", "right", "--reason", "lost"];
    let (_, dry) = world.says(&[&rerun[..], &["--dry-run"]].concat());
    assert_eq!(dry["taken"].as_array().unwrap().len(), 14, "{dry}");
    assert_eq!(world.says(&[&rerun[..], &["--yes"]].concat()).0, 0);
    until("the work is done", async || world.books().await[1].1 == 25).await;
    world.node = None;
    world.start_node().await;
    until("all are whole", async || world.mixed().await.is_empty()).await;
    let (_, again) = world.says(&[&rerun[..], &["--yes"]].concat());
    assert_eq!(again["taken"], Value::Array(vec![]));
    assert_eq!(world.books().await, [(BALANCE - 25, 25), (BALANCE + 25, 25)]);
    let (code, listed) = world.says(&["resource", "reconcile", "right"]);
    assert_eq!((code, &listed["asked"]), (0, &25.into()), "{listed}");
    let shown = world.hf.get("t-12").await.unwrap();
    let said: Vec<_> = shown.timeline.iter().map(|line| line.what.as_str()).collect();
    assert!(said.windows(2).any(|two| two == ["found missing", "run again"]), "{said:?}");
    assert_eq!(shown.outcome, wire::Outcome::Committed);
}

#[tokio::test]
async fn a_branch_is_not_declared_finished_while_its_database_is_only_away() {
    let Some(mut world) = World::start(100).await else { return };
    for gid in ["kept", "done"] {
        world.hold(gid).await;
    }
    world.servers[1].crash().unwrap();
    for gid in ["kept", "done"] {
        let outcome = world.hf.commit(gid, "go").await.unwrap();
        assert!(matches!(outcome, Outcome::Committed(_)), "{outcome:?}");
    }
    until("it is seen that it is away", async || world.right().await.health == wire::Health::Down)
        .await;
    // How long they have been in doubt is not forgotten meanwhile.
    let oldest = async || world.right().await.oldest_in_doubt_ms;
    let before = oldest().await.expect("two are in doubt");
    until("it grows", async || oldest().await > Some(before + 100)).await;

    let resolve = |gid| {
        let what = ["credit", "--outcome", "aborted", "--reason", "the server is gone"];
        [&["tx", "resolve", gid, "--server", &world.url][..], &what].concat()
    };
    let (code, _, err) = run(&resolve("kept"));
    assert!(code != 0 && err.contains("[ends_by_itself]") && err.contains("--anyway"), "{err}");
    for gid in ["kept", "done"] {
        let anyway = [&resolve(gid)[..], &["--anyway"]].concat();
        // Not in the moment in which it is told once more.
        until("it is taken", async || run(&anyway).0 == 0).await;
    }
    let id = world.hf.get("done").await.unwrap().branches[1].id.clone();
    world.node = None;
    world.servers[1].restart().unwrap();
    sql(&world.servers[1], &format!("COMMIT PREPARED '{id}'")).await;
    world.start_node().await;

    until("one is ended as declared", async || {
        world.hf.get("kept").await.unwrap().timeline.iter().any(|line| line.what == "finished")
    })
    .await;
    until("the other is found otherwise", async || world.hf.get("done").await.unwrap().stuck).await;
    let shown = world.hf.get("done").await.unwrap();
    let found = shown.timeline.iter().find(|line| line.what == "found committed").unwrap();
    assert!(found.detail.starts_with("it was declared aborted, but "), "{found:?}");
    assert_eq!(world.books().await.map(|(_, entries)| entries), [2, 1]);
    // Who has dealt with it says so, and it stays what it was.
    let seen = wire::Resolve {
        branch: "credit".into(),
        outcome: wire::Outcome::Committed,
        reason: "corrected".into(),
        output: wire::RawJson::default(),
    };
    let shown = world.hf.resolve("done", &seen).await.unwrap();
    assert_eq!((shown.state, shown.stuck), (wire::State::Mixed, false));
    assert_eq!(world.mixed().await, ["done", "kept"]);
}

#[tokio::test]
async fn what_hangs_hides_nothing_and_what_cannot_take_part_is_listed_so() {
    let Some(world) = World::start(0).await else { return };
    until("that it cannot take part", async || {
        let mut all = world.hf.resources().await.unwrap();
        all.retain(|one| one.kind == "postgres");
        all.len() == 2
            && all.iter().all(|one| one.health == wire::Health::Up && one.unfit.is_some())
    })
    .await;
    let (_, out, _) = run(&["resource", "ls", "--server", &world.url]);
    assert!(out.contains("up, CANNOT take part") && out.contains("max_prepared"), "{out}");
    let (code, out, _) = run(&["status", "--server", &world.url]);
    assert!(code == 1 && out.contains("NEEDS A PERSON") && out.contains("CANNOT TAKE"), "{out}");
    kill_process(world.servers[1].pid(), Signal::STOP).unwrap();
    let (code, found) = world.says(&["resource", "check"]);
    kill_process(world.servers[1].pid(), Signal::CONT).unwrap();
    let is_off = |name: &str| {
        let mut findings = found[name].as_array().unwrap().iter();
        findings.any(|finding| finding["code"] == "prepared_transactions_off")
    };
    assert_eq!((code, is_off("left"), is_off("right")), (1, true, false), "{found}");
    assert_eq!(found["right"][0]["level"], "error", "{found}");
}
