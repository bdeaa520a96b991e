//! Orders: each is pending until it is shipped or cancelled.

use handfast_client::participant::{Emit, Incoming};
use rusqlite::Connection;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::service::{Result, Service};

const PRICE: i64 = 12;

pub const SERVICE: Service = Service {
    name: "order",
    tables: "CREATE TABLE IF NOT EXISTS orders (
        id TEXT PRIMARY KEY, customer TEXT, books INTEGER, total INTEGER, state TEXT)",
    events: &["OrderRequested", "ShipmentCreated", "PaymentFailed", "InventoryReservationFailed"],
    react,
};

/// The data of every event.
#[derive(Serialize, Deserialize)]
pub struct Order {
    pub id: String,
    pub customer: String,
    pub books: u32,
    /// A request has none yet.
    #[serde(default)]
    pub total: i64,
}

impl Order {
    /// The next event. Those of one order share a stream, so they keep their order.
    pub fn emit(&self, event_type: &str) -> Vec<Emit> {
        vec![Emit::new(&format!("order-{}", self.id), event_type, json!(self))]
    }
}

fn react(db: &Connection, event: &Incoming) -> Result<Vec<Emit>> {
    let mut order: Order = event.data.read()?;
    match event.event_type.as_str() {
        "OrderRequested" => {
            order.total = PRICE * i64::from(order.books);
            let row = (&order.id, &order.customer, order.books, order.total);
            db.execute("INSERT INTO orders VALUES (?1, ?2, ?3, ?4, 'pending')", row)?;
            Ok(order.emit("OrderCreated"))
        }
        "ShipmentCreated" => {
            db.execute("UPDATE orders SET state = 'shipped' WHERE id = ?1", [&order.id])?;
            Ok(Vec::new())
        }
        // The payment or the reservation has failed.
        _ => {
            db.execute("UPDATE orders SET state = 'cancelled' WHERE id = ?1", [&order.id])?;
            Ok(order.emit("OrderCancelled"))
        }
    }
}
