//! SQL steps: statements that commit at once, and exactly once.
//!
//! A do or an undo first inserts its **mark**, in the local transaction of its statements. The
//! table's key lets only one such transaction commit, from whatever node. An undo that finds no
//! mark of the do leaves one itself, which **bars** the do.
//!
//! A repeat fails at its mark. Edited statements may fail even before it. So no refusal is passed
//! on until the marks have been read: they alone say what has happened.

mod compare;
mod marks;
mod prune;

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, Cluster, RunId},
    plan::Verb,
    vote::{Cause, Proof, Refusal, Reply, RetryAfter},
    work::Sql,
};
use parking_lot::Mutex;
use tokio::time::timeout;

pub use self::compare::EndedStep;
use self::marks::{DO, Found, Marks, OUTPUT, UNDO};
pub(crate) use self::{
    compare::compare,
    marks::{Dialect, SUFFIX},
    prune::prune,
};
use crate::{
    Branch, Finding, Level, Settings,
    output::Output,
    refusal::{self, bounded, refusal},
    sql::{Ending, Way},
};

/// The output of statements that return nothing. It takes no row.
const NO_ROWS: &str = "{}";

/// One try of a step's do or undo, or of a delivery, in a database.
#[derive(Clone, Debug)]
pub struct SqlStep {
    /// The branch. Its id alone says whether the step is done; the statements have no part in that.
    pub branch: Branch,
    /// [`Verb::Do`], [`Verb::Undo`] or [`Verb::Deliver`].
    pub verb: Verb,
    /// The statements, with their parameters filled in.
    pub sql: Sql,
    /// Most time for the statements, waiting for a free connection included.
    pub within: Duration,
    /// For a do: if it is refused, bar every other try of it, so that the refusal holds for good.
    /// Needed where an earlier try may still arrive. Wrong where the do is tried again after a
    /// refusal.
    pub refusal_is_final: bool,
    /// For a do: a fault pauses it, and so bars nothing. It must run when the fault is mended.
    pub pauses_at_fault: bool,
    /// For an undo: its do is known to be done. A missing mark is then a case for an operator.
    pub is_known_done: bool,
    /// The item's place in its list, if the branch has one. Each item has marks of its own, and
    /// only one of them may run at a time.
    pub item: Option<u16>,
}

impl SqlStep {
    /// A try of whose earlier ones nothing is said.
    pub fn new(branch: Branch, verb: Verb, sql: Sql, within: Duration) -> Self {
        Self {
            branch,
            verb,
            sql,
            within,
            refusal_is_final: false,
            pauses_at_fault: false,
            is_known_done: false,
            item: None,
        }
    }
}

/// Tells whether a run has not finished yet.
pub type IsOpen = Arc<dyn Fn(RunId) -> bool + Send + Sync>;

/// Rows of text.
pub(crate) type Texts = Vec<Vec<Option<String>>>;

/// What steps need of a database.
pub(crate) trait Database {
    const DIALECT: &'static Dialect;

    fn steps(&self) -> &Steps;

    /// The name of the marker table, quoted.
    fn marker_table(&self) -> String;

    /// The full name of the table of steps, if it is there or is to be made.
    async fn find_table(&self, make: bool) -> Result<Option<String>, Refusal>;

