//! The bank as a user runs it, with its projection killed again and again.
#![allow(clippy::unwrap_used)]

use std::{
    process::Command,
    time::{Duration, Instant},
};

use handfast_client::{
    Handfast,
    wire::{AppendEvents, ForgetSubject, NewEvent},
};
use handfast_testkit::{Process, server_url};
use serde_json::json;
use sqlx::{PgPool, query_as};

struct Bank {
    node: String,
    postgres: String,
    hf: Handfast,
    pool: PgPool,
}

impl Bank {
    fn command(&self, args: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_bank"));
        command.env("HANDFAST_SERVER", &self.node).env("DATABASE_URL", &self.postgres);
        command.args(args.split(' '));
        command
    }

    #[track_caller]
    fn says(&self, args: &str, words: &str) {
        let output = self.command(args).output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(said.split_whitespace().collect::<Vec<_>>().join(" ").contains(words), "{said}");
    }

    async fn append(&self, events: Vec<NewEvent>) {
        self.hf.append_events(&mut AppendEvents { events, ..Default::default() }).await.unwrap();
    }

    async fn balance(&self, stream: &str) -> (Option<String>, i64) {
        let balance = query_as("SELECT owner, cents FROM balance WHERE account = $1");
        balance.bind(stream).fetch_one(&self.pool).await.unwrap()
    }

    /// Kills the projection while it applies events that each add a cent.
    async fn kill_projection(&self, stream: &str, round: u64) {
        let cent = NewEvent::new(stream, "Deposited", &json!({ "cents": 1, "from": "" })).unwrap();
        for _ in 0..3 {
            self.append(vec![cent.clone(); 1_000]).await;
        }
        let (before, began) = (self.balance(stream).await, Instant::now());
        let projection = Process::spawn(&mut self.command("project")).unwrap();
        while self.balance(stream).await == before && began.elapsed() < Duration::from_secs(60) {}
        // Each round hits another moment of the next transaction.
        tokio::time::sleep(Duration::from_millis(round * 3)).await;
        drop(projection);
    }
}

#[tokio::test]
async fn the_balances_have_each_event_once() {
    let servers = server_url("HANDFAST_TEST_NODE").zip(server_url("HANDFAST_TEST_POSTGRES"));
    let Some((node, postgres)) = servers else { return };
    let (hf, pool) = (Handfast::connect(&node).await, PgPool::connect(&postgres).await);
    let bank = Bank { node, postgres, hf: hf.unwrap(), pool: pool.unwrap() };
    let (a, b) = (std::process::id() * 2, std::process::id() * 2 + 1);
    let (alice, bob) = (format!("account-{a}"), format!("account-{b}"));
    bank.says(&format!("open {b} Bob"), "has 0 cents");
    let history = include_str!("../history.jsonl").replace("account-1", &alice);
    bank.append(history.lines().map(|line| serde_json::from_str(line).unwrap()).collect()).await;
    bank.says(&format!("transfer {a} {b} 9000 --id t{a}"), "has 3500 cents");
    bank.says(&format!("transfer {a} {b} 9000 --id t{a}"), "done before");
    bank.says(&format!("transfer {a} {b} 9000"), "too little money");
    bank.says(&format!("transfer {a} 0 1"), "no such account");
    bank.says(&format!("statement {a}"), "opening balance 0 closing balance 0");
    bank.says(&format!("statement {a} --month this"), "-9000 closing balance 3500");
    bank.says("project --once", "is at position");
    assert_eq!(bank.balance(&alice).await, (Some("Alice".into()), 3_500));

    for round in 0..10 {
        bank.kill_projection(&bob, round).await;
    }
    bank.hf.forget(&alice, &ForgetSubject { reason: "asked".into(), anyway: false }).await.unwrap();
    bank.says("project --once", "is at position");
    assert_eq!(bank.balance(&alice).await, (None, 3_500));
    assert_eq!(bank.balance(&bob).await, (Some("Bob".into()), 39_000));
    let listed = bank.hf.list_projections().await.unwrap().projections;
    assert!(listed.iter().any(|one| one.name == "balances" && one.progress.live), "{listed:?}");
}
