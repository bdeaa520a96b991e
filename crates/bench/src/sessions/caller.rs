//! One caller with a connection to each database, and the ways in which it makes a transfer.

use std::fmt;

use futures_util::future::{try_join, try_join_all};
use handfast_client::{Open, wire::Session};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Executor as _};
use uuid::Uuid;

use super::bank::{Bank, RESOURCES};
use crate::{Result, bank::ACCOUNTS, link::Link, saga::Connection};

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Way {
    /// Without Handfast: prepare both at once, sync a decision, commit both at once.
    Hand,
    /// The same, one database after the other.
    HandInTurn,
    /// A request for each session, and each statement by itself. Both prepare at once, as by hand.
    /// The commit is not awaited in the databases.
    FourRequests,
    /// As the clients do: sessions at the opening, whole lists, and `ack: applied`.
    TwoRequests,
    /// Through the Rust client.
    Client,
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hand => "by hand",
            Self::HandInTurn => "by hand, one database after the other",
            Self::FourRequests => "four requests",
            Self::TwoRequests => "two requests",
            Self::Client => "the Rust client",
        })
    }
}

/// What the callers read of a transaction.
#[derive(serde::Deserialize)]
struct Response {
    outcome: Option<String>,
    #[serde(default)]
    sessions: std::collections::BTreeMap<String, Session>,
}

pub struct Caller<'b> {
    bank: &'b Bank,
    links: [Link; 2],
    node: Connection,
}

impl<'b> Caller<'b> {
    pub async fn connect(bank: &'b Bank) -> Result<Self> {
        let [first, second] = &bank.databases;
        let first = Link::connect(&first.url("shop")?).await?;
        let second = Link::connect(&second.url("shop")?).await?;
        Ok(Self { bank, links: [first, second], node: Connection::open(bank.node.port).await? })
    }

    /// Moves 1 from the first database to the second. It is an error if that does not commit.
    pub async fn transfer(&mut self, way: Way) -> Result<()> {
        let number = self.bank.begun.replace(self.bank.begun.get() + 1);
        // The accounts are spread, so that waiting for row locks is not measured.
        let id = number * 7_919 % ACCOUNTS + 1;
        let update =
            |sign| format!("UPDATE account SET balance = balance {sign} 1 WHERE id = {id}");
        let work = ["-", "+"].map(update);
        match way {
            Way::Hand | Way::HandInTurn => self.by_hand(way, number, &work).await?,
            Way::FourRequests => self.with_four_requests(&work).await?,
            Way::TwoRequests => self.with_two_requests(&work).await?,
            Way::Client => self.with_client(&work).await?,
        }
        self.bank.moved.update(|moved| moved + 1);
        Ok(())
    }

    async fn by_hand(&mut self, way: Way, number: u64, work: &[String; 2]) -> Result<()> {
        let ids = [0, 1].map(|side| format!("'bench-{}-{number}-{side}'", std::process::id()));
        let (begin, prepare, commit): (_, &[_], _) = match self.links[0].is_postgres() {
            true => ("BEGIN", &["PREPARE TRANSACTION ?"], "COMMIT PREPARED ?"),
            false => ("XA START ?", &["XA END ?", "XA PREPARE ?"], "XA COMMIT ?"),
        };
        for ((link, id), update) in self.links.iter_mut().zip(&ids).zip(work) {
            link.send(&begin.replace('?', id)).await?;
            link.send(update).await?;
        }
        self.send_to_both(way, prepare, &ids).await?;
        self.bank.decide(number).await?;
        self.send_to_both(way, &[commit], &ids).await
    }

    async fn send_to_both(&mut self, way: Way, sql: &[&str], ids: &[String; 2]) -> Result<()> {
        let sends = self.links.iter_mut().zip(ids).map(async |(link, id)| {
            link.send_each(&sql.iter().map(|sql| sql.replace('?', id)).collect::<Vec<_>>()).await
        });
        if way == Way::Hand {
            return try_join_all(sends).await.map(drop);
        }
        for send in sends {
            send.await?;
        }
        Ok(())
    }

