//! `handfast barrier`: the table of services that use the barrier.

mod open_runs;
mod prune;

use handfast_client::barrier::{Dialect, schema};

use crate::{
    args::{Barrier, BarrierCommand, Database},
    exit::{Exit, Failure},
    output::Output,
};

pub async fn run(args: Barrier, output: &Output) -> Result<Exit, Failure> {
    let database = match args.command {
        BarrierCommand::Schema { database } => database,
        BarrierCommand::Prune(args) => return prune::run(args, output).await,
    };
    let dialect = match database {
        Database::Postgres => Dialect::Postgres,
        Database::Mysql => Dialect::Mysql,
        Database::Sqlite => Dialect::Sqlite,
    };
    output.data(&schema(dialect), |schema| (*schema).into());
    Ok(Exit::Ok)
}
