//! Runs the consumer groups of a node: opens their log, sends requests to their state machines, and
//! carries out the machines' effects.
//!
//! `lease` is the main path: it gets the positions of a batch from the machine, and reads those
//! events from the store. Groups have a log of their own, so that they do not slow down
//! transactions. The public requests are in `requests.rs`.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use handfast_core::group::{
    Answer, Ask, Consumers, Effect, Given, Input, Record, Settings, Waiting,
};
use handfast_events::store::Position;
use handfast_log::LogError;
use handfast_node_base::{
    platform::{
        context::{Context, Permit},
        partition_host::{Answered, Machines, NotAsked, Partition},
        refusal_after_restore::Hold,
        scope::Scope,
    },
    problem::{Problem, codes},
};
use handfast_runtime::{Armed, Effects, stop_point};
use handfast_storage::LogName;
use handfast_wire::{self as wire, StoredEvent, TakenEvent, TakenEvents};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::Semaphore;

use super::{
    backlog::Backlogs,
    bodies::{self, Unreadable},
    checks,
    loops::Loops,
    loss::LossVerdict,
    parking::Retries,
    subscribed::BrokerProgress,
    troubles::{Activity, Troubles},
    view,
};
use crate::events::{Events, reading::text::Writer};

/// Most groups: they are kept in memory.
pub(super) const GROUPS_MAX: usize = 1_000;
/// How long deleted groups stay in the log.
const RETENTION: Duration = Duration::from_secs(60 * 60);
/// Most reads of the event store at the same time, for all groups.
const READS_MAX: usize = 8;

/// The consumer groups, with a log of their own. Cheap to clone.
#[derive(Clone)]
pub struct Groups(pub(super) Arc<Shared>, pub(super) Scope);

pub(super) struct Shared {
    pub machines: Machines<Consumers, Answer>,
    pub events: Events,
    /// A permit for each read of the event store.
    pub reads: Arc<Semaphore>,
    pub troubles: Troubles,
    pub backlogs: Backlogs,
    /// The groups of subscriptions.
    pub reserved: Mutex<BTreeSet<String>>,
    /// What each subscription reads, also while it has no group.
    pub sources: Mutex<BTreeMap<String, Settings>>,
    /// How far each subscription to a broker has read, by name.
    pub at_brokers: Mutex<BTreeMap<String, BrokerProgress>>,
    pub loops: Loops,
    pub retries: Mutex<Retries>,
    /// By subscription: the operator's verdict on all messages that may have run before a loss.
    pub loss_verdicts: Mutex<BTreeMap<String, LossVerdict>>,
    /// Reports that the log was lost or restored. It never suspends the groups, since a group may
    /// deliver an event again.
    hold: Hold,
    pub given: Counter,
    pub leases_over: Counter,
    pub parked: Counter,
    pub skipped: Counter,
}

impl Groups {
    /// Takes the log of the groups, and loads them. Blocks, and must run inside tokio.
    ///
    /// # Errors
    /// The log could not be read; nothing has happened.
    pub fn open(context: &Context, events: Events) -> Result<Self, LogError> {
        let log = context.storage.take_log(LogName::Groups)?;
        let hold = Hold::of(&*context.storage, LogName::Groups, &*log, RETENTION)?;
        hold.end();
        let (machines, recovered) =
            Machines::<Consumers, _>::open(log, context, Record::at, |live, now| {
                live.now = now;
                live.ends.clear();
            })?;
        let shared = Shared {
            machines: machines.clone(),
            events,
            reads: Arc::new(Semaphore::new(READS_MAX)),
            troubles: Troubles::default(),
            backlogs: Backlogs::default(),
            reserved: Mutex::default(),
            sources: Mutex::default(),
            at_brokers: Mutex::default(),
            loops: Loops::default(),
            retries: Mutex::default(),
            loss_verdicts: Mutex::default(),
            hold,
            given: Counter::default(),
            leases_over: Counter::default(),
            parked: Counter::default(),
            skipped: Counter::default(),
        };
        let groups = Self(Arc::new(shared), Scope::ALL);
        let for_effects = groups.clone();
        let mut armed = HashMap::new();
        let on_effects = move |_: &mut _, effects| for_effects.dispatch(&mut armed, effects);
        machines.start(recovered, RETENTION, on_effects, Input::request);
        Ok(groups)
    }

    /// Finishes what was asked for, and closes the log. Leases go on after the next start.
    pub async fn stop(&self) {
        self.0.machines.stop().await;
    }

    /// Whether requests are refused because the groups' log has lost records.
    pub fn hold(&self) -> &Hold {
        &self.0.hold
    }

