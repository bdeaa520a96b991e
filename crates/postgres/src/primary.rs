//! Which server is the primary. After a promotion the former one may stay up, and answer reads.

use tokio_postgres::Row;

/// A server, by the time of its start. One address may lead to several servers in turn.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ServerId(u64);

impl ServerId {
    /// From a row whose column `server` is `date_part('epoch', pg_postmaster_start_time())`.
    pub(crate) fn of(row: &Row) -> Self {
        Self(row.get::<_, f64>("server").to_bits())
    }
}

/// The server that was last seen to work. Every connection follows it before it is used.
#[derive(Clone, Copy)]
pub(crate) struct Primary {
    pub host: usize,
    pub server: ServerId,
}
