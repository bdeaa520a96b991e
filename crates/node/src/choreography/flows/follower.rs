//! Gives the events of the store to the runs of a flow, and tells runs that their time is over.
//!
//! Only the follower makes a run overdue, and only after the runs have taken all that the store
//! held at that moment. So an event that is stored is never missed, however long the backlog is.
//! The same holds for a message that waits at a broker for one of the flow's [`super::inputs`].

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_flow::{CORRELATION_BYTES_MAX, Event, Rules};
use handfast_node_base::{
    platform::partition_host::NotAsked,
    problem::{Problem, codes},
};
use handfast_node_features::events::EventHead;
use handfast_runtime::{NotTaken, now_ms};
use tokio::time::{sleep, timeout};

use super::{Flows, machine::Input, open::Followed};

/// Most events that are read at once, and most runs that are told the time at once.
const PAGE: usize = 256;
/// The longest wait. The time of day may jump, and a hold may end.
const TICK: Duration = Duration::from_secs(1);
/// The wait while the runs have too many inputs.
const FULL: Duration = Duration::from_millis(10);
/// The longest time that services get to catch up after the node was out of service.
const GRACE_MS_MAX: u64 = 30_000;
/// If the time of day moves this much in one step, the process stood still or the clock was set.
const GAP_MS: u64 = 5_000;
/// How long an append that is prepared may hold deadlines back, and how often it is looked for.
const PREPARED_MS_MAX: u64 = 60_000;
const PREPARED_AGAIN: Duration = Duration::from_millis(100);
/// How often a deadline that has passed looks whether the subscriptions have read up to it.
const INPUT_AGAIN: Duration = Duration::from_millis(100);

struct Follower {
    flows: Flows,
    flow: Arc<Followed>,
    /// No run becomes overdue before this.
    grace_until: Instant,
    /// When the follower last looked at the clock.
    seen_ms: u64,
}

impl Flows {
    /// Starts the follower of a flow. `was_away` if the flow is from before this start.
    pub(super) fn follow(&self, flow: Arc<Followed>, was_away: bool) {
        let (flows, grace_until) = (self.clone(), Instant::now());
        let follower = Follower { flows, flow: Arc::clone(&flow), grace_until, seen_ms: now_ms() };
        self.spawn(&flow, follower.run(was_away));
    }
}

impl Follower {
    async fn run(mut self, mut was_away: bool) {
        loop {
            was_away |= self.flows.is_on_hold();
            if was_away {
                self.give_grace();
            }
            let trouble = self.round().await.err().map(|problem| problem.line());
            was_away = trouble.is_some();
            let before = std::mem::replace(&mut self.flow.state.lock().trouble, trouble.clone());
            if let Some(why) = trouble {
                if before.is_none() && !self.flows.0.stopping.is_cancelled() {
                    tracing::warn!(flow = self.flow.name, why, "a flow is stalled");
                }
                sleep(TICK).await;
            }
        }
    }

    /// While the node was out of service, services could neither read nor append events.
    fn give_grace(&mut self) {
        let rules = self.flow.state.lock().rules.clone();
        let times = rules.definition().expect.values().filter_map(|it| it.within_ms);
        let ms = times.max().unwrap_or(0).min(GRACE_MS_MAX);
        self.grace_until = Instant::now() + Duration::from_millis(ms);
    }

    /// The time of day. A gap since the last look counts as time out of service.
    fn look_at_clock(&mut self) -> u64 {
        let now_ms = now_ms();
        if now_ms.saturating_sub(std::mem::replace(&mut self.seen_ms, now_ms)) > GAP_MS {
            self.give_grace();
        }
        now_ms
    }

    /// The latest time of which the store has all events and messages, once it has settled.
    fn read_up_to_ms(&mut self) -> u64 {
        // An event of this millisecond may still come.
        let now_ms = self.look_at_clock().saturating_sub(1);
        let input = self.flows.slowest_input(&self.flow.state.lock().stored.definition);
        input.map_or(now_ms, |(read_ms, _)| read_ms.min(now_ms))
    }

    /// Reads all that is stored, ends the waits that are over, and waits for more to do.
    async fn round(&mut self) -> Result<(), Problem> {
        self.flows.0.context.ownership.check().await?;
        let now_ms = self.read_up_to_ms();
        let (events, mut known_ms) = (self.flows.0.events.clone(), None);
        if self.wait_for_deadline(now_ms).is_zero() {
            events.settle().await?;
            // Its transaction may have committed already.
            let prepared = events.prepared_since(now_ms.saturating_sub(PREPARED_MS_MAX)).await?;
            known_ms = Some(prepared.map_or(now_ms, |ms| ms.saturating_sub(1).min(now_ms)));
        }
        let read_to = self.read_all().await?;
        self.look_at_clock();
        if let Some(known_ms) = known_ms.filter(|_| self.grace_until <= Instant::now()) {
            self.end_waits(known_ms).await?;
            if known_ms < now_ms {
                self.grace_until = self.grace_until.max(Instant::now() + PREPARED_AGAIN);
            }
        }
        let now_ms = self.read_up_to_ms();
        timeout(self.wait_for_deadline(now_ms), events.after(read_to)).await.unwrap_or(Ok(()))
    }

