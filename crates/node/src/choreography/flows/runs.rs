//! The runs of all flows: their log, their effects, and requests that show them.

use std::{sync::Arc, time::Duration};

use handfast_flow::{Effect, Retry, Standing};
use handfast_log::{ListQuery, Log as _, LogError, LogReader};
use handfast_node_base::{
    platform::{
        list_scans::Scans,
        partition_host::{Machines, NotAsked, Partition},
        refusal_after_restore::Hold,
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::Rejected;
use handfast_runtime::Effects;
use handfast_storage::LogName;
use handfast_wire::{self as wire, FlowState};
use tokio_util::sync::CancellationToken;

use super::{
    Flows, held,
    machine::{Input, RunOrPosition},
    open::{self, Followed},
};
use crate::choreography::retried_runs::LostPeriod;

/// The default and the largest length of a list.
const LIMIT: usize = 100;
const LIMIT_MAX: usize = 1_000;
/// Most runs that a list reads between two turns.
const LOOKS_MAX: usize = 50;
/// Most runs that a sweep gives to one turn, and its wait after a failure.
const SWEPT_AT_ONCE: usize = 256;
const SWEEP_AGAIN: Duration = Duration::from_secs(1);
/// The records of long runs that stay in memory though they are evicted or have ended.
const CACHED_BYTES_MAX: u64 = 16 << 20;

pub(super) struct Runs {
    pub machines: Machines<RunOrPosition, ()>,
    pub reader: Arc<dyn LogReader>,
    pub hold: Hold,
    pub lost_period: LostPeriod,
    /// Cancelled when all open runs are counted.
    pub loaded: CancellationToken,
    scans: Scans,
}

impl Flows {
    /// Opens the log, or makes it, unless it is open. Blocks.
    pub(super) fn open_runs(&self) -> Result<(), LogError> {
        if self.0.runs.get().is_some() {
            return Ok(());
        }
        let (context, retention) = (&self.0.context, self.0.retention);
        let mut log = context.storage.take_log(LogName::Flows)?;
        let hold = Hold::of(&*context.storage, LogName::Flows, &*log, retention)?;
        let lost_period = LostPeriod::new(&self.0.transactions, &hold, retention);
        let reader = log.reader();
        let is_position = |stream: &Arc<str>| open::flow_of(stream).1 == &**stream;
        let (positions, open): (Vec<_>, _) = log.open_streams()?.into_iter().partition(is_position);
        // Runs are told the times of events, and need no clock of their own.
        let (machines, mut recovered) =
            Machines::<RunOrPosition, ()>::open_only(log, &positions, context, |_| 0, |_, _| {})?;
        recovered.partition.cache_replays(CACHED_BYTES_MAX);
        for flow in self.all() {
            if let Some((saved, _)) = recovered.partition.machine(&flow.key) {
                flow.state.lock().read_to = saved.read_to;
            }
        }
        let (loaded, scans) = Default::default();
        let runs = Runs { machines, reader, hold, lost_period, loaded, scans };
        let (runs, flows) = (self.0.runs.get_or_init(|| runs), self.clone());
        let on_effects = move |_: &mut _, effects| flows.dispatch(effects);
        runs.machines.start(recovered, retention, on_effects, Input::request);
        if open.is_empty() {
            runs.loaded.cancel();
        }
        self.sweep(!open.is_empty());
        Ok(())
    }

    /// Carries out the effects of a turn. Runs on the partition's thread.
    fn dispatch(&self, effects: Effects<RunOrPosition>) {
        let (machines, mut taken) = (&self.runs().machines, Vec::new());
        for (run, effect) in effects {
            match (effect, self.of_stream(&run)) {
                (Effect::Taken(request), _) => taken.push(request),
                (Effect::Changed { from, to }, Some(flow)) => self.changed(&flow, &run, from, to),
                (Effect::Act(action), Some(flow)) => self.act(flow, run, action),
                (Effect::RetryAfter { ms }, Some(_)) => drop(machines.arm(ms, run, Retry)),
                (Effect::Changed { to: Standing { state: None, .. }, .. }, None) => {}
                (_, None) => machines.tell(&run, Input::Remove),
            }
        }
        // Last, so that the follower finds the deadlines that its events have set.
        for request in taken {
            machines.answer(request, Ok(()));
        }
    }

    fn changed(&self, flow: &Arc<Followed>, run: &Arc<str>, from: Standing, to: Standing) {
        flow.state.lock().change(run, from, to);
        let postponed = flow.state.lock().postponed.remove(run);
        // The run may have ended, and then needs no operator.
        let held = flow.state.lock().held.remove(run);
        if let Some(action) = postponed.or(held) {
            self.act(Arc::clone(flow), Arc::clone(run), action);
        }
        // A run that is loaded comes from no state, as a new one does.
        let is_new = |state: &FlowState| from.state.is_some_and(|from| from != *state);
        let Some(state) = to.state.filter(is_new).filter(|it| *it != FlowState::Running) else {
            return;
        };
        self.count(flow, state.name());
        if matches!(state, FlowState::Overdue | FlowState::Looping) {
            let correlationid = open::correlationid(run);
            tracing::warn!(flow = flow.name, correlationid, "a run of a flow is {}", state.name());
        }
    }

    /// The flow of a stream, unless it is deleted.
    fn of_stream(&self, stream: &str) -> Option<Arc<Followed>> {
        let (name, key) = open::flow_of(stream);
        self.get(name).filter(|flow| *flow.key == *key)
    }

    /// Closes the open streams of deleted flows, in the background. Retention then forgets them.
    ///
    /// With `loads`, it also restarts all other open runs. That is not done when the log is opened,
    /// because all of them would be in memory at once, and the node's start would wait for them.
    pub(super) fn sweep(&self, loads: bool) {
        let flows = self.clone();
        self.0.context.tasks.spawn(async move {
            flows.0.context.ownership.until_active().await;
            while flows.sweep_once(loads).await.is_err() {
                tokio::time::sleep(SWEEP_AGAIN).await;
            }
            if loads {
                flows.runs().loaded.cancel();
            }
        });
    }

    async fn sweep_once(&self, loads: bool) -> Result<(), Problem> {
        let machines = &self.runs().machines;
        let open = machines.visit(|it| it.log().open_streams()).await?.map_err(unread)?;
        for streams in open.chunks(SWEPT_AT_ONCE) {
            for stream in streams {
                if self.of_stream(stream).is_none() {
                    machines.tell(stream, Input::Remove);
                } else if loads {
                    machines.tell(stream, Input::Load);
                }
            }
            machines.visit(|_| ()).await?;
        }
        Ok(())
    }

    /// A page of the runs of a flow, the last changed first.
    ///
    /// # Errors
    /// There is no such flow, the filter is wrong, or the node cannot look now.
    pub async fn list_runs(
        &self,
        name: &str,
        filter: wire::FlowRunFilter,
    ) -> Result<wire::FlowRunList, Problem> {
        self.0.context.ownership.check_confirmed().await?;
        let (flow, flows) = (self.find(name)?, self.clone());
        let query = query(&flow, &filter)?;
        let read = move || flows.runs().scans.page(&*flows.runs().reader, &query);
        let page = self.0.context.tasks.blocking(read).await.ok_or(Rejected::Stopping)?;
        let (page, mut runs) = (page.map_err(unread)?, Vec::new());
        for lines in page.lines.chunks(LOOKS_MAX) {
            let streams: Vec<_> = lines.iter().map(|line| line.name.clone()).collect();
            let look = move |partition: &mut _| summaries(partition, &streams);
            runs.extend(self.runs().machines.visit(look).await?.map_err(unread)?);
        }
        runs.retain(|run| filter.state.is_none_or(|state| state == run.state));
        Ok(wire::FlowRunList { runs, next: page.next.map(|next| next.to_string()) })
    }

    /// A run, as a graph of causes.
    ///
    /// # Errors
    /// There is no such flow or run, or the node cannot look now.
    pub async fn show_run(
        &self,
        name: &str,
        correlationid: &str,
    ) -> Result<wire::FlowRun, Problem> {
        self.0.context.ownership.check_confirmed().await?;
        let flow = self.find(name)?;
        let stream = flow.stream(correlationid);
        let is_postponed = flow.state.lock().postponed.contains_key(&stream);
        let is_held = flow.state.lock().held.contains_key(&stream);
        let found = self.runs().machines.visit(move |partition| partition.look(&stream)).await?;
        let mut run =
            found.map_err(unread)?.and_then(|(saved, _)| saved.run.view()).ok_or_else(|| {
                let detail = format!("the flow {name:?} has no run for {correlationid:?}");
                Problem::new(&codes::NO_SUCH_RUN, detail)
            })?;
        if let Some(action) = &mut run.action {
            if is_postponed {
                (action.state, action.error) = ("pending".into(), None);
            } else if is_held {
                (action.state, action.error) = ("failing".into(), Some(held::WHY.into()));
            }
            action.gid = flow.state.lock().stored.gid(&action.gid);
            self.add_last_try(action).await;
        }
        Ok(run)
    }
}

fn query(flow: &Followed, filter: &wire::FlowRunFilter) -> Result<ListQuery, Problem> {
    let bad = |detail: String| Problem::new(&codes::BAD_QUERY, detail);
    let limit = filter.limit.unwrap_or(LIMIT);
    if !(1..=LIMIT_MAX).contains(&limit) {
        return Err(bad(format!("`limit` is {limit}; it must be 1 to {LIMIT_MAX}")));
    }
    let before = filter.after.as_deref().map(str::parse::<u64>).transpose();
    let before = before.map_err(|_| bad("`after` is not the `next` of a page".into()))?;
    let states = FlowState::ALL.into_iter().filter(|it| filter.state.is_none_or(|one| one == *it));
    let is_open = |state| !matches!(state, FlowState::Completed | FlowState::Compensated);
    Ok(ListQuery {
        states: states.map(|state| state.name().into()).collect(),
        prefix: Some(format!("{}/", flow.key)),
        open_only: filter.state.is_some_and(is_open),
        before,
        limit,
        ..ListQuery::default()
    })
}

/// A damaged run is left out; the log output names it.
fn summaries(
    partition: &mut Partition<RunOrPosition>,
    streams: &[String],
) -> Result<Vec<wire::FlowRunSummary>, LogError> {
    let mut runs = Vec::new();
    for stream in streams {
        match partition.look(stream) {
            Ok(found) => runs.extend(found.and_then(|(saved, _)| saved.run.summary())),
            Err(error @ LogError::DamagedStream { .. }) => {
                tracing::error!(%error, "a run of a flow is left out of a list");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(runs)
}

pub(super) fn unread(error: LogError) -> Problem {
    match error {
        LogError::DamagedStream { .. } => NotAsked::Damaged.into(),
        error => {
            tracing::error!(%error, "the log of flows was not read");
            Problem::new(&codes::BUSY, "the log of flows cannot be read now")
        }
    }
}
