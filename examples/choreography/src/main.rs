//! Four services fulfil orders without an orchestrator: each reacts to the events of the others.

mod books;
mod inventory;
mod order;
mod payment;
mod service;
mod shipping;
mod stage;

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand, value_parser};
use handfast_client::{
    Handfast,
    wire::{AppendEvents, NewEvent},
};
use serde_json::json;

use crate::service::{Result, Service};

const SERVICES: [Service; 4] =
    [order::SERVICE, payment::SERVICE, inventory::SERVICE, shipping::SERVICE];

/// A book shop whose services know only each other's events.
#[derive(Parser)]
struct Arguments {
    /// The directory with the databases and logs.
    #[arg(long, global = true, default_value = "shop-data")]
    data: PathBuf,
    /// The node's port on 127.0.0.1.
    #[arg(long, global = true, default_value_t = 7400)]
    port: u16,
    /// A broker to use instead of the event store: kafka://…, amqp://… or nats://…
    #[arg(long, global = true, env = "SHOP_BROKER", hide_env_values = true)]
    broker: Option<String>,
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Run the node and the four services, and restart any that is killed.
    Up,
    /// Run one service.
    Serve { service: String },
    /// Ask for books, once for each id. It is safe to repeat.
    Order {
        customer: String,
        #[arg(value_parser = value_parser!(u32).range(1..))]
        books: u32,
        #[arg(required = true)]
        ids: Vec<String>,
    },
    /// Check that the four databases agree.
    Books,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Err(error) = run(Arguments::parse()).await else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

async fn run(Arguments { data, port, broker, task }: Arguments) -> Result<()> {
    let hf = Handfast::builder(&format!("http://127.0.0.1:{port}")).build()?;
    let names = SERVICES.map(|service| service.name);
    match task {
        Task::Up => stage::up(&SERVICES, &data, port, broker.as_deref()).await,
        Task::Serve { service } => {
            let service = SERVICES.iter().find(|known| known.name == service);
            let service = service.ok_or(format!("the services are {}", names.join(", ")))?;
            service.run(&hf, &service.database(&data)?, broker.as_deref()).await
        }
        Task::Order { customer, books, ids } => {
            for id in ids {
                let order = json!({ "id": id, "customer": customer, "books": books });
                let event = NewEvent::new(format!("request-{id}"), "OrderRequested", &order)?;
                // This id becomes the `correlationid` of all that follows.
                let events = vec![NewEvent { id: Some(id), ..event }];
                hf.append_events(&mut AppendEvents { events, ..AppendEvents::default() }).await?;
            }
            Ok(())
        }
        Task::Books => books::audit(&data, &names),
    }
}
