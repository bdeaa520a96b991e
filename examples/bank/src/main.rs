//! A bank made of events. docs/tutorials/examples.md shows how to run it.

mod account;
mod balances;
mod statement;

use std::process::ExitCode;

use chrono::NaiveDate;
use clap::{Parser, Subcommand};
use handfast_client::{
    Handfast,
    decider::{Error, Repository, Snapshots},
    projection::Failure,
};
use sqlx::PgPool;

use crate::{
    account::{Account, Command, Owner},
    balances::Balances,
};

/// A bank made of events.
#[derive(Parser)]
struct Bank {
    /// The node's address.
    #[arg(long, global = true, env = "HANDFAST_SERVER", default_value = "http://127.0.0.1:7400")]
    server: String,
    /// A name for this request. With the same name, it is done once.
    #[arg(long, global = true)]
    id: Option<String>,
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Open an account.
    Open { account: u64, owner: String },
    /// Pay cash into an account.
    Deposit { account: u64, cents: u32 },
    /// Move money between two accounts, in one transaction.
    Transfer { from: u64, to: u64, cents: u32 },
    /// Print the statement of a month.
    Statement {
        account: u64,
        /// last, this, or such as 2026-11.
        #[arg(long, default_value = "last", value_parser = statement::month)]
        month: NaiveDate,
    },
    /// Keep the view `balance` in a PostgreSQL database up to date.
    Project {
        /// Such as postgres://user@127.0.0.1/bank.
        #[arg(env = "DATABASE_URL", hide_env_values = true)]
        database: String,
        /// End when it has all events that are there now.
        #[arg(long)]
        once: bool,
    },
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();
    let Err(error) = run(Bank::parse()).await else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

async fn run(Bank { server, id, task }: Bank) -> Result<(), Failure> {
    let hf = Handfast::builder(&server).build()?;
    // Nothing happens if these versions are registered already.
    hf.add_schema(&serde_json::from_str(include_str!("../deposited.json"))?).await?;
    let accounts = hf.repository().with_snapshots("account-v1", Snapshots::EveryEvents(100));
    let id = id.unwrap_or_else(|| uuid::Uuid::now_v7().to_string());
    let stream = |number: u64| format!("account-{number}");
    match task {
        Task::Open { account, owner } => {
            let open = Command::Open(Owner { name: owner });
            book(&accounts, &id, &[(&stream(account), &open)]).await
        }
        Task::Deposit { account, cents } => {
            let deposit = Command::Deposit { cents, from: "cash".into() };
            book(&accounts, &id, &[(&stream(account), &deposit)]).await
        }
        Task::Transfer { from, to, cents } => {
            let withdraw = Command::Withdraw { cents, to: stream(to) };
            let deposit = Command::Deposit { cents, from: stream(from) };
            book(&accounts, &id, &[(&stream(from), &withdraw), (&stream(to), &deposit)]).await
        }
        Task::Statement { account, month } => {
            statement::print(&hf, &accounts, &stream(account), month).await
        }
        Task::Project { database, once } => {
            let projector = hf.projector(Balances, PgPool::connect(&database).await?);
            match once {
                true => println!("`balance` is at position {}", projector.catch_up().await?),
                false => projector.run().await?,
            }
            Ok(())
        }
    }
}

async fn book(
    accounts: &Repository<Account>,
    id: &str,
    commands: &[(&str, &Command)],
) -> Result<(), Failure> {
    let done = match accounts.execute_all(id, commands).await {
        Err(unknown @ Error::Unknown(_)) => Err(format!("{unknown}; run it again with --id {id}"))?,
        done => done?,
    };
    if done.repeated {
        println!("this was done before");
    }
    for (stream, account) in done.states {
        println!("{stream} has {} cents", account.cents);
    }
    Ok(())
}
