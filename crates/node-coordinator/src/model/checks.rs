//! Validates a request to begin a transaction, and converts it from the API's types into the
//! core's. A mistake that is found only after some steps have run needs compensations or an
//! operator, so everything that can be checked is checked first. The API and the stored sagas call
//! [`Rules::check_request`], and the submodules check one subject each. This file also computes the
//! fingerprint by which a repeated request is recognised.

mod calls;
mod commands;
mod fence;
mod joins;
mod messages;
mod plan;
mod repair;
mod responses;
pub(super) mod retry;
mod rules;
mod sessions;
mod snapshot;
mod sql_steps;
pub(crate) mod trace;

use std::{borrow::Cow, collections::BTreeMap, time::Duration};

use handfast_core::{
    id::{Cluster, check_name},
    limits::NAME_BYTES_MAX,
    plan::{Planned, Terms},
    transaction::Branch,
    work::Work,
};
use handfast_node_base::{
    config::{BranchContent, Config, Limits, WORKERS, spelling::nearest},
    platform::retry_gids,
    problem::{Problem, codes},
};
use handfast_node_features::{events::EVENTS, locks};
use handfast_participants::Capabilities;
use handfast_wire::{self as wire, AckWhen, BeginTransaction, Decide, Wait, fence::Dialect};
use ring::digest::{SHA256, digest};

use super::{
    convert,
    requests::{Begin, WantedLocks},
};
pub use commands::{resolve, seen};
pub(crate) use joins::{check_joined, ticket_hash, ticket_of};
pub use plan::check_bodies;
pub(crate) use responses::described as described_responses;
pub use rules::{check_times, rules_of};
pub use trace::Trace;

/// How much longer than the transaction itself a request waits, so that a vote timeout is answered
/// as an abort and not as unknown.
const WAIT_MARGIN_MS: u64 = 2_000;

/// How long a transaction waits for its locks, if the request does not say it.
const LOCK_WAIT: Duration = Duration::from_secs(5);
/// Most locks of one transaction.
const LOCKS_MAX: usize = 16;
/// The longest `owner`.
const OWNER_BYTES_MAX: usize = 64;

/// The limits and resources of a node, against which requests are checked.
#[derive(Clone, Debug)]
pub struct Rules {
    /// The limits of what requests can contain.
    pub limits: Limits,
    /// The timeout of a transaction if the request has none.
    pub timeout_ms: u64,
    /// The maximum timeout that a request can set.
    pub timeout_ms_max: u64,
    /// The resources, and what the branches of each one contain.
    pub resources: BTreeMap<String, BranchContent>,
    /// The cluster, which is the source of messages.
    pub cluster: Cluster,
    /// The resources that are brokers, and whether each has a destination for replies.
    pub brokers: BTreeMap<String, bool>,
}

impl Rules {
    /// The rules in a configuration, for a node of this cluster.
    pub fn new(config: &Config, cluster: &Cluster) -> Self {
        let mut rules = Self {
            limits: config.limits,
            timeout_ms: config.timeout_ms,
            timeout_ms_max: config.timeout_ms_max,
            // A configured resource of such a name hides the node's own.
            resources: BTreeMap::from([
                (EVENTS.into(), BranchContent::Events),
                (WORKERS.into(), BranchContent::Service),
            ]),
            cluster: cluster.clone(),
            brokers: BTreeMap::new(),
        };
        rules.add_resources(&config.resources);
        rules
    }

    pub(crate) fn add_resources(&mut self, resources: &[handfast_node_base::config::Resource]) {
        self.resources.extend(resources.iter().map(|one| (one.name.clone(), one.speaks)));
        let brokers = resources.iter().filter(|resource| resource.is_broker());
        self.brokers.extend(brokers.map(|one| (one.name.clone(), one.replies.is_some())));
    }

