//! Finds the leased transactions that a database has committed without the node, and records them
//! in the log. Each committed branch leaves a mark, a row in its database's marker table. A
//! background task polls those tables, because the application need not tell the node, and a second
//! branch would stay prepared if the application died.
//!
//! The mark of a transaction's first branch is the decision. The mark of its second branch proves
//! the commit too, and so reveals a decision that the first database has lost.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use handfast_core::{id::BranchId, lease::LeasedName, transaction::Decision};
use handfast_participants::leasing::{Names, Row};

use super::{
    LeasedRun, Leases,
    lease::{Lease, LeasedResource},
};

/// Time between two reads of the marks. Lists of transactions lag behind by this much.
const READ_EVERY: Duration = Duration::from_millis(200);
/// A lease whose names are no longer taken is read only every so many times.
const QUIET_ROUNDS: u64 = 5;
/// Most ranges of names in one query.
const RANGES_MAX: usize = 200;

/// A transaction that has committed.
struct FoundCommit {
    lease: Arc<Lease>,
    name: LeasedName,
    /// The index of its second resource in the lease.
    second: Option<u8>,
    /// Whether the mark of its first branch was seen, and that of its second.
    marks: [bool; 2],
}

/// The background task that reads the marks while there are leases.
pub(super) async fn keep_reading(leases: Arc<Leases>) {
    let mut in_use = leases.resources_in_use();
    for round in 0_u64.. {
        if in_use.wait_for(|all| !all.is_empty()).await.is_err() || leases.role.is_stopping() {
            return;
        }
        let now_ms = leases.role.time_of_day_ms();
        let mut due = leases.all();
        due.retain(|lease| lease.is_busy(now_ms) || round % QUIET_ROUNDS == 0);
        for why in leases.read_marks(&due, None).await {
            tracing::debug!(why, "the marks of leased transactions were not read");
        }
        tokio::time::sleep(READ_EVERY).await;
    }
}

impl Leases {
    /// Records the transactions that have committed under these leases: under all names that the
    /// node has not heard of, or under `only` one. Returns why some may be missing.
    pub(super) async fn read_marks(&self, leases: &[Arc<Lease>], only: Option<u16>) -> Vec<String> {
        // The deciding databases come first, so that few names are left to look up at the others.
        let resources = leases.iter().filter(|it| it.has_decider()).flat_map(|it| &it.resources);
        let resources: BTreeSet<_> = resources.map(|one| (!one.decides, &*one.name)).collect();
        let mut failures = Vec::new();
        for (_, resource) in resources {
            failures.extend(self.read_marks_at(resource, leases, only).await.err());
        }
        failures
    }

    /// As `read_marks`, at one resource.
    pub(super) async fn read_marks_at(
        &self,
        resource: &str,
        leases: &[Arc<Lease>],
        only: Option<u16>,
    ) -> Result<(), String> {
        let here = leases.iter().filter(|lease| lease.has_decider());
        let here: Vec<_> = here.filter_map(|it| Some((it, it.resource_index(resource)?))).collect();
        // The reports are taken before the read: a later report may be of a commit that the read
        // does not show yet.
        let mut found = BTreeMap::new();
        for (lease, place) in here.iter().filter(|_| only.is_none()) {
            let mut reported = lease.reported.lock();
            reported.retain(|number, _| lease.is_unheard(*number));
            for (number, _) in reported.iter().filter(|(_, first)| *first == place) {
                let name = lease.name(*number, Some(*place));
                found.insert(name, FoundCommit::new(lease, name));
            }
        }
        let names = |lease: &Lease| only.map_or_else(|| lease.unheard(), |it| lease.only(it));
        let names: Vec<Names> = here.iter().flat_map(|(lease, _)| names(lease)).collect();
        for some in names.chunks(RANGES_MAX) {
            let some = some.to_vec();
            let rows = self.ask(resource, |it| Some(it.participant.leasing()?.rows(some))).await?;
            self.add_rows(resource, rows, &mut found);
        }
        self.find_other_marks(&mut found).await;
        let by_gid = |one: FoundCommit| (one.lease.gid(one.name.number), one);
        let mut found: BTreeMap<_, _> = found.into_values().map(by_gid).collect();
        let runs = found.iter().filter_map(|(gid, one)| one.run(gid)).collect();
        for (gid, _) in self.record(runs).await {
            found.remove(&gid).into_iter().for_each(|one| one.lease.heard(one.name.number));
        }
        found.keys().next().map_or(Ok(()), |gid| Err(format!("`{gid}` is not recorded yet")))
    }

