//! The concerns of the overview as metrics, which the alert rules read.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::id::check_name;
use handfast_node_base::platform::tasks::Tasks;
use handfast_wire::Concern;
use prometheus_client::{
    metrics::{
        family::Family,
        gauge::{ConstGauge, Gauge},
    },
    registry::Registry,
};
use tokio::sync::watch;

use super::WaitingWork;

/// How long a scrape waits for its check. One that waits for a silent share serves the next scrape.
const WAIT: Duration = Duration::from_secs(1);
/// An older check tells nothing.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Most series of one kind. Further concerns are summed in one that has only the kind.
pub(super) const SERIES_MAX: usize = 100;

/// All concerns, how many parts could not be checked, and the workers.
type Findings = (Vec<Concern>, usize, Arc<WaitingWork>);

/// Runs one check at a time for the scrapes.
pub(super) struct Scrapes {
    tasks: Tasks,
    last: watch::Sender<LastCheck>,
}

#[derive(Default)]
struct LastCheck {
    /// With the time of its end; `None` if it has failed.
    found: Option<(Instant, Findings)>,
    is_next_running: bool,
}

impl Scrapes {
    pub fn new(tasks: Tasks) -> Self {
        Self { tasks, last: watch::Sender::new(LastCheck::default()) }
    }

    /// Starts a check unless one runs. Returns its result, or if it is slow the one before.
    pub async fn check(
        &self,
        check: impl Future<Output = Option<Findings>> + Send + 'static,
    ) -> Option<Findings> {
        if self.last.send_if_modified(|last| !std::mem::replace(&mut last.is_next_running, true)) {
            let last = self.last.clone();
            self.tasks.spawn(async move {
                let found = check.await.map(|found| (Instant::now(), found));
                last.send_replace(LastCheck { found, is_next_running: false });
            });
        }
        let mut last = self.last.subscribe();
        let _ = tokio::time::timeout(WAIT, last.wait_for(|last| !last.is_next_running)).await;
        let (at, found) = last.borrow().found.clone()?;
        (at.elapsed() < AGE_MAX).then_some(found)
    }
}

/// Whether it is a name, or one with a version. The library does not escape labels.
pub(super) fn is_label(name: &str) -> bool {
    name.splitn(2, '@').all(|part| check_name(part).is_ok())
}

pub(super) fn register(
    concerns: &[Concern],
    unchecked: usize,
    is_subscription: impl Fn(&str) -> bool,
    registry: &mut Registry,
) {
    let mut by_kind = BTreeMap::<_, BTreeMap<Vec<(&str, String)>, u64>>::new();
    for concern in concerns {
        let Concern { kind, resource, group, flow, saga, projection, .. } = concern;
        let names = [
            ("resource", resource.as_ref()),
            ("group", group.as_ref()),
            ("subscription", group.as_ref().filter(|group| is_subscription(group))),
            ("flow", flow.as_ref()),
            ("saga", saga.as_ref()),
            ("projection", projection.as_ref()),
        ];
        let label = |(label, name): (_, Option<&String>)| {
            Some((label, name.filter(|name| is_label(name))?.clone()))
        };
        let mut labels: Vec<_> = names.into_iter().filter_map(label).collect();
        let series = by_kind.entry(*kind).or_default();
        if series.len() >= SERIES_MAX && !series.contains_key(&labels) {
            labels.clear();
        }
        // A node is on hold also if no transaction is.
        *series.entry(labels).or_default() += concern.count.max(1);
    }
    let family = Family::<Vec<(&str, String)>, Gauge>::default();
    for (kind, series) in by_kind {
        let kind = serde_json::to_value(kind).unwrap_or_default();
        for (mut labels, count) in series {
            labels.insert(0, ("kind", kind.as_str().unwrap_or_default().into()));
            family.get_or_create(&labels).set(count.try_into().unwrap_or(i64::MAX));
        }
    }
    registry.register("concerns", "What is not well, as the overview counts it", family);
    let help = "Parts of the node of which it is not known whether they are well";
    registry.register("unchecked", help, ConstGauge::new(unchecked as u64));
}

#[cfg(test)]
#[test]
fn concerns_beyond_the_limit_are_summed() {
    let of = |number: usize| Concern {
        group: Some(format!("g{number}")),
        ..Concern::new(handfast_wire::ConcernKind::ParkedKeys, "", 2)
    };
    let concerns = Vec::from_iter((0..SERIES_MAX + 3).chain([0]).map(of));
    let (mut registry, mut text) = (Registry::default(), String::new());
    register(&concerns, 0, |group| group == "g0", &mut registry);
    prometheus_client::encoding::text::encode_registry(&mut text, &registry).unwrap();
    assert!(text.contains(r#"{kind="parked_keys",group="g0",subscription="g0"} 4"#), "{text}");
    assert!(text.contains("{kind=\"parked_keys\"} 6\n"), "{text}");
}
