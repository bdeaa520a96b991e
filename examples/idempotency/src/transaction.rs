//! The same transaction: the record of the request commits together with its work.
//!
//! The layer begins the transaction, and commits it with the answer. So the books are right
//! whenever the service dies. But a transaction rolls back only what is in its database: not what
//! was printed.

use axum::{Json, Router, extract::State, routing::post};
use handfast_client::idempotency::{Idempotency, sql::Tx};
use serde_json::{Value, json};
use sqlx::Sqlite;

use crate::{Failure, Payment, Shop};

/// The tables. The layer also needs that of the barrier.
pub const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS payment (
        id INTEGER PRIMARY KEY,
        account TEXT NOT NULL,
        amount INTEGER NOT NULL
    ) STRICT";

/// The service.
pub fn routes(shop: Shop) -> Result<Router, Box<dyn std::error::Error>> {
    let once = Idempotency::new(shop.books.clone()).caller(["nobody"])?;
    Ok(Router::new().route("/payments", post(pay)).layer(once).with_state(shop))
}

async fn pay(
    State(shop): State<Shop>,
    mut tx: Tx<Sqlite>,
    Json(new): Json<Payment>,
) -> Result<Json<Value>, Failure> {
    let insert = "INSERT INTO payment (account, amount) VALUES (?, ?) RETURNING id";
    let insert = sqlx::query_scalar(insert).bind(new.account).bind(new.amount);
    let id: i64 = insert.fetch_one(&mut *tx).await?;
    shop.print(&format!("payment {id}: {}", new.amount)).await?;
    Ok(Json(json!({ "payment": id, "amount": new.amount })))
}
