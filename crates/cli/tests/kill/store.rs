//! A PostgreSQL for the stores of one test. Each cluster has a schema in it.

use tokio_postgres::{NoTls, SimpleQueryMessage};
use xtask::{
    process::Interrupt,
    servers::{Options, POSTGRES, Server, Servers},
};

use super::{Result, world};

/// `None` if databases cannot be had here. To be used on this thread only, as the servers demand.
pub fn start() -> Option<Server> {
    world::has_databases().then(|| {
        // It never crashes, and hundreds of schemas are made in it.
        let arguments = ["-c", "fsync=off"].map(String::from).into();
        let options = Options { arguments, ..Options::of([&POSTGRES]) };
        Servers::start(&options, &Interrupt::default()).unwrap().0.remove(0)
    })
}

/// Runs statements, and returns the first column of their rows.
pub async fn sql(url: &str, statements: &str) -> Result<Vec<String>> {
    let said = |error| format!("{statements}: {error:?}");
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.map_err(said)?;
    tokio::spawn(connection);
    let messages = client.simple_query(statements).await.map_err(said)?;
    let first = |message: &SimpleQueryMessage| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    };
    Ok(messages.iter().filter_map(first).collect())
}