    /// Converts the request to the types of the core, and checks everything that can be checked
    /// without running it, except for [its times](check_times). `now_ms` is the time in its
    /// messages.
    ///
    /// # Errors
    /// The first error. Nothing has happened.
    pub fn check_request(
        &self,
        mut request: BeginTransaction,
        trace: &Trace,
        now_ms: u64,
    ) -> Result<Begin, Problem> {
        for branch in &mut request.branches {
            // An explicit `prepare` is the same as none, and the hint has no effect.
            branch.kind = branch.kind.filter(|kind| *kind != wire::BranchKind::Prepare);
            branch.compensation = None;
        }
        self.check_names(&request)?;
        handfast_saga::durations::resolve(&mut request).map_err(rules::problem)?;
        snapshot::check(&request)?;
        let timeout_ms = self.timeout("timeout", request.timeout_ms)?.unwrap_or(self.timeout_ms);
        let is_planned = plan::is_needed(&request);
        // Without its sessions, since the node leaves out those that it cannot begin now.
        let fingerprint = fingerprint(&request, is_planned);
        self.append_sessions(&mut request)?;
        self.check_branches(&request.branches, request.open)?;
        check_hold(&request)?;
        let is_new = request.gid.is_none();
        let gid = request.gid.clone().unwrap_or_else(|| uuid::Uuid::now_v7().to_string());
        let ticket_hash = joins::hash_for_terms(&gid, &request)?;
        let terms = is_planned.then(|| self.terms(&request, timeout_ms, trace, now_ms));
        let terms = terms.transpose()?.map(|terms| Terms { ticket_hash, ..terms });
        let mut branches = self.branches(&gid, &request, terms.as_ref(), now_ms)?;
        let written = plan::written_field(&request, &["branches"]);
        for (branch, written) in
            branches.iter_mut().zip(written.into_iter().flat_map(handfast_saga::digits::items))
        {
            super::digits::restore(&mut branch.planned.work, written);
        }
        let longest_ms = match &terms {
            None => timeout_ms,
            Some(Terms { deadline_ms, .. }) => {
                deadline_ms.map_or(self.limits.wait_ms_max, |at| at.saturating_sub(now_ms))
            }
        };
        let wait_ms = match request.wait.unwrap_or_default() {
            Wait::Outcome => longest_ms.saturating_add(WAIT_MARGIN_MS).min(self.limits.wait_ms_max),
            Wait::None => 0,
        };
        let ack: AckWhen = request.ack.unwrap_or_default();
        let locks = self.locks(&request)?;
        let BeginTransaction { hold, decide, isolation, .. } = request;
        Ok(Begin {
            gid,
            is_new,
            branches,
            timeout_ms,
            ack,
            hold,
            decide,
            isolation,
            terms,
            fingerprint,
            wait_ms,
            locks,
            requested_ms: now_ms,
        })
    }

    fn check_names(&self, request: &BeginTransaction) -> Result<(), Problem> {
        if let Some(gid) = &request.gid {
            self.check_name("gid", gid)?;
            check_path(gid)?;
        }
        request.owner.as_deref().map_or(Ok(()), check_owner)
    }

    fn locks(&self, request: &BeginTransaction) -> Result<WantedLocks, Problem> {
        let names = &request.locks;
        let wait_ms = request.lock_wait_ms;
        if names.len() > LOCKS_MAX {
            let detail = format!("`locks` has {} entries; the limit is {LOCKS_MAX}", names.len());
            return Err(Problem::new(&codes::BAD_LOCK, detail));
        }
        let wait = match wait_ms {
            Some(0) => Duration::ZERO,
            _ => self.timeout("lock_wait", wait_ms)?.map_or(LOCK_WAIT, Duration::from_millis),
        };
        let names = names.iter().map(|name| locks::name(name)).collect::<Result<_, _>>()?;
        Ok(WantedLocks { names, wait })
    }

