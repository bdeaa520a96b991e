//! Shipping: sends the books that are set aside.

use handfast_client::participant::{Emit, Incoming};
use rusqlite::Connection;

use crate::{
    order::Order,
    service::{Result, Service},
};

pub const SERVICE: Service = Service {
    name: "shipping",
    tables: "CREATE TABLE IF NOT EXISTS shipment (order_id TEXT, books INTEGER)",
    events: &["InventoryReserved"],
    react,
};

fn react(db: &Connection, event: &Incoming) -> Result<Vec<Emit>> {
    let order: Order = event.data.read()?;
    db.execute("INSERT INTO shipment VALUES (?1, ?2)", (&order.id, order.books))?;
    Ok(order.emit("ShipmentCreated"))
}
