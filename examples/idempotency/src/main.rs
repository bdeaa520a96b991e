//! One of the services, to try it: `cargo run -p handfast-example-idempotency -- transaction`.

use std::{path::PathBuf, process::ExitCode};

use axum::{Router, routing::get};
use clap::{Parser, ValueEnum};
use handfast_client::barrier::{Dialect, schema};
use handfast_example_idempotency::{Shop, events, lease, transaction, unique};
use handfast_example_kit::end;
use tokio::net::TcpListener;

/// A shop that takes payments, each of them once: POST /payments with an Idempotency-Key, and a
/// body such as {"account": "alice", "amount": 5}.
#[derive(Parser)]
#[command(max_term_width = 100)]
struct Cli {
    /// How it recognises a repeated request.
    pattern: Pattern,
    /// The address to listen on.
    #[arg(long, default_value = "127.0.0.1:8001")]
    listen: String,
    /// The file with its books.
    #[arg(long, default_value = "shop.db")]
    data: PathBuf,
    /// The address of a printer for receipts: it gets a text, and closes the connection when it has
    /// printed it.
    #[arg(long, value_name = "HOST:PORT")]
    printer: Option<String>,
    /// The server for the pattern `lease`.
    #[arg(long, value_name = "URL", default_value = "redis://127.0.0.1:6379")]
    redis: String,
}

#[derive(Clone, Copy, ValueEnum)]
enum Pattern {
    /// A unique constraint.
    Unique,
    /// The record commits in the same transaction as the work.
    Transaction,
    /// A lease in Redis.
    Lease,
    /// Events with unique ids.
    Events,
}

#[tokio::main]
async fn main() -> ExitCode {
    end(serve(Cli::parse()).await.map(|()| true).map_err(|error| error.to_string()))
}

async fn serve(cli: Cli) -> Result<(), Box<dyn std::error::Error>> {
    let tables = match cli.pattern {
        Pattern::Unique => unique::SCHEMA,
        Pattern::Transaction => transaction::SCHEMA,
        Pattern::Lease => lease::SCHEMA,
        Pattern::Events => events::SCHEMA,
    };
    let shop = Shop::open(&cli.data, tables, cli.printer).await?;
    let routes: Router = match cli.pattern {
        Pattern::Unique => unique::routes(shop),
        Pattern::Transaction => {
            sqlx::raw_sql(schema(Dialect::Sqlite)).execute(&shop.books).await?;
            transaction::routes(shop)?
        }
        Pattern::Lease => lease::routes(shop, &cli.redis)?,
        Pattern::Events => events::routes(shop),
    };
    let listener = TcpListener::bind(&cli.listen).await?;
    axum::serve(listener, routes.route("/readyz", get(|| async {}))).await?;
    Ok(())
}
