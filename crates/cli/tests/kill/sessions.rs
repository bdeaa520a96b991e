//! Session branches in PostgreSQL and MariaDB: the application is killed or paused at every stop,
//! and the node is killed at each of its points.

mod leases;

use std::{
    os::unix::process::ExitStatusExt as _,
    process::Stdio,
    time::{Duration, Instant},
};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use mysql_async::{Conn, prelude::Queryable as _};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};
use tokio_postgres::NoTls;

use super::{
    BETWEEN_TRIES, PATIENCE, Result, SETTLED_WITHIN,
    bank::ACCOUNTS,
    case::{Answers, Case, known},
    said,
    world::{self, Kind, World},
};
use crate::program;

const APPLICATION: &str = env!("CARGO_BIN_EXE_handfast-kill-application");
/// The deadlines to try, in ms. On a busy machine one may pass before the application's stop.
const DEADLINES_MS: [u64; 4] = [2_000, 4_000, 8_000, 16_000];
/// A deadline that no test reaches.
const NEVER_MS: u64 = 600_000;

/// The node's points, the application's last word, and whether the transaction commits. The syncs
/// of a commit are those of `Begun`, `Added`, `Added` and `Decided`. `Sealed` is lazy: if a flush
/// writes it before the decision, the restart aborts, and otherwise the repeated `:commit` counts.
#[rustfmt::skip]
const POINTS: [(&[&str], &str, Option<bool>); 4] = [
    (&[
        "request_taken", "before_sync:1", "after_sync:1", "before_reply:1", "before_sync:2",
        "after_sync:2", "before_reply:2", "before_sync:3", "after_sync:3", "before_reply:3",
    ], "commit", Some(true)),
    (&[
        "before_prepare.0", "before_prepare.1", "after_prepare.0", "after_prepare.1",
        "before_sync:4", "after_flush",
    ], "commit", None),
    (&[
        "after_sync:4", "before_reply:4", "before_commit.0", "before_commit.1", "after_commit.0",
        "after_commit.1", "before_flush",
    ], "commit", Some(true)),
    (&[
        "before_sync:4", "after_sync:4", "before_reply:4", "before_abort.0", "before_abort.1",
        "after_abort.0", "after_abort.1", "before_flush", "after_flush",
    ], "abort", Some(false)),
];

#[test]
fn sessions_go_on_or_abort_if_the_node_dies_before_its_decision() {
    the_node_dies_at(&POINTS[..2]);
}

#[test]
fn sessions_end_as_decided_if_the_node_dies_in_a_commit_or_an_abort() {
    the_node_dies_at(&POINTS[2..]);
}

fn the_node_dies_at(all: &[(&[&str], &str, Option<bool>)]) {
    with_databases(async |world| {
        for &(points, word, commits) in all {
            for point in points {
                let mut case = Case::new(world)?;
                let ended = node_dies(&mut case, point, word, commits).await;
                ended.map_err(|why| format!("{word}, {point}: {why}\n{}", case.said()))?;
            }
        }
        Ok(())
    });
}

#[test]
fn no_row_stays_locked_wherever_the_application_dies_or_pauses() {
    with_databases(async |world| {
        let mut case = Case::new(world)?;
        let ended = application_stops(&mut case).await;
        ended.map_err(|why| format!("{why}\n{}", case.said()))
    });
}

fn with_databases(test: impl AsyncFnOnce(&mut World) -> Result<()>) {
    if world::has_databases() {
        let mut world = World::start(Kind::PostgresAndMariadb).unwrap();
        let ended = tokio::runtime::Runtime::new().unwrap().block_on(test(&mut world));
        ended.unwrap_or_else(|why| panic!("{why}"));
    }
}

async fn node_dies(
    case: &mut Case<'_>,
    point: &str,
    word: &str,
    commits: Option<bool>,
) -> Result<()> {
    case.open().await?;
    case.node.start(&[("HANDFAST_KILL_AT", point.into())]).await?;
    let application = Application::start(case, ("t", 0), NEVER_MS, word, None)?;
    case.node.died().await?;
    case.node.start(&[]).await?;
    let up = Instant::now();
    let commits = match commits {
        Some(commits) => application.ends_with(commits).await.map(|_| commits)?,
        None => application.ends().await?.0,
    };
    case.settled(up).await?;
    unlocked(case, 0, Instant::now()).await?;
    case.check(&Answers::from([("t".into(), commits)])).await
}

async fn application_stops(case: &mut Case<'_>) -> Result<()> {
    case.open().await?;
    case.node.start(&[]).await?;
    let whole = Application::start(case, ("whole", 0), NEVER_MS, "commit", None)?;
    let stops = whole.ends_with(true).await?;
    case.settled(Instant::now()).await?;
    let all = (1..=stops.len()).flat_map(|at| [false, true].map(|pauses| Stop { at, pauses }));
    let (all, shared) = (Vec::from_iter(all), &*case);
    // Each account has one application at a time.
    let of_account = async |account: i64| {
        let own = all.iter().skip(account as usize).step_by(ACCOUNTS as usize);
        for stop in own {
            let ended = application_stops_at(shared, account, *stop).await;
            ended.map_err(|why| format!("{stop:?}, before {}: {why}", stops[stop.at - 1]))?;
        }
        Ok::<_, String>(())
    };
    let accounts = stream::iter(0..ACCOUNTS).map(of_account).buffer_unordered(ACCOUNTS as usize);
    accounts.try_collect::<()>().await?;
    let worked = stops.iter().position(|stop| stop.starts_with("prepare")).ok_or("no prepare")?;
    nobody_is_there(case, Stop { at: worked + 1, pauses: true }).await?;
    case.settled(Instant::now()).await?;
    // Nothing else may be in the books.
    case.check(&Answers::from([("whole".into(), true)])).await
}

