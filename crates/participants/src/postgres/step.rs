//! [Steps](crate::step) in PostgreSQL. Their statements run as those of every branch do.

use handfast_core::{
    id::BranchId,
    vote::{
        Cause::{Passing, Request},
        Refusal, Vote,
    },
};
use tokio::time::timeout;
use tokio_postgres::{Client, SimpleQueryRow};

use super::{
    Postgres,
    errors::Fault,
    marker::{Marks, rows},
    session::Session,
};
use crate::{
    refusal::{self, refusal},
    step::{Attempt, Database, Dialect, Failure, SUFFIX, Steps, Texts},
};

impl Database for Postgres {
    const DIALECT: &'static Dialect = &Dialect {
        unhex: |digits| format!("pg_catalog.decode('{digits}', 'hex')"),
        value_as_hex: "encode(value, 'hex')",
        unless_there: "ON CONFLICT (branch, op) DO NOTHING",
        session: "pg_backend_pid()",
        now_s: "extract(epoch FROM now())::bigint",
        at_s: "extract(epoch FROM at)::bigint",
        behind: |ended_s, branch| format!("(ended_s, branch) > ({ended_s}, '{branch}')"),
    };

    fn steps(&self) -> &Steps {
        &self.steps
    }

    fn marker_table(&self) -> String {
        self.pool.shared.marks.quoted()
    }

    async fn find_table(&self, make: bool) -> Result<Option<String>, Refusal> {
        let marks = &self.pool.shared.marks;
        let found = async |session: &Session| match find(session.client(), marks).await? {
            None if make => create(session, marks).await.map(Some),
            found => found.transpose().map_err(unusable),
        };
        self.on_session(found).await
    }

    async fn commit_step(&self, attempt: &Attempt<'_>) -> Result<(), Failure> {
        let step = attempt.step;
        let _running = self.branches.run_step(&step.branch.id);
        let worked = self.work(&step.branch, &step.sql, step.within, attempt.way()).await;
        // No commit was sent, whatever the vote would mean for a branch that prepares.
        let (lease, _) = worked.map_err(|prepared| match prepared.vote {
            Vote::No(why) | Vote::Lost(why) => Failure::NotDone(why),
            Vote::Yes(_) | Vote::ReadOnly => Failure::Unknown("it ended by itself".into()),
        })?;
        let last = format!("{}{}", lease.session.reset(), attempt.keep_output());
        match timeout(self.finish_timeout, lease.session.commit_after(&last)).await {
            Ok(Ok(cleaning)) => {
                self.pool.give_back(lease, Some(cleaning));
                Ok(())
            }
            // Other errors may come from a pooler that has lost the server's answer.
            Ok(Err(fault)) if matches!(fault.state().get(..2), Some("23" | "25" | "40" | "42")) => {
                let cleaning = lease.session.clean(true);
                self.pool.give_back(lease, Some(cleaning));
                Err(Failure::NotDone(fault.refusal()))
            }
            Ok(Err(fault)) => Err(Failure::Unknown(fault.message())),
            Err(_) => Err(Failure::Unknown(format!("no answer within {:?}", self.finish_timeout))),
        }
    }

    async fn run_own(&self, text: &str) -> Result<Texts, Refusal> {
        let text = format!("BEGIN ISOLATION LEVEL READ COMMITTED READ WRITE; {text}; COMMIT");
        let run = async |session: &Session| {
            if !session.takes_writes().await? {
                return Err(Fault::read_only());
            }
            let answers = session.client().simple_query(&text).await?;
            session.confirm_warned().await?;
            let row = |row: &SimpleQueryRow| {
                (0..row.len()).map(|at| row.get(at).map(str::to_owned)).collect()
            };
            Ok(rows(&answers).map(row).collect())
        };
        self.on_session(run).await
    }

    async fn evict(&self, branch: &BranchId) {
        drop(self.ask(async |session: &Session| session.evict(branch, true).await).await);
    }
}

