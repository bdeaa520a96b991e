//! Transaction steps over the pools of sqlx.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use sqlx::{Connection as _, Executor, raw_sql};

use super::{Attempt, Driver, Failure, PROBE_TABLE, Running, Work, behind_barrier, result_of};

/// A macro, because the compiler knows only for a concrete driver that its futures can be sent.
macro_rules! driver {
    ($database:ty, $create_table:expr, $begin:expr) => {
        impl Driver for sqlx::Pool<$database> {
            type Connection = <$database as sqlx::Database>::Connection;

            fn install_barrier(self) -> BoxFuture<'static, Result<(), Failure>> {
                Box::pin(async move {
                    let mut connection = self.acquire().await?;
                    let mut result = Ok(());
                    // The first creation may meet a migration, which takes no lock.
                    for sql in [PROBE_TABLE, $create_table, PROBE_TABLE] {
                        match Executor::execute(&mut *connection, raw_sql(sql)).await {
                            Ok(_) => return Ok(()),
                            Err(error) if sql != PROBE_TABLE => result = Err(error.into()),
                            Err(_) => {}
                        }
                    }
                    result
                })
            }

            fn run(
                self,
                attempt: Arc<Attempt>,
                work: Box<dyn Work<Self::Connection>>,
            ) -> Running<'static> {
                Box::pin(async move {
                    let mut connection = self.acquire().await?;
                    // A dropped `begin` could return the connection to its pool in a transaction.
                    let mut tx = attempt.cancel.defer_during(connection.begin_with($begin)).await?;
                    let settled = behind_barrier(&mut tx, &attempt, work).await?;
                    attempt.cancel.defer_during(tx.commit()).await?;
                    result_of(settled)
                })
            }
        }
    };
}

#[cfg(feature = "barrier-sqlx-postgres")]
driver!(sqlx::Postgres, super::CREATE_IN_POSTGRES, "BEGIN");
#[cfg(feature = "barrier-sqlx-mysql")]
driver!(sqlx::MySql, crate::barrier::schema(crate::barrier::Dialect::Mysql), "BEGIN");
#[cfg(feature = "barrier-sqlx-sqlite")]
driver!(sqlx::Sqlite, crate::barrier::schema(crate::barrier::Dialect::Sqlite), "BEGIN IMMEDIATE");