async fn application_stops_at(case: &Case<'_>, account: i64, stop: Stop) -> Result<()> {
    let (application, gid, deadline) = stopped(case, "t", account, stop).await?;
    // The session may not have begun yet, so its rows prove nothing before the abort.
    let outcome = case.hf.wait(&gid, PATIENCE).await.map_err(said)?;
    if known(&gid, outcome)? {
        return Err("it is committed".into());
    }
    unlocked(case, account, deadline).await?;
    if stop.pauses {
        application.wake()?;
        application.ends_with(false).await?;
        unlocked(case, account, Instant::now()).await?;
    }
    Ok(())
}

/// Work that is not prepared needs no node to end.
async fn nobody_is_there(case: &mut Case<'_>, stop: Stop) -> Result<()> {
    let (application, _, deadline) = stopped(case, "alone", 0, stop).await?;
    case.node.signal(Signal::KILL);
    case.node.died().await?;
    unlocked(case, 0, deadline).await?;
    application.wake()?;
    case.node.start(&[]).await?;
    application.ends_with(false).await.map(drop)
}

/// An application that has come to its stop, its gid, and a time that is not before its deadline.
async fn stopped(
    case: &Case<'_>,
    prefix: &str,
    account: i64,
    stop: Stop,
) -> Result<(Application, String, Instant)> {
    for deadline_ms in DEADLINES_MS {
        let gid = format!("{prefix}-{}-{}-{deadline_ms}", stop.at, stop.pauses);
        let mut application =
            Application::start(case, (&gid, account), deadline_ms, "commit", Some(stop))?;
        if application.stops().await? {
            return Ok((application, gid, Instant::now() + Duration::from_millis(deadline_ms)));
        }
        application.ends_with(false).await?;
    }
    Err("the application never came to its stop".into())
}

/// Waits until the account can be locked in both databases, which must be soon after `from`.
async fn unlocked(case: &Case<'_>, account: i64, from: Instant) -> Result<()> {
    let sql =
        format!("SELECT id FROM {}_account WHERE id = {account} FOR UPDATE NOWAIT", case.cluster);
    let connected = tokio_postgres::connect(case.banks[0].url(), NoTls).await;
    let (postgres, connection) = connected.map_err(said)?;
    tokio::spawn(connection);
    let mut mysql = Conn::from_url(case.banks[1].url()).await.map_err(said)?;
    loop {
        let is_late = Instant::now() > from + SETTLED_WITHIN;
        match (postgres.batch_execute(&sql).await, mysql.query_drop(&sql).await) {
            (Ok(()), Ok(())) => return mysql.disconnect().await.map_err(said),
            locked if is_late => return Err(format!("a row is still locked: {locked:?}")),
            _ => sleep(BETWEEN_TRIES).await,
        }
    }
}

/// Where the application is killed or paused.
#[derive(Clone, Copy, Debug)]
struct Stop {
    /// From 1.
    at: usize,
    pauses: bool,
}

/// Dropped, it is killed.
struct Application(Child);

impl Application {
    fn start(
        case: &Case<'_>,
        (gid, account): (&str, i64),
        deadline_ms: u64,
        word: &str,
        stop: Option<Stop>,
    ) -> Result<Self> {
        let places = [&case.node.url, case.banks[0].url(), case.banks[1].url(), &case.cluster];
        let mut command = Command::from(program(APPLICATION, &places));
        command.args([gid, &account.to_string(), &deadline_ms.to_string(), word]);
        command.envs(stop.map(|stop| ("HANDFAST_KILL_AT", format!("stop:{}", stop.at))));
        command.envs(stop.filter(|stop| stop.pauses).map(|_| ("HANDFAST_TEST_PAUSE", "1")));
        command.stdout(Stdio::piped()).kill_on_drop(true).spawn().map(Self).map_err(said)
    }

    /// Waits until it is killed or paused; false if it ends by itself.
    async fn stops(&mut self) -> Result<bool> {
        let (stat, began) =
            (format!("/proc/{}/stat", self.pid()?.as_raw_nonzero()), Instant::now());
        while began.elapsed() < PATIENCE {
            if let Some(status) = self.0.try_wait().map_err(said)? {
                return Ok(status.signal() == Some(Signal::KILL.as_raw()));
            }
            // The state follows the name, which is in brackets.
            if std::fs::read_to_string(&stat).map_err(said)?.contains(") T ") {
                return Ok(true);
            }
            sleep(BETWEEN_TRIES).await;
        }
        Err("the application neither stops nor ends".into())
    }

    fn pid(&self) -> Result<Pid> {
        Ok(self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())).ok_or("it has ended")?)
    }

    fn wake(&self) -> Result<()> {
        kill_process(self.pid()?, Signal::CONT).map_err(said)
    }

    /// Waits until it ends with this outcome. Returns the stops that it has passed.
    async fn ends_with(self, commits: bool) -> Result<Vec<String>> {
        let (has_committed, text) = self.ends().await?;
        if has_committed != commits {
            return Err(format!("the application was told the other outcome:\n{text}"));
        }
        Ok(text.lines().filter_map(|line| line.strip_prefix("stop: ")).map(Into::into).collect())
    }

    /// Waits until it ends with an outcome. Returns whether that is commit, and its output.
    async fn ends(self) -> Result<(bool, String)> {
        let ended = timeout(PATIENCE, self.0.wait_with_output()).await;
        let output = ended.map_err(|_| "the application does not end")?.map_err(said)?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        match text.lines().last() {
            Some("told: committed") => Ok((true, text)),
            Some("told: aborted") => Ok((false, text)),
            _ => Err(format!("the application was told no outcome:\n{text}")),
        }
    }
}