    fn check_branches(&self, branches: &[wire::Branch], open: bool) -> Result<(), Problem> {
        let max = self.limits.branches_max;
        match branches.len() {
            0 if !open => return Err(Problem::new(&codes::NO_BRANCHES, "there is no branch")),
            count if count > max => {
                let detail = format!("there are {count} branches; the limit is {max}");
                let problem = Problem::new(&codes::TOO_MANY_BRANCHES, detail);
                return Err(problem.up_to("limits.branches_max", max));
            }
            _ => {}
        }
        branches.iter().try_for_each(|branch| {
            self.check_name("a branch name", &branch.name).map_err(|p| p.branch(&branch.name))
        })?;
        let mut names: Vec<_> = branches.iter().map(|branch| &branch.name).collect();
        names.sort_unstable();
        match names.windows(2).find(|pair| pair[0] == pair[1]) {
            None => Ok(()),
            Some(pair) => {
                let detail = format!("two branches are called {:?}", pair[0]);
                Err(Problem::new(&codes::DUPLICATE_BRANCH, detail).branch(pair[0]))
            }
        }
    }

    /// Checks and converts all branches of a request. With `terms`, each branch gets its position
    /// in the plan.
    fn branches(
        &self,
        gid: &str,
        BeginTransaction { branches: wanted, isolation, sessions, .. }: &BeginTransaction,
        terms: Option<&Terms>,
        now_ms: u64,
    ) -> Result<Vec<Branch>, Problem> {
        let order = terms.map(|_| plan::order(wanted)).transpose()?;
        let each = wanted.iter().enumerate().map(|(at, branch)| {
            let checked = || {
                let mut work = match sessions.contains_key(&branch.name) {
                    true => Work::session(),
                    false => self.work(gid, branch, now_ms)?,
                };
                if *isolation == Some(wire::TransactionIsolation::Serializable) {
                    handfast_node_features::events::hold_streams(&mut work);
                }
                let (Some(order), Some(terms)) = (&order, terms) else { return Ok(work.into()) };
                let input = rules::input_for(branch, &terms.input)?;
                let planned = plan::planned(wanted, at, work, order, input)?;
                plan::check_calls(branch, &planned.work, input, &[])?;
                Ok(planned)
            };
            let planned = checked().map_err(|problem: Problem| problem.branch(&branch.name))?;
            Ok(Branch { name: branch.name.clone(), resource: called_resource(branch), planned })
        });
        each.collect()
    }

    /// Checks what a branch does at its resource, and converts that into the core's type.
    fn work(&self, gid: &str, branch: &wire::Branch, now_ms: u64) -> Result<Work, Problem> {
        handfast_saga::check_branch(branch).map_err(rules::problem)?;
        if branch.wait {
            if let Some(delivery) = handfast_saga::signals::undo_of(branch) {
                self.work(gid, &delivery, now_ms)?;
                retry::patience(&delivery, false)?;
            }
            return Ok(Planned::wait().work);
        }
        let Some(&speaks) = self.resources.get(&branch.resource) else {
            return Err(self.unknown_resource(&branch.resource));
        };
        let token = branch.fence.as_ref().map(fence::token).transpose()?;
        let publishes = self.brokers.contains_key(&branch.resource)
            || speaks == BranchContent::Events && messages::is_delivery(branch);
        let work = match speaks {
            _ if publishes => Work::Calls(self.messages(gid, branch, now_ms)?.into()),
            BranchContent::Service => Work::Calls(self.calls(gid, branch, now_ms)?.into()),
            BranchContent::Sql(_) if sql_steps::is_sql_step(branch) => {
                Work::Calls(self.sql_calls(branch)?.into())
            }
            BranchContent::Sql(_) | BranchContent::Keys | BranchContent::Events => {
                self.prepared_work(branch, speaks)?
            }
        };
        match (&branch.fence, token) {
            (Some(fence), Some(token)) => fence::guarded(work, (fence, token), speaks),
            _ => Ok(work),
        }
    }

