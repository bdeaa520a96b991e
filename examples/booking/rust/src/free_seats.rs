//! The read model, which counts the free seats of each section.

use handfast_client::{
    projection::{Failure, Projection},
    wire::{EventFilter, StoredEvent},
};
use serde::Deserialize;
use sqlx::{PgConnection, Postgres, query};

pub struct FreeSeats;

#[derive(Deserialize)]
struct TicketIssued {
    seat: String,
}

impl Projection for FreeSeats {
    type Database = Postgres;
    const NAME: &str = "free_seats";
    const VERSION: u32 = 1;
    /// Its table is one of the application's, which `tables.sql` creates and fills.
    const TABLES: &[&str] = &[];

    fn filter(&self) -> EventFilter {
        EventFilter { types: vec!["TicketIssued".into()], ..EventFilter::default() }
    }

    async fn create(&self, _: &mut PgConnection) -> Result<(), Failure> {
        Ok(())
    }

    async fn apply(&self, db: &mut PgConnection, events: &[StoredEvent]) -> Result<(), Failure> {
        let update = "UPDATE free_seats SET free = free - 1 \
                      WHERE section = (SELECT section FROM seats WHERE id = $1)";
        for event in events {
            let ticket: TicketIssued = event.data.read()?;
            query(update).bind(ticket.seat).execute(&mut *db).await?;
        }
        Ok(())
    }
}
