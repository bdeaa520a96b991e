//! Defines the coordinator's Prometheus metrics, and writes them as text for a scrape.
//!
//! Counters and histograms are updated while transactions run, and count from the start of the
//! node. Gauges, such as the number of stuck transactions, are passed in by `api` for each scrape.
//! Dashboards and alert rules depend on the names and labels, so these must not change.

mod sagas;

use std::{fmt::Write as _, sync::OnceLock, time::Duration};

use handfast_core::{transaction::Answer, vote::Reply};
use handfast_wire as wire;
use prometheus_client::{
    encoding::{EncodeLabelSet, text::encode_registry},
    metrics::{
        counter::Counter,
        family::Family,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

use crate::model::CallKind;

/// Counters since the start of the node.
pub struct Metrics {
    registry: Registry,
    begun: Counter,
    again: Counter,
    answered: Family<OutcomeLabel, Counter>,
    heuristic: Counter,
    orphans: Counter,
    damaged: Counter,
    took: Family<DurationLabels, Histogram, fn() -> Histogram>,
    calls: Family<CallLabels, Histogram, fn() -> Histogram>,
    replies: Family<ReplyLabels, Counter>,
    pub(crate) sagas: sagas::SagaMetrics,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabel {
    outcome: &'static str,
}

/// The labels of a duration that starts with the begin of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DurationLabels {
    until: &'static str,
    outcome: &'static str,
}

/// What was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed,
    Aborted,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CallLabels {
    resource: String,
    call: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReplyLabels {
    resource: String,
    reply: &'static str,
}

/// Durations of calls to one resource, and counts of a service's answers.
pub(crate) struct ResourceMetrics {
    resource: String,
    family: Family<CallLabels, Histogram, fn() -> Histogram>,
    /// A histogram for each kind of call. Those of SQL steps are created at their first call, since
    /// most databases get none.
    calls: Vec<(CallKind, OnceLock<Histogram>)>,
    replies: Vec<(&'static str, Counter)>,
}

impl ResourceMetrics {
    /// The histogram of a kind of call; `None` if this resource gets no such calls.
    pub(crate) fn of(&self, call: CallKind) -> Option<&Histogram> {
        let (_, took) = self.calls.iter().find(|(kind, _)| *kind == call)?;
        Some(took.get_or_init(|| {
            let called = CallLabels { resource: self.resource.clone(), call: call.name() };
            self.family.get_or_create_owned(&called)
        }))
    }

    /// Counts an answer of a service.
    pub(crate) fn replied(&self, reply: &Reply) {
        let name = reply_name(reply);
        if let Some((_, count)) = self.replies.iter().find(|(other, _)| *other == name) {
            count.inc();
        }
    }
}

const REPLIES: [&str; 7] =
    ["done", "refused", "in_progress", "unsent", "later", "unknown", "broken"];

fn reply_name(reply: &Reply) -> &'static str {
    match reply {
        Reply::Done(_) => "done",
        Reply::Refused(_) => "refused",
        Reply::InProgress(_) => "in_progress",
        Reply::Unsent(_) => "unsent",
        Reply::RetryAfter(_) => "later",
        Reply::Unknown(_) => "unknown",
        Reply::Broken(_) => "broken",
    }
}

/// A histogram of seconds, with buckets from half a millisecond to half a minute and more.
pub(crate) fn seconds() -> Histogram {
    Histogram::new(exponential_buckets(0.0005, 2.0, 17))
}

impl Metrics {
    pub(crate) fn new() -> Self {
        let mut registry = Registry::with_prefix("handfast");
        let begun = Counter::default();
        let again = Counter::default();
        let answered = Family::<OutcomeLabel, Counter>::default();
        let took = Family::new_with_constructor(seconds as fn() -> Histogram);
        let calls = Family::new_with_constructor(seconds as fn() -> Histogram);
        registry.register(
            "transaction_seconds",
            "How long transactions took from their begin",
            took.clone(),
        );
        registry.register("call_seconds", "How long participants took to answer", calls.clone());
        let replies = Family::<ReplyLabels, Counter>::default();
        registry.register("replies", "What services answered", replies.clone());
        let heuristic = Counter::default();
        let orphans = Counter::default();
        registry.register("transactions_begun", "Requests to run a transaction", begun.clone());
        registry.register(
            "transactions_run_again",
            "Runs after a deadlock, a lock wait or a serialization failure",
            again.clone(),
        );
        registry.register("answers", "Answers given to callers, by outcome", answered.clone());
        registry.register(
            "heuristic_branches",
            "Branches found finished against the decision: each needs a person",
            heuristic.clone(),
        );
        registry.register(
            "orphaned_branches",
            "Branches rolled back because nothing was decided about them",
            orphans.clone(),
        );
        let damaged = Counter::default();
        registry.register(
            "damaged_transactions",
            "Transactions that were not continued, because their records are damaged",
            damaged.clone(),
        );
        let sagas = sagas::SagaMetrics::new();
        sagas.register(&mut registry);
        Self {
            registry,
            begun,
            again,
            answered,
            heuristic,
            orphans,
            damaged,
            took,
            calls,
            replies,
            sagas,
        }
    }

    pub(crate) fn begun(&self) {
        self.begun.inc();
    }

    /// Counts a run that follows a deadlock, a lock wait or a serialization failure.
    pub(crate) fn again(&self) {
        self.again.inc();
    }

    pub(crate) fn answered(&self, answer: &Answer) {
        let outcome = match answer {
            Answer::Committed => "committed",
            Answer::Aborted(_) => "aborted",
            Answer::Mixed => "mixed",
            Answer::OtherContent | Answer::Busy => "refused",
            _ => return,
        };
        self.answered.get_or_create(&OutcomeLabel { outcome }).inc();
    }

    /// A transaction was decided.
    pub(crate) fn decided(&self, outcome: Outcome, took: Duration) {
        self.took("decided", outcome, took);
    }

    /// Every branch of a transaction is known to be finished.
    pub(crate) fn applied(&self, outcome: Outcome, took: Duration) {
        self.took("applied", outcome, took);
    }

    fn took(&self, until: &'static str, outcome: Outcome, took: Duration) {
        let outcome = match outcome {
            Outcome::Committed => "committed",
            Outcome::Aborted => "aborted",
        };
        self.took.get_or_create(&DurationLabels { until, outcome }).observe(took.as_secs_f64());
    }

    /// The metrics of one resource.
    pub(crate) fn times(&self, resource: &str, is_service: bool) -> ResourceMetrics {
        let calls: &[CallKind] = if is_service { &CallKind::CALLED } else { &CallKind::PREPARING };
        let replies: &[&'static str] = if is_service { &REPLIES } else { &[] };
        let took = |call: &CallKind| {
            let called = CallLabels { resource: resource.into(), call: call.name() };
            (*call, self.calls.get_or_create_owned(&called).into())
        };
        let replied = |reply: &&'static str| {
            let replied = ReplyLabels { resource: resource.into(), reply };
            (*reply, self.replies.get_or_create_owned(&replied))
        };
        let steps = CallKind::SQL_STEPS.into_iter().filter(|_| !is_service);
        ResourceMetrics {
            resource: resource.into(),
            family: self.calls.clone(),
            calls: calls
                .iter()
                .map(took)
                .chain(steps.map(|call| (call, OnceLock::new())))
                .collect(),
            replies: replies.iter().map(replied).collect(),
        }
    }

    /// The metrics of a resource that starts sagas. Its series are created at the first start,
    /// since many nodes get none.
    pub(crate) fn times_of_starts(&self, resource: &str) -> ResourceMetrics {
        ResourceMetrics {
            resource: resource.into(),
            family: self.calls.clone(),
            calls: CallKind::CALLED.iter().map(|call| (*call, OnceLock::new())).collect(),
            replies: Vec::new(),
        }
    }

    /// Counts a branch that has ended against the decision.
    pub(crate) fn heuristic(&self) {
        self.heuristic.inc();
    }

    pub(crate) fn damaged(&self) {
        self.damaged.inc();
    }

    pub(crate) fn orphan(&self) {
        self.orphans.inc();
    }

    pub fn begun_count(&self) -> u64 {
        self.begun.get()
    }

    /// The counters and histograms as text.
    pub fn own_text(&self) -> String {
        let mut text = String::new();
        // Writing to a string does not fail.
        let _ = encode_registry(&mut text, &self.registry);
        text
    }

    /// Everything as text: the counters, those of other features, and the gauges as they are now.
    pub(crate) fn text(
        &self,
        others: &Registry,
        ((open, stuck), mixed, waiting): ((u64, u64), u64, [(&str, u64); 3]),
        messages: (u64, u64),
        resources: &[wire::Resource],
        ms_left_by_saga: impl Iterator<Item = (String, u64)>,
    ) -> String {
        let mut text = self.own_text();
        let _ = encode_registry(&mut text, others);
        gauge(&mut text, "transactions_open", "Unfinished transactions that do more than wait");
        let _ = writeln!(text, "handfast_transactions_open {open}");
        gauge(&mut text, "transactions_stuck", "Transactions that wait for an operator");
        let _ = writeln!(text, "handfast_transactions_stuck {stuck}");
        gauge(&mut text, "transactions_mixed", "Mixed transactions that nobody has acknowledged");
        let _ = writeln!(text, "handfast_transactions_mixed {mixed}");
        gauge(&mut text, "transactions_waiting", "Transactions that only wait, and for what");
        for (kind, count) in waiting {
            let _ = writeln!(text, "handfast_transactions_waiting{{for=\"{kind}\"}} {count}");
        }
        gauge(
            &mut text,
            "saga_stuck_deadline_milliseconds",
            "Time until a deadline aborts the first run that waits for an operator",
        );
        for (saga, ms) in ms_left_by_saga {
            let _ =
                writeln!(text, "handfast_saga_stuck_deadline_milliseconds{{saga=\"{saga}\"}} {ms}");
        }
        let gauges: [Gauge; 6] = [
            ("resource_up", "Whether it answered last time", |one| {
                Some(u64::from(one.health == wire::Health::Up))
            }),
            ("resource_calls", "Calls that run there now", |one| Some(one.calls)),
            ("resource_prepared", "Branches of ours prepared there", |one| one.prepared),
            ("resource_foreign", "Prepared branches of others there", |one| one.foreign),
            ("resource_oldest_in_doubt_milliseconds", "Age of the oldest of ours", |one| {
                one.oldest_in_doubt_ms
            }),
            ("resource_stuck", "Transactions that wait for an operator there", |one| one.stuck),
        ];
        for (name, help, value) in gauges {
            gauge(&mut text, name, help);
            for one in resources {
                if let Some(value) = value(one) {
                    let _ = writeln!(text, "handfast_{name}{{resource=\"{}\"}} {value}", one.name);
                }
            }
        }
        for (name, help, count) in [
            ("messages_sent", "Messages that shards took", messages.0),
            ("messages_dropped", "Messages that were lost on this side", messages.1),
        ] {
            let _ = writeln!(text, "# HELP handfast_{name} {help}.");
            let _ = writeln!(text, "# TYPE handfast_{name} counter\nhandfast_{name}_total {count}");
        }
        text.push_str("# EOF\n");
        text
    }
}

type Gauge = (&'static str, &'static str, fn(&wire::Resource) -> Option<u64>);

fn gauge(text: &mut String, name: &str, help: &str) {
    let _ = writeln!(text, "# HELP handfast_{name} {help}.\n# TYPE handfast_{name} gauge");
}