    async fn with_four_requests(&mut self, work: &[String; 2]) -> Result<()> {
        let (gid, owner) = (Uuid::now_v7().to_string(), Uuid::now_v7().to_string());
        let open = json!({ "gid": gid, "open": true, "deadline_ms": 30_000, "owner": owner });
        self.post::<Response>("", &open).await?;
        let mut sessions = Vec::new();
        for (side, resource) in RESOURCES.into_iter().enumerate() {
            let session = self.add_session(&gid, resource).await?;
            self.links[side].send_each(&session.begin).await?;
            self.links[side].send(&work[side]).await?;
            sessions.push(session);
        }
        try_join_all(self.links.iter_mut().zip(sessions).map(async |(link, session)| {
            link.send_each(&session.prepare).await?;
            if session.close { link.close().await } else { Ok(()) }
        }))
        .await?;
        self.commit(&gid, &json!({})).await
    }

    async fn with_two_requests(&mut self, work: &[String; 2]) -> Result<()> {
        let (gid, owner) = (Uuid::now_v7().to_string(), Uuid::now_v7().to_string());
        let [from, to] = RESOURCES;
        let open = json!({ "gid": gid, "open": true, "deadline_ms": 30_000, "owner": owner,
            "joinable": true, "sessions": { from: from, to: to } });
        let mut opened: Response = self.post("", &open).await?;
        let mut sessions = Vec::new();
        for (side, resource) in RESOURCES.into_iter().enumerate() {
            let session = match opened.sessions.remove(resource) {
                Some(session) => session,
                None => self.add_session(&gid, resource).await?,
            };
            self.links[side].send_list(&session.begin).await?;
            self.links[side].send(&work[side]).await?;
            sessions.push(session);
        }
        try_join_all(self.links.iter_mut().zip(sessions).map(async |(link, session)| {
            link.send_list(&session.prepare).await?;
            match session.close && session.reset.is_empty() {
                true => link.close().await,
                false => link.send_each(&session.reset).await,
            }
        }))
        .await?;
        self.commit(&gid, &json!({ "owner": owner, "ack": "applied" })).await
    }

    async fn with_client(&mut self, [take, give]: &[String; 2]) -> Result<()> {
        let [from, to] = RESOURCES;
        let block = async |tx: &Open| match &mut self.links {
            [Link::Postgres(first), Link::Postgres(second)] => {
                let first = tx.join(from, from, first).await?;
                first.batch_execute(take).await?;
                let second = tx.join(to, to, second).await?;
                second.batch_execute(give).await?;
                Result::Ok(try_join(first.prepare(), second.prepare()).await?)
            }
            [Link::Mysql(first, _), Link::Mysql(second, _)] => {
                let mut first = tx.join(from, from, &*first).await?;
                (*first).execute(AssertSqlSafe(take.as_str())).await?;
                let mut second = tx.join(to, to, &*second).await?;
                (*second).execute(AssertSqlSafe(give.as_str())).await?;
                Ok(try_join(first.prepare(), second.prepare()).await?)
            }
            _ => Err("the databases are of different kinds".into()),
        };
        let ran = self.bank.client.new_transaction().sessions(RESOURCES).run_with(block).await?;
        if ran.outcome.is_committed() { Ok(()) } else { Err(format!("{ran:?}").into()) }
    }

    async fn add_session(&mut self, gid: &str, resource: &str) -> Result<Session> {
        let branch = json!({ "name": resource, "resource": resource, "kind": "session" });
        self.post(&format!("/{gid}/branches"), &branch).await
    }

    async fn commit(&mut self, gid: &str, body: &Value) -> Result<()> {
        let response: Response = self.post(&format!("/{gid}:commit"), body).await?;
        match response.outcome.as_deref() {
            Some("committed") => Ok(()),
            outcome => Err(format!("the outcome of {gid} is {outcome:?}").into()),
        }
    }

    async fn post<T: DeserializeOwned>(&mut self, path: &str, body: &Value) -> Result<T> {
        let response = self.node.post(&format!("/v1/transactions{path}"), body.to_string()).await?;
        Ok(serde_json::from_slice(&response)?)
    }
}
