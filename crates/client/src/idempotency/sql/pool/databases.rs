//! The databases whose pools are stores.

use sqlx::error::DatabaseError;

use super::{Database, Local, Pending};
use crate::{
    barrier::{Call, Transaction},
    idempotency::sql::record::{self, Record},
    wire::KeyEnd,
};

macro_rules! database {
    ($database:ty, $begin:expr, $is_contention:expr) => {
        impl Database for $database {
            const BEGIN: &'static str = $begin;

            fn read<'t>(
                call: &'t Call,
                tx: &'t mut Local<Self>,
                now: u64,
            ) -> Pending<'t, Option<Record>> {
                Box::pin(record::read(call, tx, now))
            }

            fn write<'t>(
                call: &'t Call,
                tx: &'t mut Local<Self>,
                end: KeyEnd,
                record: &'t Record,
            ) -> Pending<'t, ()> {
                Box::pin(record::write(call, tx, end, record))
            }

            fn mark(tx: &mut Local<Self>) -> Pending<'_, ()> {
                Box::pin(Transaction::mark(tx))
            }

            fn is_contention(error: &dyn DatabaseError) -> bool {
                $is_contention(error)
            }
        }
    };
}

// Serialization failures, deadlocks, and waits that were longer than `lock_timeout`.
#[cfg(feature = "barrier-sqlx-postgres")]
database!(sqlx::Postgres, "BEGIN", |error: &dyn DatabaseError| {
    matches!(error.code().as_deref(), Some("40001" | "40P01" | "55P03"))
});

// Serialization failures, waits that were longer than `innodb_lock_wait_timeout`, and deadlocks.
#[cfg(feature = "barrier-sqlx-mysql")]
database!(sqlx::MySql, "BEGIN", |error: &dyn DatabaseError| {
    let error = error.try_downcast_ref::<sqlx::mysql::MySqlDatabaseError>();
    matches!(error.map(|error| error.number()), Some(1020 | 1205 | 1213))
});

// A claim never waits here: whoever can begin has the only right to write.
#[cfg(feature = "barrier-sqlx-sqlite")]
database!(sqlx::Sqlite, "BEGIN IMMEDIATE", |_| false);
