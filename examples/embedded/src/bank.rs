//! A bank with one account. It stands for a service elsewhere, so the node calls it over HTTP.

use std::{path::Path, sync::Arc};

use axum::{Router, extract, http::StatusCode, routing::post};
use handfast_client::{
    barrier::{self, Call, CallKind, Dialect, Settled, Verdict},
    signature::SignatureLayer,
};
use parking_lot::Mutex;
use rusqlite::{Connection, TransactionBehavior};
use tokio::{net::TcpListener, task::spawn_blocking};

use crate::Error;

/// The balance before the first transfer.
pub const OPENING: i64 = 10_000;
/// The most that a bank takes at once.
pub const CREDIT_MAX: i64 = 100;

#[derive(Clone)]
pub struct Bank(Arc<Mutex<Connection>>);

impl Bank {
    pub fn open(file: &Path) -> Result<Self, Error> {
        let db = Connection::open(file)?;
        db.pragma_update(None, "journal_mode", "WAL")?;
        db.execute_batch(barrier::schema(Dialect::Sqlite))?;
        // There is no unique key on purpose, so that an entry that is made twice shows.
        db.execute_batch("CREATE TABLE IF NOT EXISTS entry (amount INTEGER NOT NULL) STRICT")?;
        Ok(Self(Arc::new(Mutex::new(db))))
    }

    /// Serves the bank, and returns its address as a resource.
    pub async fn serve(&self) -> Result<String, Error> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("service+http://{}", listener.local_addr()?);
        let bank = self.clone();
        let book = async move |call: Call, extract::Path(amount): extract::Path<i64>| {
            let booked = spawn_blocking(move || bank.book(&call, amount)).await;
            let booked = booked.unwrap_or_else(|error| Err(error.into()));
            booked.map_err(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
        };
        let routes = Router::new().route("/book/{amount}", post(book));
        // A bank that others can reach needs `SignatureLayer::new`, with a signing secret.
        let routes = routes.layer(SignatureLayer::unsigned());
        tokio::spawn(axum::serve(listener, routes).into_future());
        Ok(url)
    }

    pub fn balance(&self) -> Result<i64, Error> {
        let sum = "SELECT coalesce(sum(amount), 0) FROM entry";
        Ok(OPENING + self.0.lock().query_row(sum, [], |row| row.get::<_, i64>(0))?)
    }

    /// The barrier does each call once, and an undo only if its step was done.
    fn book(&self, call: &Call, amount: i64) -> Result<Settled, Error> {
        let mut db = self.0.lock();
        let mut tx = db.transaction_with_behavior(TransactionBehavior::Immediate)?;
        let settled = barrier::blocking::run(call, &mut tx, |db| {
            if call.kind() == CallKind::Do && amount > CREDIT_MAX {
                return Ok::<_, Error>(Verdict::Refused(br#"{"detail":"too much"}"#.into()));
            }
            db.execute("INSERT INTO entry (amount) VALUES (?1)", [amount])?;
            Ok(Verdict::Done(Vec::new()))
        })?;
        tx.commit()?;
        Ok(settled)
    }
}
