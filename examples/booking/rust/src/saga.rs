//! The saga. The application starts its runs, and the worker runs its functions.

use std::time::Duration;

use handfast_client::{
    Message, Retry,
    wire::{Branch, Compensation, ReleaseLocks},
    worker::{Context, Failure, Output, Saga},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sqlx::{PgConnection, PgPool, query, query_as};

use crate::provider::CardProvider;

#[derive(Serialize, Deserialize)]
pub struct Booking {
    pub id: String,
    pub customer: String,
    pub seat: String,
    pub card: String,
}

/// A bank transfer, as the provider's webhook reports it.
#[derive(Serialize, Deserialize)]
pub struct Payment {
    pub charge: String,
}

pub fn declare(pool: &PgPool, provider: CardProvider) -> Saga<Booking> {
    let mut saga = Saga::<Booking>::new("booking", 1)
        .input_schema(booking_schema())
        // One run at a time has the seat, so nobody pays for a seat that another customer gets.
        .lock("seat/{{input.seat}}")
        .release_locks(ReleaseLocks::BeforeDeliveries)
        .label("customer", "{{input.customer}}")
        .deadline(Duration::from_hours(24));

    let price = saga.transaction("quote", pool, quote).compensation(Compensation::Easy).output();

    let refunds = provider.clone();
    let transfers = provider.clone();
    let charge = saga
        .needs(price)
        .external("charge", async move |cx, price| {
            let charge = provider.charge(cx.key(), &cx.input.card, price).await?;
            charge.ok_or_else(|| Failure::refusal("card declined"))
        })
        // By the key, because the charge's id is unknown if the provider's response was lost.
        .undo(async move |cx, _id| Ok(refunds.refund(cx.key()).await?))
        .only_if("input.card != 'transfer'")
        .output();

    let wait = Branch::wait("paid").signal("payment").within(Duration::from_mins(15));
    saga.branch(wait.only_if("input.card == 'transfer'"));
    let paid = Output::<Payment>::named("paid");
    saga.undo_signal(paid, "data.charge", async move |cx, payment| {
        Ok(transfers.refund_transfer(cx.key(), &payment.charge).await?)
    });

    saga.needs((charge.optional(), paid.optional()))
        .transaction("issue", pool, issue)
        .undo(revoke)
        .retry(Retry { attempts: Some(3), ..Retry::default() });

    let ticket = json!({
        "booking": "{{input.id}}", "seat": "{{input.seat}}", "customer": "{{input.customer}}",
    });
    let issued = Message::new("TicketIssued", ticket).to("booking-{{input.id}}");
    saga.branch(Branch::message("record", "events", issued));

    saga.after_commit_in("confirm", pool, confirm);
    saga.after_abort_in("reject", pool, reject);
    saga
}

/// The node checks each run's input against it, and the templates' fields too.
fn booking_schema() -> Value {
    let text = json!({ "type": "string" });
    json!({
        "type": "object",
        "properties": { "id": text, "customer": text, "seat": text, "card": text },
        "required": ["id", "customer", "seat", "card"],
    })
}

async fn quote(cx: Context<Booking>, db: &mut PgConnection) -> Result<i32, Failure> {
    let read =
        "SELECT price, EXISTS (SELECT FROM tickets WHERE seat = $1) FROM seats WHERE id = $1";
    let (price, is_taken) = query_as(read).bind(&cx.input.seat).fetch_one(db).await?;
    if is_taken { Err(Failure::refusal("seat taken")) } else { Ok(price) }
}

async fn issue(
    cx: Context<Booking>,
    db: &mut PgConnection,
    (charge, paid): (Option<String>, Option<Payment>),
) -> Result<(), Failure> {
    let charge = charge.or(paid.map(|payment| payment.charge));
    let insert = query("INSERT INTO tickets (booking, seat, charge) VALUES ($1::uuid, $2, $3)");
    insert.bind(&cx.input.id).bind(&cx.input.seat).bind(charge).execute(db).await?;
    Ok(())
}

async fn revoke(cx: Context<Booking>, db: &mut PgConnection, (): ()) -> Result<(), Failure> {
    query("DELETE FROM tickets WHERE booking = $1::uuid").bind(&cx.input.id).execute(db).await?;
    Ok(())
}

async fn confirm(cx: Context<Booking>, db: &mut PgConnection) -> Result<(), Failure> {
    let update = "UPDATE bookings SET status = 'confirmed', reason = NULL WHERE id = $1::uuid";
    query(update).bind(&cx.input.id).execute(db).await?;
    Ok(())
}

async fn reject(cx: Context<Booking>, db: &mut PgConnection) -> Result<(), Failure> {
    let abort = cx.reason().ok_or("the run has not aborted")?;
    // Only a refusal has a body.
    let reason = abort.body.as_ref().and_then(|body| body.as_str()).unwrap_or(&abort.code);
    let update = "UPDATE bookings SET status = 'rejected', \
                  reason = CASE status WHEN 'cancelling' THEN 'cancelled' ELSE $2 END \
                  WHERE id = $1::uuid";
    query(update).bind(&cx.input.id).bind(reason).execute(db).await?;
    Ok(())
}
