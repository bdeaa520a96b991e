//! The routes for customers.

use std::collections::BTreeMap;

use axum::{
    Json, Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use handfast_client::{
    Handfast,
    idempotency::{Idempotency, Node, Rule},
    wire::IfUnknown,
    worker::Saga,
};
use serde::Deserialize;
use serde_json::{Value, json};
use sqlx::{PgPool, query, query_as};
use uuid::Uuid;

use crate::{
    Error,
    saga::{Booking, Payment},
};

#[derive(Clone)]
struct Office {
    hf: Handfast,
    pool: PgPool,
    saga: Saga<Booking>,
}

#[derive(Deserialize)]
struct BookingRequest {
    customer: String,
    seat: String,
    card: String,
}

pub fn routes(hf: Handfast, pool: PgPool, saga: Saga<Booking>) -> Result<Router, Error> {
    // This office has no login.
    let idempotency = Idempotency::new(Node::new(hf.clone(), "booking")).caller(["nobody"])?;
    // `book` is safe to run again, so it may run after a failure, and while the node is down.
    let idempotency = idempotency.rule(Rule {
        route: "POST /bookings".into(),
        key_required: true,
        if_unknown: IfUnknown::Run,
        run_without_store: true,
        retry: vec![500, 503],
        lease_ms: Some(5_000),
        ..Rule::default()
    })?;
    Ok(Router::new()
        .route("/bookings", post(book).layer(idempotency))
        .route("/bookings/{id}/cancel", post(cancel))
        .route("/bookings/{id}/payments", post(pay))
        .route("/bookings/{id}", get(show_booking))
        .route("/free-seats", get(show_free_seats))
        .with_state(Office { hf, pool, saga }))
}

async fn book(
    State(Office { hf, pool, saga }): State<Office>,
    headers: HeaderMap,
    Json(BookingRequest { customer, seat, card }): Json<BookingRequest>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    let key = headers.get("idempotency-key").and_then(|key| key.to_str().ok());
    let id = key.and_then(|key| Uuid::parse_str(key.trim_matches('"')).ok());
    let id = id.ok_or(Problem::Invalid("`Idempotency-Key` must be a UUID"))?.to_string();
    [&customer, &seat, &card].into_iter().try_for_each(|text| check_text(text))?;
    let known_seat = query("SELECT FROM seats WHERE id = $1").bind(&seat);
    known_seat.fetch_optional(&pool).await?.ok_or(Problem::Invalid("there is no such seat"))?;

    let booking = Booking { id, customer, seat, card };
    let mut db = pool.begin().await?;
    let insert = "INSERT INTO bookings (id, customer, seat) VALUES ($1::uuid, $2, $3) \
                  ON CONFLICT (id) DO NOTHING";
    let insert = query(insert).bind(&booking.id).bind(&booking.customer).bind(&booking.seat);
    if insert.execute(&mut *db).await?.rows_affected() == 1 {
        let gid = format!("booking-{}", booking.id);
        hf.with_commit(&mut db).start_saga(&saga, gid.as_str(), &booking).await?;
    }
    db.commit().await?;
    Ok((StatusCode::ACCEPTED, Json(json!({ "id": booking.id }))))
}

async fn cancel(
    State(Office { hf, pool, .. }): State<Office>,
    Path(id): Path<String>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    let id = Uuid::parse_str(&id).map_err(|_| Problem::NoBooking)?.to_string();
    let mut db = pool.begin().await?;
    let mark = "UPDATE bookings SET status = 'cancelling' \
                WHERE id = $1::uuid AND status IN ('pending', 'cancelling')";
    if query(mark).bind(&id).execute(&mut *db).await?.rows_affected() == 0 {
        return Err(Problem::NotOpen);
    }
    hf.with_commit(&mut db).cancel(&format!("booking-{id}"), "the customer has cancelled").await?;
    db.commit().await?;
    Ok((StatusCode::ACCEPTED, Json(json!({ "id": id }))))
}

/// The provider's webhook. It may come late or twice, and the saga refunds what it does not use.
async fn pay(
    State(Office { hf, pool, .. }): State<Office>,
    Path(id): Path<String>,
    Json(payment): Json<Payment>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    let id = Uuid::parse_str(&id).map_err(|_| Problem::NoBooking)?.to_string();
    check_text(&payment.charge)?;
    let mut db = pool.begin().await?;
    let booking = query("SELECT FROM bookings WHERE id = $1::uuid").bind(&id);
    booking.fetch_optional(&mut *db).await?.ok_or(Problem::NoBooking)?;
    hf.with_commit(&mut db).signal(&format!("booking-{id}"), "payment", &payment).await?;
    db.commit().await?;
    Ok((StatusCode::ACCEPTED, Json(json!({ "id": id }))))
}

fn check_text(text: &str) -> Result<(), Problem> {
    match (1..=64).contains(&text.chars().count()) && text.chars().all(|c| c >= ' ') {
        true => Ok(()),
        false => Err(Problem::Invalid("each field must be 1 to 64 characters, without controls")),
    }
}

async fn show_booking(
    State(office): State<Office>,
    Path(id): Path<String>,
) -> Result<Json<Value>, Problem> {
    let id = Uuid::parse_str(&id).map_err(|_| Problem::NoBooking)?.to_string();
    let read = query_as("SELECT customer, seat, status, reason FROM bookings WHERE id = $1::uuid");
    let (customer, seat, status, reason): (String, String, String, Option<String>) =
        read.bind(&id).fetch_optional(&office.pool).await?.ok_or(Problem::NoBooking)?;
    Ok(Json(json!({
        "id": id, "customer": customer, "seat": seat, "status": status, "reason": reason,
    })))
}

async fn show_free_seats(
    State(office): State<Office>,
) -> Result<Json<BTreeMap<String, i32>>, Problem> {
    let sections = query_as("SELECT section, free FROM free_seats").fetch_all(&office.pool).await?;
    Ok(Json(sections.into_iter().collect()))
}

enum Problem {
    Invalid(&'static str),
    NoBooking,
    NotOpen,
    Failed(Error),
}

impl<E: Into<Error>> From<E> for Problem {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let (status, detail) = match self {
            Self::Invalid(why) => (StatusCode::UNPROCESSABLE_ENTITY, why),
            Self::NoBooking => (StatusCode::NOT_FOUND, "there is no such booking"),
            Self::NotOpen => (StatusCode::CONFLICT, "no open booking has this id"),
            Self::Failed(error) => {
                tracing::error!(%error, "a request has failed");
                (StatusCode::SERVICE_UNAVAILABLE, "send the same request again")
            }
        };
        (status, Json(json!({ "detail": detail }))).into_response()
    }
}