    /// Sends a request to a group, and waits for the answer.
    pub(super) async fn ask(&self, group: &Arc<str>, ask: Ask) -> Answered<Answer> {
        self.0.machines.ask(group, |request, now| Input::Ask { request, now, ask }).await
    }

    /// Creates a group. Returns whether it is new.
    pub(super) async fn add(
        &self,
        name: &Arc<str>,
        settings: wire::GroupSettings,
    ) -> Result<bool, Problem> {
        let (settings, after) = checks::settings(settings, self.last()?)?;
        if self.0.machines.check_room(GROUPS_MAX).await.is_err()
            && !self.is_there(name, None).await?
        {
            let detail = format!("there are {GROUPS_MAX} groups, which is the limit");
            return Err(Problem::new(&codes::BUSY, detail).cure("Delete unused groups."));
        }
        match self.ask(name, Ask::Create { settings, after }).await? {
            Answer::Created { is_new } => Ok(is_new),
            other => Err(view::refused(name, other)),
        }
    }

    /// Whether there is a group of this name; only the one with this id, if it is given.
    pub(super) async fn is_there(
        &self,
        name: &Arc<str>,
        id: Option<u64>,
    ) -> Result<bool, NotAsked> {
        let name = Arc::clone(name);
        let is_it = move |partition: &mut Partition<Consumers>| {
            let group = partition.machine(&name).and_then(|(saved, _)| saved.group.as_ref());
            group.is_some_and(|group| id.is_none_or(|id| id == group.id))
        };
        Ok(self.0.machines.visit(is_it).await?)
    }

    /// The last position of the event store.
    pub(super) fn last(&self) -> Result<Position, Problem> {
        Ok(self.0.events.open_store()?.last_position())
    }

    /// Gives events to a worker. If the returned future is dropped, it gets none.
    pub(super) async fn lease(
        &self,
        name: &Arc<str>,
        take: wire::TakeEvents,
        permit: &dyn Permit,
    ) -> Result<TakenEvents, Problem> {
        let writer = self.0.events.writer(take.upcast.clone())?;
        let mut waiting = checks::take(take, self.0.machines.now(), self.last()?)?;
        loop {
            let input = |request, now| Input::Ask {
                request,
                now,
                ask: Ask::Take(Waiting { request, ..waiting.clone() }),
            };
            let gone = |request, now| Input::Gone { request, now };
            let answer = self.0.machines.ask_or_leave(name, input, gone).await?;
            let (lease, lease_ms, events) = match answer {
                Answer::Given { lease, left_ms, events } => (lease, left_ms, events),
                Answer::Nothing => return Ok(TakenEvents::default()),
                other => return Err(view::refused(name, other)),
            };
            let release_lease = Ask::Done { lease, events: Some(Vec::new()), is_last: true };
            let found = match self.bodies(&events, writer.clone()).await? {
                Ok(found) => found,
                Err(unreadable) => {
                    self.ask(name, release_lease).await?;
                    // The events before it are handed out.
                    waiting.limit = events.range(..=unreadable.after).count();
                    if (1..events.len()).contains(&waiting.limit) {
                        continue;
                    }
                    self.0.troubles.failed(name, Activity::Bodies, unreadable.problem.line());
                    return Err(unreadable.problem);
                }
            };
            self.0.troubles.succeeded(name, Activity::Bodies);
            // Twice the size: memory for the events, and for the response that is made of them.
            if let Err(busy) = permit.reserve_response(2 * bodies::length(found.values())) {
                self.ask(name, release_lease).await?;
                return Err(busy);
            }
            let mut events = self.taken(name, lease, events, found).await?;
            self.check_taken(name, lease, &events).await?;
            if let Some(fewer) = self.stop_loops(name, lease, &mut events).await? {
                waiting.limit = fewer;
                continue;
            }
            if !events.is_empty() {
                self.0.given.inc_by(events.len() as u64);
                return Ok(TakenEvents { lease: Some(lease.to_string()), lease_ms, events });
            }
        }
    }

    /// Reads the events that a worker gets.
    async fn bodies(
        &self,
        events: &BTreeMap<Position, Given>,
        writer: Writer,
    ) -> Result<Result<BTreeMap<Position, StoredEvent>, Box<Unreadable>>, Problem> {
        let positions: Vec<Position> = events.keys().copied().collect();
        Ok(self.0.events.read_page(move |store| bodies::read(store, &writer, &positions)).await?)
    }

