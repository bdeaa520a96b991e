//! The booking. `app` serves the customers, and `worker` runs the saga and keeps the read model.

mod app;
mod free_seats;
mod provider;
mod saga;

use std::env;

use handfast_client::Handfast;
use sqlx::PgPool;
use tokio::net::TcpListener;

use self::{free_seats::FreeSeats, provider::CardProvider};

type Error = Box<dyn std::error::Error + Send + Sync>;

const USAGE: &str = "usage: handfast-example-booking app | worker";

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let program = env::args().nth(1).filter(|name| name == "app" || name == "worker");
    let program = program.ok_or(USAGE)?;

    let node = variable("HANDFAST_SERVER")?;
    let hf = Handfast::builder(&node).fail_fast(true).build()?;
    let pool = PgPool::connect(&variable("BOOKING_DATABASE")?).await?;
    let saga = saga::declare(&pool, CardProvider::new(variable("BOOKING_PROVIDER")?));

    if program == "app" {
        let port: u16 = variable("BOOKING_PORT")?.parse()?;
        let listener = TcpListener::bind(("127.0.0.1", port)).await?;
        return Ok(axum::serve(listener, app::routes(hf, pool, saga)?).await?);
    }
    let free_seats = hf.projector(FreeSeats, pool);
    tokio::select! {
        ended = hf.worker().saga(&saga).concurrency(8).run() => Ok(ended?),
        ended = free_seats.run() => Ok(ended?),
    }
}

fn variable(name: &str) -> Result<String, Error> {
    Ok(env::var(name).map_err(|error| format!("{name}: {error}"))?)
}
