//! Transfers between two banks, with the node inside the program.
//!
//! Each transfer is a saga: a debit, a credit, and an event. Kill the program at any moment and
//! start it again: the node finishes what was begun, and no transfer happens twice.

mod bank;

use std::{fs, path::PathBuf, process::ExitCode};

use clap::Parser;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use handfast_client::{
    Handfast, Outcome,
    wire::{AckWhen, EventFilter},
};
use handfast_embedded::{Node, Settings};

use self::bank::{Bank, OPENING};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The number of transfers at the same time.
const AT_ONCE: usize = 8;

/// Transfers between two banks, with the node inside the program.
#[derive(Parser)]
struct Arguments {
    /// Where the node and the banks keep their data.
    directory: PathBuf,
    /// Makes the transfers with the numbers 1 to this, unless they are made already.
    #[arg(long, default_value_t = 100)]
    transfers: i64,
}

#[tokio::main]
async fn main() -> ExitCode {
    let Err(error) = run(Arguments::parse()).await else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

async fn run(Arguments { directory, transfers }: Arguments) -> Result<(), Error> {
    fs::create_dir_all(&directory)?;
    let north = Bank::open(&directory.join("north.db"))?;
    let south = Bank::open(&directory.join("south.db"))?;
    let settings = Settings::directory(directory.join("handfast"))
        .resource("north", north.serve().await?)
        .resource("south", south.serve().await?);
    let node = Node::open(settings).await?;
    // With a dedicated node: Handfast::builder("http://127.0.0.1:7400").build()?
    let hf = node.client();

    let work = async {
        let all = stream::iter(1..=transfers).map(|number| transfer(&hf, number));
        all.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
        audit(&hf, &north, &south).await
    };
    let result = tokio::select! {
        result = work => result,
        failure = node.failed() => Err(failure.into()),
    };
    node.close().await;
    result
}

/// The number is the gid, and decides the content. So a repeated transfer is the same transaction.
async fn transfer(hf: &Handfast, number: i64) -> Result<(), Error> {
    let (from, to) = if number % 2 == 0 { ("north", "south") } else { ("south", "north") };
    // Every seventh is more than a bank takes, so its debit is undone.
    let amount = if number % 7 == 0 { bank::CREDIT_MAX + 1 } else { 1 + number % 50 };
    let northwards = if to == "north" { amount } else { -amount };
    let (take, give) = (format!("POST /book/-{amount}"), format!("POST /book/{amount}"));
    let gid = format!("transfer-{number}");
    let ending = loop {
        let transaction = hf
            .transaction(&gid)
            .step("debit", from, take.as_str())
            .undo(give.as_str())
            .step("credit", to, give.as_str())
            .undo(take.as_str())
            .event("record", &gid, "Transferred", northwards)
            .ack(AckWhen::Applied);
        match transaction.run().await? {
            Outcome::Committed(_) => break "committed",
            Outcome::Aborted(_) => break "aborted",
            Outcome::Unknown(_) => {}
        }
    };
    println!("{gid} {ending}");
    Ok(())
}

/// Checks that each bank has what the events say.
async fn audit(hf: &Handfast, north: &Bank, south: &Bank) -> Result<(), Error> {
    let (mut events, mut count, mut moved) = (hf.events(EventFilter::default()), 0, 0);
    while let Some(event) = events.try_next().await? {
        (count, moved) = (count + 1, moved + event.data.read::<i64>()?);
    }
    let (north, south) = (north.balance()?, south.balance()?);
    if (north, south) != (OPENING + moved, OPENING - moved) {
        return Err(format!("{moved} went north, but north has {north} and south {south}").into());
    }
    println!("the books are right: {count} transfers, north has {north}, south has {south}");
    Ok(())
}
