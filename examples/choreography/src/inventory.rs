//! Inventory: sets books aside for an order that is paid.

use handfast_client::participant::{Emit, Incoming};
use rusqlite::Connection;

use crate::{
    order::Order,
    service::{Result, Service},
};

pub const SERVICE: Service = Service {
    name: "inventory",
    tables: "
        CREATE TABLE IF NOT EXISTS stock (item TEXT PRIMARY KEY, count INTEGER);
        CREATE TABLE IF NOT EXISTS reservation (order_id TEXT, books INTEGER);
        INSERT OR IGNORE INTO stock VALUES ('book', 1000)",
    events: &["PaymentCompleted"],
    react,
};

fn react(db: &Connection, event: &Incoming) -> Result<Vec<Emit>> {
    let order: Order = event.data.read()?;
    let take = "UPDATE stock SET count = count - ?1 WHERE item = 'book' AND count >= ?1";
    if db.execute(take, [order.books])? == 0 {
        return Ok(order.emit("InventoryReservationFailed"));
    }
    db.execute("INSERT INTO reservation VALUES (?1, ?2)", (&order.id, order.books))?;
    Ok(order.emit("InventoryReserved"))
}