    /// The work of a branch at a database, a shard or the event store.
    fn prepared_work(&self, branch: &wire::Branch, speaks: BranchContent) -> Result<Work, Problem> {
        calls::check_no_service_fields(branch, speaks)?;
        let statement_timeout_ms =
            self.timeout("statement_timeout", branch.statement_timeout_ms)?;
        let lock_timeout_ms = self.timeout("lock_timeout", branch.lock_timeout_ms)?;
        let timed = statement_timeout_ms.or(lock_timeout_ms).is_some();
        let wrong = |detail: String| Err(Problem::new(&codes::WRONG_WORK, detail));
        let name = &branch.resource;
        let (what, field) = match speaks {
            BranchContent::Sql(_) => ("a database", "sql"),
            BranchContent::Keys => ("a shard", "keys"),
            BranchContent::Events => ("the event store", "events"),
            BranchContent::Service => {
                return wrong(format!("`{name}` is a service and takes calls"));
            }
        };
        let given = calls::prepare_fields(branch);
        let is_taken = |other: &str| other == field || (field, other) == ("events", "read");
        if let Some(other) = given.iter().find(|other| !is_taken(other)) {
            let detail = format!("`{name}` is {what} and takes `{field}`, not `{other}`");
            return wrong(detail);
        }
        if field != "sql" && (timed || branch.isolation.is_some()) {
            return wrong("`isolation` and timeouts go with `sql` only".into());
        }
        match (branch.sql.clone(), branch.shard_ops(), &given[..]) {
            (Some(statements), ..) => convert::statements(
                statements,
                branch.isolation,
                (statement_timeout_ms, lock_timeout_ms),
                &self.limits,
            )
            .map(Work::Sql),
            (_, Some(keys), _) => convert::keys(keys, &self.limits),
            (None, None, []) => {
                wrong(format!("`{name}` is {what}, and the branch has no `{field}`"))
            }
            (None, None, _) => convert::events(branch),
        }
    }

    pub(crate) fn unknown_resource(&self, name: &str) -> Problem {
        let name = &*shortened_name(name);
        let problem =
            Problem::new(&codes::UNKNOWN_RESOURCE, format!("no resource is called {name:?}"));
        let names = self.resources.keys().map(String::as_str);
        match nearest(name, names.filter(|it| *it != handfast_saga::SAGAS)) {
            Some(near) => problem.cure(format!("Did you mean `{near}`?")),
            None => problem,
        }
    }

    pub(crate) fn timeout(&self, field: &str, asked: Option<u64>) -> Result<Option<u64>, Problem> {
        within(field, asked, self.timeout_ms_max)
    }

    pub(crate) fn check_name(&self, what: &str, name: &str) -> Result<(), Problem> {
        let max = self.limits.name_bytes_max;
        let problem = match check_name(name) {
            Err(problem) => problem.to_string(),
            Ok(()) if retry_gids::without_try(name).len() > max => {
                format!("it is longer than {max} bytes")
            }
            Ok(()) => return Ok(()),
        };
        let name = shortened_name(name);
        Err(Problem::new(&codes::BAD_NAME, format!("{what} cannot be {name:?}: {problem}")))
    }
}

/// A wait calls none: its `undo` is made by another transaction.
fn called_resource(branch: &wire::Branch) -> String {
    if branch.wait { String::new() } else { branch.resource.clone() }
}

/// Shortens a name for an error message, so that the message has room for the cause.
fn shortened_name(name: &str) -> Cow<'_, str> {
    match name.char_indices().nth(2 * NAME_BYTES_MAX) {
        Some((end, _)) => format!("{}…", &name[..end]).into(),
        None => name.into(),
    }
}

/// Refuses a gid that cannot be looked up: most clients remove `.` and `..` from a path, however
/// they are encoded.
fn check_path(gid: &str) -> Result<(), Problem> {
    match gid {
        "." | ".." => Err(Problem::new(
            &codes::BAD_NAME,
            format!("gid cannot be {gid:?}: clients remove that segment from a URL path"),
        )),
        _ => Ok(()),
    }
}

