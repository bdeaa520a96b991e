//! `handfast store`: the PostgreSQL of a cluster.

use handfast_node::config::StoreConfig;
use handfast_postgres::{StoreSettings, schema_sql};
use handfast_server::cluster::store_settings;

use crate::{
    args::{Store, StoreAt, StoreCommand},
    exit::{Exit, Failure},
    output::Output,
};

pub fn run(args: Store, output: &Output) -> Result<Exit, Failure> {
    let StoreCommand::Schema { schema, spread, migrate } = args.command;
    let sql = if spread {
        handfast_postgres::spread_sql(&schema)
    } else if migrate {
        handfast_postgres::migration_sql(&schema)
    } else {
        format!("BEGIN;\n\n{}\nCOMMIT;\n", schema_sql(&schema))
    };
    output.data(&sql, Clone::clone);
    Ok(Exit::Ok)
}

/// The settings of the store, from the flags, the variables and the file.
pub fn settings(at: &StoreAt) -> Result<StoreSettings, Failure> {
    let url = at.url.iter().map(|url| Ok(("store.url".into(), url.clone())));
    let set = at.set.iter().map(|setting| setting.clone().parts("--set"));
    let flags = url.chain(set).collect::<Result<Vec<_>, _>>()?;
    let file = at.config.clone().or_else(|| std::env::var_os("HANDFAST_CONFIG").map(Into::into));
    let config = StoreConfig::load(file.as_deref(), super::settings(), &flags);
    Ok(store_settings(&config.map_err(|error| Failure::new(Exit::Usage, error.to_string()))?))
}