    /// Runs the mark, the statements and the row of the output in one transaction, and commits it.
    async fn commit_step(&self, attempt: &Attempt<'_>) -> Result<(), Failure>;

    /// Runs commands of ours in one transaction, read committed, and commits it durably.
    async fn run_own(&self, text: &str) -> Result<Texts, Refusal>;

    /// Ends the sessions that work on a branch, if it can.
    async fn evict(&self, branch: &BranchId);
}

/// Why a try did not commit.
pub(crate) enum Failure {
    /// This try certainly did not, and never will.
    NotDone(Refusal),
    /// Its commit was sent.
    Unknown(String),
}

/// The steps of one resource.
pub(crate) struct Steps {
    /// The table's full name, once it is found fit.
    table: Mutex<Option<Arc<str>>>,
    cluster: Cluster,
    pub(crate) starts: crate::marks::Starts,
    /// Most time of commands of ours, with the connection they may need.
    own_timeout: Duration,
}

impl Steps {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            table: Mutex::default(),
            cluster: settings.cluster.clone(),
            starts: crate::marks::Starts::new(settings.start),
            own_timeout: settings.connect_timeout + settings.statement_timeout,
        }
    }

    /// Waits for commands of ours. If they are refused, the table is looked at again next time.
    async fn ask<T>(&self, asked: impl Future<Output = Result<T, Refusal>>) -> Result<T, Refusal> {
        let answer = timeout(self.own_timeout, asked).await.unwrap_or_else(|_| {
            let why = format!("the marks of steps were not read within {:?}", self.own_timeout);
            Err(refusal(refusal::TIMEOUT, Cause::Passing, why))
        });
        if answer.as_ref().is_err_and(|why| why.cause != Cause::Passing) {
            *self.table.lock() = None;
        }
        answer
    }
}

async fn table(db: &impl Database, make: bool) -> Result<Option<Arc<str>>, Refusal> {
    let steps = db.steps();
    let known = steps.table.lock().clone();
    if known.is_some() {
        return Ok(known);
    }
    let found = steps.ask(db.find_table(make)).await?.map(Arc::from);
    steps.table.lock().clone_from(&found);
    Ok(found)
}

/// What a check says of a table of steps that is there: its name, or why it cannot be used.
pub(crate) fn finding(table: &Result<String, String>) -> Finding {
    match table {
        Ok(table) => {
            let message = format!("SQL steps and deliveries work; their marks are in {table}");
            Finding::new(Level::Ok, "sql_steps_work", message, "")
        }
        Err(why) => {
            let message = "SQL steps and deliveries cannot leave their marks";
            Finding::new(Level::Warning, "sql_steps_off", message, why)
        }
    }
}

/// One local transaction of a step.
pub(crate) struct Attempt<'a> {
    pub(crate) step: &'a SqlStep,
    marks: Marks<'a>,
    /// The command that leaves its mark.
    mark: String,
    /// Only a do has one.
    output: Option<Output>,
}

