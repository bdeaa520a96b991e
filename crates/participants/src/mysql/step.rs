//! [Steps](crate::step) in MariaDB and MySQL. Their statements run as those of every branch do:
//! within XA, where the server refuses whatever would commit by itself. They are never prepared.

use handfast_core::{
    id::BranchId,
    vote::{
        Cause::{Passing, Request},
        Refusal, Vote,
    },
};
use mysql_async::Row;
use tokio::time::timeout;

use super::{
    Mysql,
    check::quoted,
    errors,
    finish::End,
    marker::{Marker, batch},
    sessions::{Session, Stopped},
    work::{Fault, Task, no_limit},
    xa,
};
use crate::{
    refusal::{self, refusal},
    step::{Attempt, Database, Dialect, Failure, SUFFIX, Steps, Texts},
};

impl Database for Mysql {
    const DIALECT: &'static Dialect = &Dialect {
        unhex: |digits| format!("X'{digits}'"),
        value_as_hex: "HEX(value)",
        unless_there: "ON DUPLICATE KEY UPDATE op = op",
        session: "CONNECTION_ID()",
        now_s: "UNIX_TIMESTAMP()",
        at_s: "UNIX_TIMESTAMP(at)",
        behind: |ended_s, branch| {
            format!("(ended_s > {ended_s} OR (ended_s = {ended_s} AND branch > '{branch}'))")
        },
    };

    fn steps(&self) -> &Steps {
        &self.steps
    }

    fn marker_table(&self) -> String {
        self.marker.name.clone()
    }

    async fn find_table(&self, make: bool) -> Result<Option<String>, Refusal> {
        let found = async |session: &mut Session| match find(session, &self.marker).await? {
            None if make => create(session, &self.marker).await.map(Some),
            found => found.transpose().map_err(unusable),
        };
        self.on_session(found).await
    }

    async fn commit_step(&self, attempt: &Attempt<'_>) -> Result<(), Failure> {
        let (step, id) = (attempt.step, &attempt.step.branch.id);
        let _running = self.branches.run_step(id);
        let task = Task::new(self, &step.branch, &step.sql, step.within, attempt.way());
        let worked = timeout(step.within, self.work(&task)).await.map_err(|_| {
            let why = format!("the statements did not end within {:?}", step.within);
            Failure::NotDone(refusal(refusal::TIMEOUT, Passing, why))
        })?;
        // No commit was sent, whatever the vote would mean for a branch that prepares.
        let (mut session, ..) = worked.map_err(|prepared| match prepared.vote {
            Vote::No(why) | Vote::Lost(why) => Failure::NotDone(why),
            Vote::Yes(_) | Vote::ReadOnly => Failure::Unknown("it ended by itself".into()),
        })?;
        let output = attempt.keep_output();
        let before = 2 + usize::from(!output.is_empty());
        let text = format!(
            "{}, timestamp = DEFAULT; {output}XA END {}; {}; {}",
            no_limit(session.server),
            xa::xid(id),
            End::CommitOnePhase.command(id),
            xa::UNLOCK
        );
        // From here on it must not be killed when it is dropped: it may be committing.
        session.works_on(None);
        match timeout(self.finish_timeout, session.batch(&text)).await {
            Ok(Ok(_)) => {
                session.give_back();
                Ok(())
            }
            Ok(Err(Stopped { done, error })) if done < before && !error.is_fatal() => {
                Err(Failure::NotDone(task.refuse(session, errors::refused(&error)).await))
            }
            Ok(Err(stopped)) => Err(Failure::Unknown(errors::in_words(&stopped.error))),
            Err(_) => Err(Failure::Unknown(format!("no answer within {:?}", self.finish_timeout))),
        }
    }

    async fn run_own(&self, text: &str) -> Result<Texts, Refusal> {
        let lock_s = self.lock_timeout.as_secs().clamp(1, 3600);
        let text = format!(
            "SET innodb_lock_wait_timeout = {lock_s}; START TRANSACTION; {text}; \
             COMMIT AND NO CHAIN NO RELEASE"
        );
        let run = async |session: &mut Session| {
            takes_writes(session).await?;
            let row = |row: &Row| (0..row.len()).map(|at| row.get_opt(at)?.ok()).collect();
            Ok(batch(session, &text).await?.iter().flatten().map(row).collect())
        };
        self.on_session(run).await
    }

    async fn evict(&self, branch: &BranchId) {
        let evict = async |session: &mut Session| xa::kill_owner(session, branch).await;
        drop(self.ask(evict).await);
    }
}

