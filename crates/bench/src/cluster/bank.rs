//! Transfers between two PostgreSQL banks, by plain HTTP callers that repeat nothing.

use std::{
    collections::HashSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio_postgres::Client;
use xtask::servers::Servers;

use super::{WITHIN, connect, look_again, store::servers};
use crate::{
    Result,
    bank::{ACCOUNTS, open_accounts},
    link::Link,
    saga::{Connection, Gid},
};

const CALLERS: usize = 16;
const NAMES: [&str; 2] = ["checking", "savings"];

/// The two banks. Every transfer moves 1 from the first to the second.
pub struct Banks {
    clients: Vec<Client>,
    servers: Servers,
}

impl Banks {
    /// Starts their servers, and opens the accounts.
    pub async fn start() -> Result<Self> {
        let (servers, mut clients) = (servers(2)?, Vec::new());
        for server in &servers.0 {
            open_accounts(&mut Link::connect(&server.url).await?).await?;
            let client = connect(&server.url).await?;
            client.batch_execute("CREATE TABLE transfer (gid text PRIMARY KEY)").await?;
            clients.push(client);
        }
        Ok(Self { clients, servers })
    }

    /// Each as `NAME=URL`.
    pub fn resources(&self) -> Vec<String> {
        NAMES.iter().zip(&self.servers.0).map(|(name, at)| format!("{name}={}", at.url)).collect()
    }

    /// The branches in doubt. A transaction's number tells a branch from one of the same name.
    pub async fn in_doubt(&self) -> Result<HashSet<String>> {
        let mut all = HashSet::new();
        for client in &self.clients {
            let sql = "SELECT gid || ' ' || transaction FROM pg_prepared_xacts";
            all.extend(client.query(sql, &[]).await?.iter().map(|row| row.get::<_, String>(0)));
        }
        Ok(all)
    }

    /// Checks that both banks have the same transfers, and that balances and answers agree.
    pub async fn verify(&self, requests: &[Request]) -> Result<()> {
        let since = Instant::now();
        while !self.in_doubt().await?.is_empty() {
            look_again(since, "branches stay in doubt").await?;
        }
        let mut ledgers = Vec::new();
        for (client, by) in self.clients.iter().zip([-1, 1]) {
            let rows = client.query("SELECT gid FROM transfer", &[]).await?;
            let ledger: HashSet<String> = rows.iter().map(|row| row.get(0)).collect();
            let sum = client.query_one("SELECT sum(balance)::bigint FROM account", &[]).await?;
            if sum.get::<_, i64>(0) != by * ledger.len() as i64 {
                return Err("a bank's balances disagree with its ledger".into());
            }
            ledgers.push(ledger);
        }
        if ledgers[0] != ledgers[1] {
            return Err("a transfer is in one bank only".into());
        }
        for Request { gid, answer, .. } in requests {
            match (answer, ledgers[0].contains(gid)) {
                (Answer::Committed, false) | (Answer::Aborted, true) => {
                    return Err(format!("{gid} was answered {answer:?}, against the books").into());
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// A request for a transfer, and its end.
pub struct Request {
    gid: String,
    /// When it was sent.
    pub sent: Instant,
    /// How long it took.
    pub took: Duration,
    /// What the caller got.
    pub answer: Answer,
}

/// What a caller got.
#[derive(Debug, PartialEq, Eq)]
pub enum Answer {
    /// The transfer happens.
    Committed,
    /// It does not.
    Aborted,
    /// No outcome: an error, a broken connection, or an answer that leaves it open.
    Other(String),
}

/// Callers in a closed loop.
pub struct Callers {
    stop: Arc<AtomicBool>,
    tasks: JoinSet<Result<Vec<Request>>>,
}

impl Callers {
    /// Starts them against the node at this port.
    pub fn start(port: u16) -> Self {
        let (stop, mut tasks) = (Arc::new(AtomicBool::new(false)), JoinSet::new());
        for caller in 0..CALLERS {
            tasks.spawn(call(port, caller, Arc::clone(&stop)));
        }
        Self { stop, tasks }
    }

    /// Waits for their last answers, and returns all their requests.
    pub async fn stop(self) -> Result<Vec<Request>> {
        self.stop.store(true, Ordering::Relaxed);
        let all = tokio::time::timeout(WITHIN, self.tasks.join_all()).await;
        let all = all.map_err(|_| "a request was never answered")?;
        Ok(all.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
    }
}

async fn call(port: u16, caller: usize, stop: Arc<AtomicBool>) -> Result<Vec<Request>> {
    let (mut connection, mut requests) = (Connection::open(port).await?, Vec::new());
    while !stop.load(Ordering::Relaxed) {
        let (gid, sent) = (Gid::next(caller), Instant::now());
        let answer = match connection.post("/v1/transactions", transfer(gid)).await {
            Ok(body) => match serde_json::from_slice::<Value>(&body)?["outcome"].as_str() {
                Some("committed") => Answer::Committed,
                Some("aborted") => Answer::Aborted,
                _ => Answer::Other(String::from_utf8_lossy(&body).into_owned()),
            },
            Err(error) => {
                connection = Connection::open(port).await?;
                Answer::Other(error.to_string())
            }
        };
        requests.push(Request { gid: gid.to_string(), sent, took: sent.elapsed(), answer });
    }
    Ok(requests)
}

fn transfer(gid: Gid) -> String {
    let (name, account) = (gid.to_string(), gid.number % ACCOUNTS + 1);
    let branch = |resource: &str, by: i64| {
        let update = "UPDATE account SET balance = balance + $1 WHERE id = $2";
        let sql = json!([[update, [by, account]], ["INSERT INTO transfer VALUES ($1)", [name]]]);
        json!({ "name": resource, "resource": resource, "sql": sql })
    };
    json!({ "gid": name, "branches": [branch(NAMES[0], -1), branch(NAMES[1], 1)] }).to_string()
}