impl Postgres {
    /// Does something that may be repeated. It may wait for locks, so it takes no session of those
    /// that finish branches.
    async fn on_session<T>(
        &self,
        task: impl AsyncFnOnce(&Session) -> Result<T, Fault> + Clone,
    ) -> Result<T, Refusal> {
        loop {
            let lease = self.pool.work().await.map_err(Fault::refusal)?;
            match task.clone()(&lease.session).await {
                Ok(answer) => {
                    self.pool.give_back(lease, None);
                    return Ok(answer);
                }
                Err(Fault::Broken(_)) if lease.reused => {}
                Err(fault) => return Err(fault.refusal()),
            }
        }
    }
}

/// The table's full name, or why it cannot be used; `None` if there is none.
pub(super) async fn find(
    client: &Client,
    marks: &Marks,
) -> Result<Option<Result<String, String>>, Fault> {
    // A crash empties unlogged tables, and without the key a step could be done twice.
    let look = format!(
        "SELECT format('%I.%I', n.nspname, c.relname), quote_ident(current_user), \
         c.relkind = 'r' AND c.relpersistence = 'p' AND EXISTS (SELECT FROM pg_constraint k \
         WHERE k.conrelid = c.oid AND pg_get_constraintdef(k.oid) = 'PRIMARY KEY (branch, op)'), \
         has_table_privilege(c.oid, 'select') AND has_table_privilege(c.oid, 'insert') \
         AND has_table_privilege(c.oid, 'update') AND has_table_privilege(c.oid, 'delete') \
         FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace \
         WHERE c.oid = to_regclass('{}')",
        name(marks)
    );
    let answers = client.simple_query(&look).await?;
    let Some(row) = rows(&answers).next() else { return Ok(None) };
    let (table, user) = (row.get(0).unwrap_or_default(), row.get(1).unwrap_or_default());
    Ok(Some(match (row.get(2), row.get(3)) {
        (Some("t"), Some("t")) => Ok(table.into()),
        (Some("t"), _) => Err(format!("user {user} lacks rights; {}", grant(table, user))),
        _ => Err(format!(
            "{table} is not a logged table with the key (branch, op); it must match this \
             definition: {}",
            definition(table)
        )),
    }))
}

async fn create(session: &Session, marks: &Marks) -> Result<String, Fault> {
    if !session.takes_writes().await? {
        return Err(Fault::read_only());
    }
    let (client, table) = (session.client(), name(marks));
    let make = definition(&table);
    let made = client.batch_execute(&format!("BEGIN READ WRITE; {make}; COMMIT")).await;
    let made = made.map_err(Fault::from);
    if made.is_err() {
        client.batch_execute("ROLLBACK").await?;
    }
    // Another session may have made it at the same time.
    match (find(client, marks).await?, made) {
        (Some(found), _) => found.map_err(unusable),
        (None, Err(fault)) if fault.state() == "42501" => {
            let user: String = client.query_one_scalar("SELECT quote_ident(user)", &[]).await?;
            let (why, grant) = (fault.message(), grant(&table, &user));
            Err(unusable(format!("{why}; an administrator can run: {make}; {grant}")))
        }
        (None, Err(fault)) => Err(fault),
        (None, Ok(())) => Err(Fault::ours(refusal::SQL_ERROR, Passing, format!("{table} is gone"))),
    }
}

fn unusable(why: String) -> Fault {
    Fault::Refused { state: String::new(), refusal: refusal(refusal::PERMISSION, Request, why) }
}

fn name(marks: &Marks) -> String {
    let marker = marks.quoted();
    format!("{}{SUFFIX}\"", &marker[..marker.len() - 1])
}

fn definition(table: &str) -> String {
    format!(
        "CREATE TABLE {table} (branch text, op text, gid text NOT NULL, value bytea, \
         at timestamptz NOT NULL DEFAULT now(), ended_s bigint NOT NULL DEFAULT 0, \
         PRIMARY KEY (branch, op)); CREATE INDEX ON {table} (ended_s, branch)"
    )
}

fn grant(table: &str, user: &str) -> String {
    format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {user}")
}
