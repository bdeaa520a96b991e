//! Runs a projection: reads a page of events, and applies it in one transaction with its position.

use std::{convert::Infallible, time::Duration};

use sqlx::Pool;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    Connection, Error, Projection, catching_panics,
    database::Dialect as _,
    versions::{self, Row, State},
};
use crate::{
    Handfast,
    causes::append_causes,
    connection::backoff::Backoff,
    transactions::transaction::ms,
    wire::{EventFilter, EventPage, ProjectionProgress},
};

/// Most events in a transaction.
const PAGE: usize = 1_000;
/// A new version takes over when it is at most so many positions behind. The old one waits while it
/// applies them.
const NEAR: u64 = 5_000;
/// How often progress is reported, and how long events are waited for.
const TICK: Duration = Duration::from_secs(1);
const PAUSE_LONGEST: Duration = Duration::from_secs(5);
/// The first pause after an error.
const PAUSE_FIRST: Duration = Duration::from_millis(20);

/// Runs a projection. Any number of processes may run the same one: each event is applied by one of
/// them. Its futures can be dropped at any moment.
pub struct Projector<P: Projection> {
    hf: Handfast,
    projection: P,
    pool: Pool<P::Database>,
    /// `None` until the position is read from the database.
    progress: watch::Sender<Option<ProjectionProgress>>,
}

crate::debug::by_name!([P: Projection] Projector<P>);

impl Handfast {
    /// Computes tables in a database from this node's events.
    pub fn projector<P: Projection>(&self, projection: P, pool: Pool<P::Database>) -> Projector<P> {
        Projector { hf: self.clone(), projection, pool, progress: watch::Sender::default() }
    }
}

