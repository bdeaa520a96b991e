//! The barrier for tokio-postgres.

use tokio_postgres::{
    SimpleQueryMessage,
    error::SqlState,
    types::{ToSql, Type},
};

use super::{
    Call, Connection, Error, PRUNE_MAX, Row, Transaction,
    sql::POSTGRES,
    table_locks::{
        AFTER_FAILURE, CHECK, CHECK_AND_TAKE_BACK, CONFLICT, MARK, MAY_HAVE_CONFLICTED, WATCH,
        WRITE,
    },
};
use crate::session::table_locks::has_one_snapshot;

impl Connection for tokio_postgres::Client {
    type Ref<'t> = &'t Self;
}

impl Transaction for tokio_postgres::Transaction<'_> {
    type Connection = tokio_postgres::Client;

    fn connection(&mut self) -> &tokio_postgres::Client {
        self.client()
    }

    async fn claim(&mut self, call: &Call, now_ms: i64) -> Result<Row, Error> {
        let params: [(&(dyn ToSql + Sync), Type); 3] =
            [(&call.gid(), Type::TEXT), (&call.branch(), Type::TEXT), (&now_ms, Type::INT8)];
        let row = self.query_typed_one(POSTGRES.claim, &params).await.map_err(failed)?;
        Ok(Row {
            begun: row.try_get(0).map_err(failed)?,
            begun_answer: row.try_get(1).map_err(failed)?,
            ended: row.try_get(2).map_err(failed)?,
            ended_answer: row.try_get(3).map_err(failed)?,
        })
    }

    async fn write(&mut self, call: &Call, row: &Row) -> Result<(), Error> {
        let params: [(&(dyn ToSql + Sync), Type); 7] = [
            (&row.begun, Type::TEXT),
            (&row.begun_answer, Type::BYTEA),
            (&row.ended, Type::TEXT),
            (&row.ended_answer, Type::BYTEA),
            (&call.gid(), Type::TEXT),
            (&call.branch(), Type::TEXT),
            (&call.claim_ms, Type::INT8),
        ];
        let written = self.query_typed(WRITE.as_str(), &params).await.map_err(failed)?;
        let is_watched = match written.as_slice() {
            [written] => written.try_get::<_, bool>(1).map_err(failed)?,
            _ => return Err(Error::Ended),
        };
        if is_watched {
            self.batch_execute(CHECK.as_str()).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn mark(&mut self) -> Result<(), Error> {
        let messages = self.simple_query(MARK.as_str()).await.map_err(failed)?;
        let level = messages.iter().find_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0),
            _ => None,
        });
        let has_snapshot = level.is_some_and(has_one_snapshot);
        if has_snapshot {
            self.batch_execute(WATCH.as_str()).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn take_back(&mut self) -> Result<(), Error> {
        let Err(error) = self.batch_execute(CHECK_AND_TAKE_BACK.as_str()).await else {
            return Ok(());
        };
        self.batch_execute(POSTGRES.take_back).await.map_err(failed)?;
        match error.code().map(SqlState::code) {
            Some(CONFLICT) => Err(failed(error)),
            Some(AFTER_FAILURE) => {
                let row = self.query_typed_one(MAY_HAVE_CONFLICTED, &[]).await.map_err(failed)?;
                if row.try_get(0).map_err(failed)? { Err(Error::PossibleConflict) } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }

    async fn prune(&mut self, before_ms: i64) -> Result<u64, Error> {
        let params: [(&(dyn ToSql + Sync), Type); 2] =
            [(&before_ms, Type::INT8), (&(PRUNE_MAX as i64), Type::INT8)];
        let gone = self.query_typed(POSTGRES.prune, &params).await.map_err(failed)?;
        Ok(gone.len() as u64)
    }
}

fn failed(error: tokio_postgres::Error) -> Error {
    Error::Database(error.into())
}