    fn add_rows(
        &self,
        resource: &str,
        mut rows: Vec<(BranchId, Row)>,
        found: &mut BTreeMap<LeasedName, FoundCommit>,
    ) {
        // Only a mark decides. The other row commits alone if the connection was reset before.
        rows.sort_by_key(|(_, row)| *row != Row::Mark);
        for (id, row) in rows {
            let Some((lease, name)) = self.of_run(id.run) else { continue };
            // Two resources can be one database.
            let is_first = id.index == 0 && name.first == lease.resource_index(resource);
            if !lease.may_decide(name) || !is_first && id.index != 1 {
                continue;
            }
            match (row, found.get_mut(&name)) {
                (Row::Second(second), Some(one)) => one.second = Some(second),
                (Row::Second(_), None) => {}
                (Row::Mark, _) => {
                    let one = found.entry(name).or_insert_with(|| FoundCommit::new(&lease, name));
                    one.add_mark(id.index, resource);
                }
            }
        }
    }

    /// Asks for the marks that are at another resource. Without an answer, the machine asks.
    async fn find_other_marks(&self, found: &mut BTreeMap<LeasedName, FoundCommit>) {
        let mut wanted = BTreeMap::<String, Vec<BranchId>>::new();
        for one in found.values() {
            for (index, resource) in one.unseen_marks() {
                let id = self.runs.branch_id(one.name.run(), index);
                wanted.entry(resource.name.clone()).or_default().push(id);
            }
        }
        for (resource, ids) in wanted {
            let asked = self.ask(&resource, |it| Some(it.participant.leasing()?.committed(ids)));
            for id in asked.await.unwrap_or_default() {
                let one = LeasedName::of(id.run).and_then(|name| found.get_mut(&name));
                one.into_iter().for_each(|one| one.add_mark(id.index, &resource));
            }
        }
    }
}

impl FoundCommit {
    fn new(lease: &Arc<Lease>, name: LeasedName) -> Self {
        Self { lease: Arc::clone(lease), name, second: None, marks: [false; 2] }
    }

    fn add_mark(&mut self, index: u8, resource: &str) {
        self.marks[usize::from(index.min(1))] = true;
        if index > 0 {
            self.second = self.second.or(self.lease.resource_index(resource));
        }
    }

    /// The indexes of its branches whose marks were not seen, each with where to look. Only the
    /// first branch's rows say where the second is.
    fn unseen_marks(&self) -> Vec<(u8, &LeasedResource)> {
        let seconds: Vec<_> = match (self.marks, self.lease.resource(self.second)) {
            ([_, true], _) | ([true, _], None) => Vec::new(),
            (_, Some(second)) => vec![second],
            (_, None) => self.lease.resources.iter().collect(),
        };
        let first = self.lease.resource(self.name.first).filter(|_| !self.marks[0]);
        first.map(|it| (0, it)).into_iter().chain(seconds.into_iter().map(|it| (1, it))).collect()
    }

    fn run(&self, gid: &str) -> Option<LeasedRun> {
        let first = self.lease.resource(self.name.first)?;
        let resources = [Some(first), self.lease.resource(self.second)].into_iter().flatten();
        Some(LeasedRun {
            gid: gid.into(),
            run: self.name.run(),
            sessions: super::ending::unnamed_sessions(resources),
            decision: Decision::Commit,
            is_applied: self.marks[0] && (self.second.is_none() || self.marks[1]),
        })
    }
}