impl<P: Projection> Projector<P> {
    /// Applies events as they come, until a later version has taken over.
    ///
    /// It never skips an event. After an error of the node, the database or the projection, and
    /// after a panic, it tries again; the error is logged, and `handfast projection ls` shows it.
    ///
    /// # Errors
    /// Trying again cannot help: [`Error::Setup`], the node refuses the token or the filter, or it
    /// is a node in this process, and has ended.
    pub async fn run(&self) -> Result<(), Error> {
        use crate::Error::{BadRequest, Refused};
        let work = async {
            let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_LONGEST);
            loop {
                let error = match self.advance(u64::MAX).await {
                    Ok(_) | Err(Error::Replaced(_)) => return Ok(()),
                    Err(error @ (Error::Setup(_) | Error::Node(BadRequest(_) | Refused(_)))) => {
                        return Err(error);
                    }
                    Err(Error::Node(error)) if self.hf.link.is_closed(&error) => {
                        return Err(Error::Node(error));
                    }
                    Err(error) => error,
                };
                let why = describe(&error);
                tracing::warn!(projection = P::NAME, error = %why, "the projection tries again");
                if self.note_error(&error) {
                    backoff.reset();
                }
                backoff.wait().await;
            }
        };
        self.reporting(work).await
    }

    /// As [`run`](Self::run), but it also ends when `end` is ready. It owns the projector, so it
    /// can be given to `tokio::spawn`.
    ///
    /// # Errors
    /// As for [`run`](Self::run).
    pub async fn run_until(self, end: impl Future<Output = ()>) -> Result<(), Error> {
        tokio::select! {
            ended = self.run() => ended,
            () = end => Ok(()),
        }
    }

    /// Applies the events that are there now, and returns its position. Readers see this version
    /// then.
    ///
    /// # Errors
    /// The first one. Another call goes on where this one has stopped.
    pub async fn catch_up(&self) -> Result<u64, Error> {
        let last = self.hf.last_position().await?;
        self.reporting(self.advance(last)).await
    }

    /// Waits until readers see the events up to a position, while [`run`](Self::run) runs.
    pub async fn reached(&self, position: u64) {
        let has = |now: &ProjectionProgress| now.live && now.position >= position;
        // The sender lives as long as `self`.
        let _ = self.progress.subscribe().wait_for(|now| now.as_ref().is_some_and(has)).await;
    }

    /// Works until this version is live, and has this position.
    async fn advance(&self, until: u64) -> Result<u64, Error> {
        let mut row = versions::open(&self.projection, &self.pool).await?;
        self.note(&row, false);
        // To wait until the store has come so far would skip its first events.
        if row.position > self.hf.last_position().await? {
            return Err(Error::Setup(format!(
                "it is at position {}, and the node never had so many events: its tables are from \
                 another event store. Raise `VERSION` to build them anew",
                row.position
            )));
        }
        let (mut limit, mut last) = (PAGE, 0);
        while row.state != State::Live || row.position < until {
            if row.state == State::Building && row.position >= last {
                last = self.hf.last_position().await?;
                if last <= row.position + NEAR {
                    // If an event fails there, the steps below find it.
                    match self.take_over(last).await {
                        Err(Error::Apply { .. }) => {}
                        taken => row = taken?,
                    }
                }
            }
            if row.state == State::Swapping {
                row = versions::swap::<P>(&self.pool).await?;
            } else {
                let waits = row.state == State::Live && until == u64::MAX;
                let page = self.next_page(row.position, limit, waits).await?;
                match self.step(row.position, &page).await {
                    Ok(now) => (row, limit) = (now, (limit * 2).min(PAGE)),
                    // Smaller steps find the event, and apply all before it.
                    Err(Error::Apply { .. }) if page.events.len() > 1 => {
                        limit = 1;
                        continue;
                    }
                    Err(error) => return Err(error),
                }
            }
            self.note(&row, true);
        }
        Ok(row.position)
    }

    /// Applies a page that begins after a position, unless another process has done so.
    async fn step(&self, after: u64, page: &EventPage) -> Result<Row, Error> {
        let mut tx = self.pool.begin_with(P::Database::BEGIN).await?;
        let mut row = versions::lock::<P>(&mut tx).await?;
        if row.position == after && page.next > after {
            self.apply(&mut tx, page).await?;
            row.position = page.next;
            versions::write::<P>(&mut tx, &row).await?;
        }
        tx.commit().await?;
        Ok(row)
    }

    /// Ends the earlier versions, and gets at least as far as they are: readers never go back.
    async fn take_over(&self, last: u64) -> Result<Row, Error> {
        let mut tx = self.pool.begin_with(P::Database::BEGIN).await?;
        let mut row = versions::lock::<P>(&mut tx).await?;
        if row.state == State::Building {
            let until = versions::replace::<P>(&mut tx).await?.max(last);
            while row.position < until {
                let page = self.next_page(row.position, PAGE, false).await?;
                // The earlier version may be from before the event store was restored.
                if page.next == row.position {
                    break;
                }
                self.apply(&mut tx, &page).await?;
                row.position = page.next;
            }
            row.state = State::Swapping;
            versions::write::<P>(&mut tx, &row).await?;
        }
        tx.commit().await?;
        Ok(row)
    }

    async fn apply(&self, db: &mut Connection<P>, page: &EventPage) -> Result<(), Error> {
        let Some(first) = page.events.first() else { return Ok(()) };
        let failed = |cause| Error::Apply { position: first.position, cause };
        let upcast = self.projection.filter().upcast;
        let checked = page.events.iter().try_for_each(|event| upcast.check(event));
        checked.map_err(|why| failed(why.into()))?;
        let applied = async { self.projection.apply(db, &page.events).await };
        catching_panics(applied).await.flatten().map_err(failed)
    }

    /// If it `waits`, it passes over events of others for a while, which saves a commit for each.
    async fn next_page(&self, after: u64, limit: usize, waits: bool) -> Result<EventPage, Error> {
        let mut filter = EventFilter {
            after: Some(after),
            since_ms: None,
            limit: Some(limit),
            follow: false,
            ..self.projection.filter()
        };
        let end = Instant::now() + TICK;
        loop {
            let left = ms(end.saturating_duration_since(Instant::now()));
            filter.wait_ms = waits.then_some(left);
            let page = self.hf.read_events(&filter).await.map_err(|error| match error {
                crate::Error::NotFound(why) if why.code == "no_such_position" => {
                    Error::Setup(format!("{}. Raise `VERSION` to build it anew", why.detail))
                }
                error => error.into(),
            })?;
            if !waits || !page.events.is_empty() || filter.after == Some(page.next) || left == 0 {
                return Ok(page);
            }
            filter.after = Some(page.next);
        }
    }

    /// An error stays until a step has `worked`.
    fn note(&self, row: &Row, worked: bool) {
        self.progress.send_modify(|now| {
            let error = now.take().and_then(|before| before.error).filter(|_| !worked);
            let Row { version, position, state, .. } = *row;
            *now =
                Some(ProjectionProgress { version, position, live: state == State::Live, error });
        });
    }

    /// Returns whether it worked before.
    fn note_error(&self, error: &Error) -> bool {
        let mut is_first = false;
        self.progress.send_modify(|now| {
            if let Error::Create(_) = error {
                now.get_or_insert_default().version = P::VERSION;
            }
            is_first = now.as_mut().is_some_and(|now| now.error.replace(describe(error)).is_none());
        });
        is_first
    }

    /// Reports the progress while it works, and at the end.
    async fn reporting<T>(&self, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
        let result = tokio::select! {
            result = work => result,
            never = self.report_always() => match never {},
        };
        if let Err(error) = &result {
            self.note_error(error);
        }
        self.report().await;
        result
    }

    async fn report_always(&self) -> Infallible {
        loop {
            sleep(TICK).await;
            self.report().await;
        }
    }

    async fn report(&self) {
        let Some(progress) = self.progress.borrow().clone() else { return };
        let once = self.hf.with_timeout(Duration::ZERO);
        if let Err(error) = once.report_projection(P::NAME, &progress).await {
            tracing::debug!(projection = P::NAME, %error, "its progress was not reported");
        }
    }
}

/// The error with all its causes.
fn describe(error: &Error) -> String {
    match error {
        Error::Create(cause) | Error::Apply { cause, .. } => {
            append_causes(error.to_string(), &**cause)
        }
        _ => append_causes(error.to_string(), error),
    }
}