    /// The events of a lease with their bodies. Those that were deleted since they were looked for
    /// are left out, and are no longer in the lease.
    async fn taken(
        &self,
        name: &Arc<str>,
        lease: u64,
        events: BTreeMap<Position, Given>,
        mut found: BTreeMap<Position, StoredEvent>,
    ) -> Result<Vec<TakenEvent>, Problem> {
        let mut deleted = Vec::new();
        let taken = events.into_iter().filter_map(|(position, Given { key, tries })| {
            let event = found.remove(&position);
            if event.is_none() {
                deleted.push(position);
            }
            Some(TakenEvent { key: (*key).into(), tries, event: event? })
        });
        let taken = taken.collect();
        if !deleted.is_empty() {
            self.ask(name, Ask::Deleted { lease, events: deleted }).await?;
        }
        Ok(taken)
    }

    /// One group, with a page of its failing keys.
    pub(super) async fn state(
        &self,
        name: &Arc<str>,
        filter: wire::FailingFilter,
    ) -> Result<wire::ConsumerGroup, Problem> {
        let limit = checks::limit(filter.limit)?;
        let last = self.last()?;
        let now = self.0.machines.now();
        let asked = Arc::clone(name);
        let gaps = self.0.events.gaps().clone();
        let shown = self.0.machines.visit(move |partition| {
            let (saved, live) = partition.machine(&asked)?;
            let mut group = view::line(&asked, saved, live, (last, &gaps), now)?;
            view::add_details(&mut group, saved, live, filter.after.as_deref(), limit, now);
            Some(group)
        });
        let shown = shown.await.map_err(NotAsked::from)?;
        let Some(mut group) = shown.filter(|it| self.1.has_name(&it.settings.prefix)) else {
            return Err(view::refused(name, Answer::NoSuchGroup));
        };
        (group.trouble, group.subscription) = (self.trouble(&group)?, self.is_reserved(name));
        self.add_broker_lag(&mut group);
        Ok(group)
    }

    /// A page of groups.
    pub(super) async fn page(&self, filter: wire::GroupFilter) -> Result<wire::GroupPage, Problem> {
        let limit = checks::limit(filter.limit)?;
        let last = self.last()?;
        let now = self.0.machines.now();
        let scope = self.1.clone();
        let gaps = self.0.events.gaps().clone();
        let page = self.0.machines.visit(move |partition| {
            view::page(partition, (&filter, &scope), limit, (last, &gaps), now)
        });
        let mut page = page.await.map_err(NotAsked::from)?;
        for group in &mut page.groups {
            group.trouble = self.trouble(group)?;
            group.subscription = self.is_reserved(&group.name);
            self.add_broker_lag(group);
        }
        Ok(page)
    }

    /// Why a group does not get its next events.
    fn trouble(&self, group: &wire::ConsumerGroup) -> Result<Option<String>, Problem> {
        // Read after the group's position, which may have moved since the request began.
        let position = group.position;
        let last = self.last()?;
        if position > last {
            return Ok(Some(format!(
                "the group is at position {position}, and the event store ends at {last}: the \
                 store was replaced by an older one, and the group misses new events. See \"The \
                 event store is lost or damaged\" in docs/how-to/recover.md"
            )));
        }
        Ok(self.0.troubles.of(&group.name))
    }

    /// Carries out the effects of a turn. Runs on the partition's thread. `armed` holds the timer
    /// of each group.
    fn dispatch(&self, armed: &mut HashMap<Arc<str>, Armed>, effects: Effects<Consumers>) {
        let Shared { machines, leases_over, parked, skipped, .. } = &*self.0;
        for (name, effect) in effects {
            match effect {
                Effect::Reply { request, answer } => {
                    stop_point::reach("before_group_reply");
                    machines.answer(request, Ok(answer));
                }
                Effect::Read { group, after } => self.read(name, group, after),
                Effect::Find { group, key, after, to } => self.find(name, group, key, after, to),
                Effect::Arm { timer, after_ms } => {
                    let timer = machines.arm(after_ms, Arc::clone(&name), timer);
                    if let Some(earlier) = armed.insert(name, timer) {
                        machines.disarm(earlier);
                    }
                }
                Effect::Disarm => {
                    if let Some(timer) = armed.remove(&name) {
                        machines.disarm(timer);
                    }
                }
                Effect::TellTime => machines.tell(&name, Input::Time(machines.now())),
                Effect::LeaseOver(lease) => {
                    leases_over.inc();
                    let group = &*name;
                    let worker = &*lease.worker;
                    tracing::warn!(group, worker, "the lease of a worker is over");
                }
                Effect::Parked(key, why) => {
                    parked.inc();
                    let group = &*name;
                    let key = &*key;
                    let position = why.position;
                    let reason = &*why.reason;
                    tracing::warn!(group, key, position, reason, "a key is parked");
                }
                Effect::Skipped(event) => {
                    skipped.inc();
                    let group = &*name;
                    let key = &*event.key;
                    let position = event.position;
                    tracing::warn!(group, key, position, why = &*event.why, "an event is skipped");
                }
            }
        }
    }
}
