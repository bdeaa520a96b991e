//! The audit: do the four databases agree?

use std::path::Path;

use rusqlite::Connection;

use crate::service::Result;

const FIGURES: [(&str, &str); 7] = [
    ("orders pending", "SELECT count(*) FROM orders WHERE state = 'pending'"),
    ("orders shipped", "SELECT count(*) FROM orders WHERE state = 'shipped'"),
    ("orders cancelled", "SELECT count(*) FROM orders WHERE state = 'cancelled'"),
    ("refunds", "SELECT count(*) FROM ledger WHERE amount < 0"),
    ("revenue", "SELECT coalesce(sum(amount), 0) FROM ledger"),
    ("books shipped", "SELECT coalesce(sum(books), 0) FROM shipment"),
    ("books in stock", "SELECT count FROM stock"),
];

/// Each row is a fault. A shipped order is paid, reserved and sent once; any other not at all.
const FAULTS: &str = "
    WITH owed AS (SELECT id, state, total * (state = 'shipped') AS money,
                         books * (state = 'shipped') AS books FROM orders)
    SELECT id || ' is pending' FROM owed WHERE state = 'pending'
    UNION ALL SELECT id || ' has wrong payments' FROM owed WHERE state != 'pending'
        AND money != (SELECT total(amount) FROM ledger WHERE order_id = id)
    UNION ALL SELECT id || ' has wrong reservations' FROM owed WHERE state != 'pending'
        AND owed.books != (SELECT total(books) FROM reservation WHERE order_id = id)
    UNION ALL SELECT id || ' has wrong shipments' FROM owed WHERE state != 'pending'
        AND owed.books != (SELECT total(books) FROM shipment WHERE order_id = id)
    UNION ALL SELECT 'the money does not add up'
        WHERE (SELECT total(credit) FROM account) + (SELECT total(amount) FROM ledger) != 10000020
    UNION ALL SELECT 'the stock does not add up'
        WHERE (SELECT count FROM stock) + (SELECT total(books) FROM reservation) != 1000
    LIMIT 10";

/// Prints the figures. Fails if the books are wrong, or orders are still under way.
pub fn audit(directory: &Path, services: &[&str]) -> Result<()> {
    let db = Connection::open_in_memory()?;
    for name in services {
        let file = directory.join(name).with_extension("db");
        if !file.exists() {
            return Err(format!("there is no {}: run `choreography up`", file.display()).into());
        }
        db.execute("ATTACH ?1 AS ?2", (file.to_string_lossy(), name))?;
    }
    for (name, sql) in FIGURES {
        println!("{name:<16} {:>8}", db.query_row(sql, [], |row| row.get::<_, i64>(0))?);
    }
    let mut faults = db.prepare(FAULTS)?;
    let faults = faults.query_map([], |row| row.get(0))?;
    let faults: Vec<String> = faults.collect::<rusqlite::Result<_>>()?;
    if !faults.is_empty() {
        return Err(faults.join("; ").into());
    }
    println!("the books are right");
    Ok(())
}
