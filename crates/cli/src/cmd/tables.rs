//! `handfast tables`: all tables that the SDKs keep in an application's database.

use handfast_client::{
    barrier::{self, Dialect},
    fence, tables,
    wire::outbox::{MYSQL_SCHEMA, POSTGRES_SCHEMA},
};

use crate::{args::Database, exit::Exit, output::Output};

pub fn run(database: Database, output: &Output) -> Exit {
    let (dialect, outbox) = match database {
        Database::Postgres => (Dialect::Postgres, Some(POSTGRES_SCHEMA)),
        Database::Mysql => (Dialect::Mysql, Some(MYSQL_SCHEMA)),
        Database::Sqlite => (Dialect::Sqlite, None),
    };
    let projections =
        format!("-- How far each read model has come.\n{};", tables::of_projections(dialect));
    let others = [barrier::schema(dialect), fence::schema(dialect), &projections];
    let all: Vec<&str> = outbox.into_iter().chain(others).map(str::trim_end).collect();
    output.data(&(all.join("\n\n") + "\n"), String::clone);
    Exit::Ok
}