impl Attempt<'_> {
    pub(crate) fn way(&self) -> Way<'_> {
        Way { ending: Ending::Step(&self.mark), output: self.output.as_ref() }
    }

    /// The command that goes before the commit, with its semicolon; empty if none is needed.
    pub(crate) fn keep_output(&self) -> String {
        let output = self.output.as_ref().map(Output::json).filter(|json| json != NO_ROWS);
        let keep = |json: String| format!("{}; ", self.marks.insert(OUTPUT, Some(&json)));
        output.map(keep).unwrap_or_default()
    }

    /// The error is an answer that ends this try.
    async fn run(&self, db: &impl Database) -> Result<Reply, Reply> {
        let is_undo = self.step.verb == Verb::Undo;
        if is_undo && !self.has_to_undo(db).await? {
            return Ok(self.done(None));
        }
        let why = match db.commit_step(self).await {
            Ok(()) => return Ok(self.done(self.output.as_ref().map(Output::json))),
            Err(Failure::Unknown(why)) => {
                return Ok(Reply::Unknown(bounded(format!("its commit was not answered: {why}"))));
            }
            Err(Failure::NotDone(why)) if why.cause == Cause::Passing => {
                return Ok(not_now(db, self.step, why).await);
            }
            Err(Failure::NotDone(why)) => why,
        };
        let pauses = self.step.pauses_at_fault && why.is_fault();
        let bars = self.step.verb == Verb::Do && self.step.refusal_is_final && !pauses;
        let found = self.look(db, bars.then_some(&why)).await?;
        Ok(match found {
            Found { is_undone: true, .. } if is_undo => self.done(None),
            _ if is_undo => Reply::Refused(why),
            Found { is_undone: true, .. } => Reply::Refused(barred("it was done and undone")),
            Found { is_done: true, output, .. } => self.done(output),
            Found { barred, .. } => Reply::Refused(barred.unwrap_or(why)),
        })
    }

    /// Whether the do is done and not undone. If it is not done, it is barred.
    async fn has_to_undo(&self, db: &impl Database) -> Result<bool, Reply> {
        let bar = (!self.step.is_known_done).then(|| barred("its undo came first"));
        let found = self.look(db, bar.as_ref()).await?;
        if !found.is_done && found.barred.is_none() {
            return Err(Reply::Broken(bounded(format!(
                "it was done, but {} lacks its mark, so nothing is undone: the database was \
                 restored from older data, or the table is not the one of that time (see \
                 `marker_table`); look at the step's rows, and resolve the branch",
                self.marks.table
            ))));
        }
        Ok(found.is_done && !found.is_undone)
    }

    async fn look(&self, db: &impl Database, bar: Option<&Refusal>) -> Result<Found, Reply> {
        match db.steps().ask(db.run_own(&self.marks.look(bar))).await {
            Ok(rows) => self.marks.found(rows).map_err(|why| Reply::Broken(bounded(why))),
            Err(why) => Err(not_now(db, self.step, why).await),
        }
    }

    fn done(&self, output: Option<String>) -> Reply {
        Reply::Done(match self.output {
            Some(_) => Proof(output.unwrap_or_else(|| NO_ROWS.into())),
            None => Proof::default(),
        })
    }
}

/// See [`crate::Participant::run_step`].
pub(crate) async fn run<D: Database>(db: &D, mut step: SqlStep) -> Reply {
    let op = match step.verb {
        Verb::Do | Verb::Deliver => DO,
        Verb::Undo => UNDO,
        other => return Reply::Broken(format!("a database takes no `{}`", other.name())),
    };
    // Its rows are its output. A repeat could not give them in another form.
    step.sql.statements.iter_mut().for_each(|statement| statement.returns = false);
    let table = match table(db, true).await {
        Ok(Some(table)) => table,
        Ok(None) => return Reply::Broken("there is no table for the marks of steps".into()),
        Err(why) => return not_now(db, &step, why).await,
    };
    let marks = Marks { table: &table, dialect: D::DIALECT, branch: &step.branch, item: step.item };
    let (mark, output) = (marks.insert(op, None), (step.verb == Verb::Do).then(Output::default));
    let attempt = Attempt { step: &step, marks, mark, output };
    attempt.run(db).await.unwrap_or_else(|early| early)
}

/// The answer of a try that did nothing: circumstances were against it, or the marks are unusable.
async fn not_now(db: &impl Database, step: &SqlStep, why: Refusal) -> Reply {
    let Refusal { code, message, cause } = why;
    if cause != Cause::Passing {
        return Reply::Broken(bounded(format!("the table of steps cannot be used: {message}")));
    }
    // What is in the way may be an earlier try, of a node that hangs or is gone. To end it is safe:
    // it has committed, or it has not.
    if [refusal::LOCK_TIMEOUT, refusal::STATEMENT_TIMEOUT, refusal::TIMEOUT].contains(&&*code) {
        db.evict(&step.branch.id).await;
    }
    let detail = bounded(format!("{code}: {message}"));
    match &*code {
        refusal::UNREACHABLE | refusal::LOGIN_REFUSED => Reply::Unsent(detail),
        _ => Reply::RetryAfter(RetryAfter {
            detail,
            after_ms: 0,
            may_be_done: false,
            is_worked_on: false,
        }),
    }
}

fn barred(why: &str) -> Refusal {
    refusal(refusal::STEP_BARRED, Cause::Business, format!("the step is not run: {why}"))
}