    /// The time until a run may become overdue, but at most a tick.
    fn wait_for_deadline(&self, now_ms: u64) -> Duration {
        let due_ms = self.flow.state.lock().next_due_ms().filter(|_| !self.flows.is_on_hold());
        let wait = match due_ms {
            None => TICK,
            Some(due_ms) if due_ms <= now_ms => Duration::ZERO,
            Some(due_ms) if due_ms < self.seen_ms => INPUT_AGAIN,
            Some(due_ms) => Duration::from_millis(due_ms + 1 - self.seen_ms),
        };
        wait.max(self.grace_until.saturating_duration_since(Instant::now())).min(TICK)
    }

    /// Gives the runs all events that are stored now. Returns the position after them.
    async fn read_all(&mut self) -> Result<u64, Problem> {
        let events = self.flows.0.events.clone();
        let (last, mut read_to) = (events.last_position()?, self.flow.state.lock().read_to);
        // An older copy of the event store uses its positions again.
        read_to = read_to.min(last);
        while read_to < last {
            let (mut heads, to) = events.heads(read_to, PAGE).await?;
            if to <= read_to {
                let detail = format!("the event store has no events after position {read_to}");
                return Err(Problem::new(&codes::BUSY, detail));
            }
            heads.retain(|head| self.flow.state.lock().stored.reads(&head.stream));
            self.give(heads).await?;
            self.flows.runs().machines.tell(&self.flow.key, Input::ReadTo(to));
            read_to = to;
            self.look_at_clock();
            self.flow.state.lock().read_to = to;
        }
        self.flow.state.lock().read_to = read_to;
        Ok(read_to)
    }

    /// Returns when the runs have these events on disk.
    async fn give(&self, heads: Vec<EventHead>) -> Result<(), Problem> {
        let (machines, rules) = (&self.flows.runs().machines, self.flow.state.lock().rules.clone());
        let mut waiting = Vec::new();
        for (correlationid, event) in heads.into_iter().filter_map(|it| self.of_run(&rules, it)) {
            let stream = self.flow.stream(&correlationid);
            let input = |request, _| {
                let (rules, event) = (rules.clone(), event.clone());
                let correlationid = correlationid.clone();
                Input::Run(handfast_flow::Input::Event { request, rules, correlationid, event })
            };
            waiting.push(loop {
                match machines.send(&stream, input) {
                    Err(NotTaken::Full) => sleep(FULL).await,
                    sent => break sent?,
                }
            });
        }
        for waiting in waiting {
            match machines.answered(waiting).await.ok_or(NotAsked::Unknown)? {
                // It must not stop the other runs.
                Err(NotAsked::Damaged) => self.flows.count(&self.flow, "event_left_out"),
                taken => taken?,
            }
        }
        Ok(())
    }

    /// The correlation id of an event's run, and what the run keeps of it.
    fn of_run(&self, rules: &Rules, head: EventHead) -> Option<(String, Event)> {
        let EventHead { id, kind, source, stream, position, at_ms, correlationid, causationid } =
            head;
        let definition = rules.definition();
        let own = || (kind == definition.start).then(|| id.clone());
        let correlationid = correlationid.or_else(own)?;
        if correlationid.len() > CORRELATION_BYTES_MAX {
            if handfast_flow::names(definition, &kind) {
                self.flows.count(&self.flow, "event_left_out");
                let (flow, limit) = (&self.flow.name, CORRELATION_BYTES_MAX);
                tracing::warn!(flow, position, limit, "an event's correlation id is too long");
            }
            return None;
        }
        Some((correlationid, Event { id, kind, source, stream, position, at_ms, causationid }))
    }

    /// Tells the runs with a deadline up to this time that they have all events until then.
    async fn end_waits(&mut self, at_ms: u64) -> Result<(), Problem> {
        let machines = self.flows.runs().machines.clone();
        loop {
            let due = self.flow.state.lock().take_due(at_ms, PAGE);
            if due.is_empty() {
                return Ok(());
            }
            for run in due {
                machines.tell(&run, Input::Run(handfast_flow::Input::ReadUpTo { at_ms }));
            }
            // Waits for a turn, so that the queue stays short.
            machines.visit(|_| ()).await?;
            self.look_at_clock();
        }
    }
}
