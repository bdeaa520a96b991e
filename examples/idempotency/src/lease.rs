//! A lease in Redis: the first request takes the key for some seconds, and leaves its answer there.
//!
//! No transaction stays open while the request runs, and the handler may use any database, or none.
//! But keys and books are in two systems. If the service dies when it has paid and Redis does not
//! know it yet, nobody can tell whether the payment was made.

use axum::{Json, Router, extract::State, routing::post};
use handfast_client::idempotency::{Idempotency, Redis, Rule};
use serde_json::{Value, json};

use crate::{Failure, Payment, Shop};

/// The tables.
pub const SCHEMA: &str = crate::transaction::SCHEMA;

/// The service. It keeps its keys in the Redis server with this address.
///
/// # Errors
/// The address is wrong.
pub fn routes(shop: Shop, redis: &str) -> Result<Router, Box<dyn std::error::Error>> {
    // The lease is renewed while the request runs. It ends when the service has died.
    let rule = Rule { key_required: true, lease_ms: Some(3_000), ..Rule::default() };
    let once = Idempotency::new(Redis::new(redis, "shop")?).caller(["nobody"])?.rule(rule)?;
    Ok(Router::new().route("/payments", post(pay)).layer(once).with_state(shop))
}

async fn pay(State(shop): State<Shop>, Json(new): Json<Payment>) -> Result<Json<Value>, Failure> {
    let insert = "INSERT INTO payment (account, amount) VALUES (?, ?) RETURNING id";
    let insert = sqlx::query_scalar(insert).bind(new.account).bind(new.amount);
    let id: i64 = insert.fetch_one(&shop.books).await?;
    shop.print(&format!("payment {id}: {}", new.amount)).await?;
    Ok(Json(json!({ "payment": id, "amount": new.amount })))
}