pub(crate) fn check_owner(owner: &str) -> Result<(), Problem> {
    let problem = match check_name(owner) {
        _ if owner.len() > OWNER_BYTES_MAX => format!("it is longer than {OWNER_BYTES_MAX} bytes"),
        Err(problem) => problem.to_string(),
        Ok(()) => return Ok(()),
    };
    let cure = "Use 1 to 64 letters, digits and `. _ - :`, such as a random UUID.";
    Err(Problem::new(&codes::BAD_NAME, format!("`owner` cannot be {owner:?}: {problem}"))
        .cure(cure))
}

/// Checks that a time in ms is between 1 and `max`, if it is given.
fn within(field: &str, asked: Option<u64>, max: u64) -> Result<Option<u64>, Problem> {
    handfast_saga::check_duration(field, asked, max).map_err(|detail| {
        Problem::new(&codes::TIMEOUT_OUT_OF_RANGE, detail).up_to("transaction.timeout_ms_max", max)
    })?;
    Ok(asked)
}

fn check_hold(request: &BeginTransaction) -> Result<(), Problem> {
    if request.hold && !request.decide.is_log() {
        let detail = "a transaction can be held only if `decide` is `log`";
        return Err(Problem::new(&codes::DECIDE_UNSUPPORTED, detail));
    }
    if request.hold && request.open {
        let detail =
            "`hold` and `open` exclude each other: both wait for the caller to commit or abort";
        let cure = "Leave `hold` out: an open transaction waits for `:commit` in any case.";
        return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure(cure));
    }
    Ok(())
}

/// Two requests with the same gid are the same if their fingerprints are equal. A fingerprint
/// covers what a request does, but not how long it waits.
fn fingerprint(request: &BeginTransaction, is_planned: bool) -> String {
    let BeginTransaction { hold, decide, open, input, ask, branches, locks, owner, .. } = request;
    // The fingerprint stays in the log, and personal data could be guessed from it.
    let mut branches = Cow::Borrowed(&branches[..]);
    if branches.iter().any(plan::has_personal_data) {
        let events = branches.to_mut().iter_mut().flat_map(|one| one.events.iter_mut().flatten());
        events.for_each(|event| event.personal.clear());
    }
    let mut canonical = Vec::with_capacity(512);
    // This is written as before there was a choice, so that older transactions keep their answers.
    let written = match decide {
        Decide::Log if is_planned => {
            serde_json::to_writer(&mut canonical, &(branches, hold, "plan", open, input, ask))
        }
        Decide::Log => serde_json::to_writer(&mut canonical, &(branches, hold)),
        decide => serde_json::to_writer(&mut canonical, &(branches, hold, decide)),
    };
    written.expect("text keys only");
    if !locks.is_empty() {
        serde_json::to_writer(&mut canonical, locks).expect("text keys only");
    }
    if let Some(owner) = owner {
        serde_json::to_writer(&mut canonical, owner).expect("a text");
    }
    if let Some(isolation) = request.isolation {
        // As a list, so that it differs from every owner.
        serde_json::to_writer(&mut canonical, &("isolation", isolation)).expect("texts");
    }
    if request.joinable {
        canonical.extend(b"joinable");
    }
    hex(digest(&SHA256, &canonical).as_ref())
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    let mut text = vec![0; 2 * bytes.len()];
    super::trace_id::write_hex(&mut text, bytes);
    String::from_utf8(text).expect("it is ASCII")
}

/// The kind of work that a participant with these capabilities takes: calls, SQL or keys.
pub(crate) fn speaks(can: Capabilities) -> BranchContent {
    match can {
        Capabilities { takes_calls: true, .. } => BranchContent::Service,
        Capabilities { runs_sql: true, converts_texts: true, .. } => {
            BranchContent::Sql(Dialect::Postgres)
        }
        Capabilities { runs_sql: true, .. } => BranchContent::Sql(Dialect::Mysql),
        _ => BranchContent::Keys,
    }
}
