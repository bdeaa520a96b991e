//! Payments: charges a new order, and refunds it if the books cannot be had.

use handfast_client::participant::{Emit, Incoming};
use rusqlite::Connection;

use crate::{
    order::Order,
    service::{Result, Service},
};

pub const SERVICE: Service = Service {
    name: "payment",
    tables: "
        CREATE TABLE IF NOT EXISTS account (customer TEXT PRIMARY KEY, credit INTEGER);
        CREATE TABLE IF NOT EXISTS ledger (order_id TEXT, amount INTEGER);
        INSERT OR IGNORE INTO account VALUES ('alice', 10000000), ('bob', 20)",
    events: &["OrderCreated", "InventoryReservationFailed"],
    react,
};

fn react(db: &Connection, event: &Incoming) -> Result<Vec<Emit>> {
    let order: Order = event.data.read()?;
    let (amount, done) = match event.event_type.as_str() {
        "OrderCreated" => (order.total, "PaymentCompleted"),
        _ => (-order.total, "PaymentRefunded"),
    };
    let take = "UPDATE account SET credit = credit - ?2 WHERE customer = ?1 AND credit >= ?2";
    if db.execute(take, (&order.customer, amount))? == 0 {
        // A refusal is an event. An error would only bring the same event again.
        return Ok(order.emit("PaymentFailed"));
    }
    db.execute("INSERT INTO ledger VALUES (?1, ?2)", (&order.id, amount))?;
    Ok(order.emit(done))
}
