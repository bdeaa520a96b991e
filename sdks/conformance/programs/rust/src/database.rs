//! One pool for each database.

use std::{collections::HashMap, sync::Arc};

use handfast_client::barrier::Dialect;
use parking_lot::Mutex;
use sqlx::{MySqlPool, PgPool};

use crate::Result;

#[derive(Clone)]
pub enum Pool {
    Postgres(PgPool),
    Mysql(MySqlPool),
}

/// Runs the same code with either kind of pool. Generic code would have more bounds than lines.
macro_rules! either {
    ($any:expr, $pool:ident => $code:expr) => {
        match $any {
            crate::database::Pool::Postgres($pool) => $code,
            crate::database::Pool::Mysql($pool) => $code,
        }
    };
}
pub(crate) use either;

/// Runs statements on a connection. At the first error, it returns from the function, unless it is
/// told to swallow errors.
macro_rules! execute {
    ($connection:expr, $statements:expr) => {
        execute!($connection, $statements, false)
    };
    ($connection:expr, $statements:expr, $swallow:expr) => {
        for statement in $statements {
            let statement = sqlx::raw_sql(sqlx::AssertSqlSafe(statement.to_string()));
            let done = sqlx::Executor::execute(&mut *$connection, statement).await;
            if !$swallow {
                done?;
            }
        }
    };
}
pub(crate) use execute;

#[derive(Clone, Default)]
pub struct Pools(Arc<Mutex<HashMap<String, Pool>>>);

impl Pools {
    pub fn of(&self, url: &str) -> Result<Pool> {
        let mut pools = self.0.lock();
        if let Some(pool) = pools.get(url) {
            return Ok(pool.clone());
        }
        let pool = match url.starts_with("mysql:") {
            true => Pool::Mysql(MySqlPool::connect_lazy(url)?),
            false => Pool::Postgres(PgPool::connect_lazy(url)?),
        };
        pools.insert(url.into(), pool.clone());
        Ok(pool)
    }

    /// The pool of a database that has the tables of `schema`.
    pub async fn with(&self, url: &str, schema: fn(Dialect) -> &'static str) -> Result<Pool> {
        let pool = self.of(url)?;
        let schema = schema(match pool {
            Pool::Postgres(_) => Dialect::Postgres,
            Pool::Mysql(_) => Dialect::Mysql,
        });
        either!(&pool, pool => sqlx::raw_sql(schema).execute(pool).await.map(drop))?;
        Ok(pool)
    }
}
