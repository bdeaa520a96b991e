//! The service on the page for users compiles.
#![allow(dead_code, reason = "nobody runs it")]

#[test]
fn the_service_on_the_page_compiles() {
    const PAGE: &str = include_str!("../../../../../docs/reference/barrier.md");
    let (_, code) = include_str!("page.rs").rsplit_once("// On the page:\n").unwrap();
    assert!(PAGE.contains(&format!("```rust\n{code}```")), "the page lacks:\n{code}");
}

// On the page:
use axum::{
    Json, Router,
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::post,
};
use handfast_client::idempotency::{Idempotency, sql::Tx};
use sqlx::{PgPool, Postgres};

#[derive(serde::Deserialize)]
struct Payment {
    card: i64,
    amount: i64,
}

async fn pay(mut tx: Tx<Postgres>, Json(new): Json<Payment>) -> Result<Response, Failure> {
    let update = "UPDATE card SET credit = credit - $2 WHERE id = $1 AND credit >= $2";
    let update = sqlx::query(update).bind(new.card).bind(new.amount);
    Ok(match update.execute(&mut *tx).await?.rows_affected() {
        0 => (StatusCode::PAYMENT_REQUIRED, "no credit").into_response(),
        _ => (StatusCode::CREATED, "paid").into_response(),
    })
}

/// Any error: answered with 500, so that everything is rolled back.
struct Failure(String);

impl<E: std::error::Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.to_string())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (StatusCode::INTERNAL_SERVER_ERROR, self.0).into_response()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pool = PgPool::connect(&std::env::var("SERVICE_DATABASE")?).await?;
    let keys = Idempotency::new(pool).caller(["x-api-key"])?;
    let routes = Router::new().route("/payments", post(pay)).layer(keys);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:8001").await?;
    axum::serve(listener, routes).await?;
    Ok(())
}
