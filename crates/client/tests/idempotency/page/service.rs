//! A complete service.
#![allow(dead_code)]

// On the page:
use axum::{Json, Router, http::StatusCode, routing::post};
use handfast_client::idempotency::{Idempotency, Redis, Rule};

#[derive(serde::Deserialize)]
struct Payment {
    card: String,
    amount: u64,
}

/// Runs once for each key.
async fn pay(Json(payment): Json<Payment>) -> (StatusCode, String) {
    (StatusCode::CREATED, format!("{} paid {}", payment.card, payment.amount))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let store = Redis::new("redis://127.0.0.1:6379", "payments")?;
    let rule = Rule { route: "POST /payments".into(), key_required: true, ..Rule::default() };
    let routes = Router::new().route("/payments", post(pay));
    let app = routes.layer(Idempotency::new(store).caller(["x-api-key"])?.rule(rule)?);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:8001").await?;
    axum::serve(listener, app).await?;
    Ok(())
}