impl Mysql {
    /// Does something that may be repeated. It may wait for locks, so it takes no session of those
    /// that finish branches.
    async fn on_session<T>(
        &self,
        task: impl AsyncFnOnce(&mut Session) -> Result<T, Fault> + Clone,
    ) -> Result<T, Refusal> {
        loop {
            let mut session = self.sessions.work().await?;
            match task.clone()(&mut session).await {
                Err(Fault::Dead(_)) if session.reused => self.sessions.forget_idle(),
                answer => {
                    session.give_back();
                    return answer.map_err(Fault::refusal);
                }
            }
        }
    }
}

/// An administrator's session could write even to a read-only server.
async fn takes_writes(session: &mut Session) -> Result<(), Fault> {
    match session.takes_writes().await? {
        true => Ok(()),
        false => Err(Fault::Refused(refusal::read_only("read_only"))),
    }
}

/// The table's full name, or why it cannot be used; `None` if there is none that our user sees.
pub(super) async fn find(
    session: &mut Session,
    marker: &Marker,
) -> Result<Option<Result<String, String>>, Stopped> {
    // Marks must roll back with their step, and without the key a step could be done twice.
    let ours = format!("table_schema = DATABASE() AND table_name = '{}{SUFFIX}'", marker.table);
    let look = format!(
        "SELECT engine, (SELECT GROUP_CONCAT(column_name ORDER BY seq_in_index) \
         FROM information_schema.statistics WHERE {ours} AND index_name = 'PRIMARY') \
         FROM information_schema.tables WHERE {ours}"
    );
    let (sets, table) = (session.batch(&look).await?, name(marker));
    if sets.iter().all(Vec::is_empty) {
        return Ok(None);
    }
    let is = |at, wanted| xa::cell::<String>(&sets, at).is_some_and(|told| told == wanted);
    if !is(0, "InnoDB") || !is(1, "branch,op") {
        return Ok(Some(Err(format!(
            "{table} is not an InnoDB table with the key (branch, op); it must match this \
             definition: {}",
            definition(&table)
        ))));
    }
    let tries = format!(
        "EXPLAIN INSERT INTO {table} (branch, op, gid, value) VALUES ('', '', '', NULL); \
         EXPLAIN UPDATE {table} SET ended_s = 0 WHERE branch = ''; \
         EXPLAIN DELETE FROM {table} WHERE branch = ''"
    );
    match session.batch(&tries).await {
        Err(stopped) if lacks_right(&stopped) => {
            let why = errors::in_words(&stopped.error);
            Ok(Some(Err(format!("{why}; {}", grant(session, &table).await?))))
        }
        Err(stopped) if stopped.error.is_fatal() => Err(stopped),
        _ => Ok(Some(Ok(table))),
    }
}

async fn create(session: &mut Session, marker: &Marker) -> Result<String, Fault> {
    takes_writes(session).await?;
    let table = name(marker);
    let make = definition(&table);
    match session.batch(&make).await {
        Err(stopped) if lacks_right(&stopped) => {
            let (why, grant) = (errors::in_words(&stopped.error), grant(session, &table).await?);
            return Err(unusable(format!("{why}; an administrator can run: {make}; {grant}")));
        }
        made => made?,
    };
    let gone = || Fault::Refused(refusal(refusal::SQL_ERROR, Passing, format!("{table} is gone")));
    find(session, marker).await?.ok_or_else(gone)?.map_err(unusable)
}

fn lacks_right(stopped: &Stopped) -> bool {
    let why = errors::refused(&stopped.error);
    why.code == refusal::PERMISSION && why.cause == Request
}

fn unusable(why: String) -> Fault {
    Fault::Refused(refusal(refusal::PERMISSION, Request, why))
}

fn name(marker: &Marker) -> String {
    format!("{}{SUFFIX}`", &marker.name[..marker.name.len() - 1])
}

fn definition(table: &str) -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {table} (branch VARCHAR(64), op VARCHAR(24), \
         gid VARCHAR(64) NOT NULL, value MEDIUMBLOB, \
         at DATETIME NOT NULL DEFAULT CURRENT_TIMESTAMP, ended_s BIGINT NOT NULL DEFAULT 0, \
         PRIMARY KEY (branch, op), KEY (ended_s, branch)) \
         ENGINE = InnoDB CHARACTER SET ascii COLLATE ascii_bin"
    )
}

async fn grant(session: &mut Session, table: &str) -> Result<String, Stopped> {
    let user: Option<String> = xa::cell(&session.batch("SELECT CURRENT_USER()").await?, 0);
    let user = quoted(&user.unwrap_or_default());
    Ok(format!("GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {user}"))
}
