//! Reports the Prometheus metrics of consumer groups: counters over all groups, and the lag and
//! parked keys of each.
//!
//! Users choose the names of groups, so only a limited number get a label of their own. The gauges
//! are computed each time that `register` is called.

use handfast_node_base::platform::scope::Scope;
use handfast_wire::GroupFilter;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use super::{
    service::{GROUPS_MAX, Groups, Shared},
    view,
};

/// Most groups that have metrics of their own. The others are added up.
const METRICS_MAX: usize = 100;

/// The label of the gauges that exist once for each group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    group: String,
}

impl Groups {
    /// Adds the metrics.
    pub async fn register(&self, metrics: &mut Registry) {
        let Shared { given, leases_over, parked, skipped, loops, .. } = &*self.0;
        for (name, help, counter) in [
            ("group_events_given", "Events that workers of consumer groups got", given),
            ("group_leases_over", "Leases that workers did not renew in time", leases_over),
            ("group_keys_parked", "Keys parked because an event failed too often", parked),
            ("group_events_skipped", "Events that were skipped", skipped),
            ("loops_stopped", "Messages parked because their causes repeat", &loops.stopped),
        ] {
            metrics.register(name, help, counter.clone());
        }
        let (lag, now_parked) =
            (Family::<GroupLabel, Gauge>::default(), Family::<GroupLabel, Gauge>::default());
        let filter = GroupFilter::default();
        let (Ok(last), now) = (self.last(), self.0.machines.now()) else { return };
        let gaps = self.0.events.gaps().clone();
        let page = self.0.machines.visit(move |partition| {
            view::page(partition, (&filter, &Scope::ALL), GROUPS_MAX, (last, &gaps), now)
        });
        for (place, mut group) in page.await.unwrap_or_default().groups.into_iter().enumerate() {
            self.add_broker_lag(&mut group);
            let of = GroupLabel {
                group: if place < METRICS_MAX { group.name } else { "(others)".into() },
            };
            let add = |to: &Family<GroupLabel, Gauge>, value: u64| {
                to.get_or_create(&of).inc_by(i64::try_from(value).unwrap_or(i64::MAX));
            };
            add(&lag, group.lag);
            add(&now_parked, group.parked);
        }
        let help = "Events of the store after a group's position, and messages at its broker";
        metrics.register("group_lag", help, lag);
        metrics.register("group_parked", "Parked keys of a group", now_parked);
    }
}
