//! Applies a changed configuration to a running node: tokens, the certificate, headers and new
//! resources.
//!
//! All that can fail comes before the first change, so a wrong file changes nothing.

mod plan;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use handfast_client::wire::{AuditEntry, AuditResult, Reloaded};
use handfast_core::id::Cluster;
use handfast_node::{
    Config, Node, Share,
    audit::Ending,
    config::{Digests, Loaded, Source, Stamp},
    coordinator::{ResourceChange, Transactions},
    overview::LastReload,
};
use handfast_participants::Start;
use parking_lot::Mutex;
use tokio::{sync::watch, task::spawn_blocking, time::timeout};

use self::plan::Plan;
use crate::http::{
    Problem,
    auth::Auth,
    codes,
    door::Tokens,
    listen::{Certificate, Listener, acceptor, next_change},
};

pub(crate) const PATH: &str = "/v1/config:reload";
/// How long a reload waits for the audit trail.
const AUDIT_WITHIN: Duration = Duration::from_secs(2);
/// How long a caller waits for new resources. One that hangs needs 10 s to count as down.
const STARTING_WAIT: Duration = Duration::from_secs(15);

/// The configuration of a running node, and the way to change it. Cheap to clone.
#[derive(Clone)]
pub struct Reloader(Arc<Shared>);

struct Shared {
    /// `None` if the caller has made the configuration.
    source: Option<Source>,
    tokens: Tokens,
    /// Those of the running configuration. The lock is held for a whole reload.
    digests: Mutex<Digests>,
    running: Mutex<Running>,
    /// The new resources that requests cannot name yet.
    starting: watch::Sender<BTreeSet<String>>,
}

struct Running {
    config: Arc<Config>,
    /// `None` at a standby.
    node: Option<Node>,
    /// `None` unless the cluster is spread.
    share: Option<Share>,
    certificate: Option<Certificate>,
    /// The files as they were last read, with success or not.
    stamp: Stamp,
    last: LastReload,
}

impl Reloader {
    /// For a configuration that was loaded from `source`.
    pub fn new(source: Source, loaded: Loaded) -> Self {
        Self::of(Some(source), loaded.config, loaded.digests, loaded.stamp)
    }

    /// For a configuration that never changes.
    pub(crate) fn fixed(config: Config) -> Self {
        Self::of(None, config, Digests::default(), Stamp::default())
    }

    fn of(source: Option<Source>, config: Config, digests: Digests, stamp: Stamp) -> Self {
        let (tokens, config) = (Tokens::new(Auth::of(&config)), Arc::new(config));
        let last = LastReload::default();
        let running = Running { config, node: None, share: None, certificate: None, stamp, last };
        let running = Mutex::new(running);
        let (digests, starting) = (Mutex::new(digests), watch::Sender::default());
        Self(Arc::new(Shared { source, tokens, digests, running, starting }))
    }

    /// The running configuration: that of the start, with all that reloads have applied.
    pub(crate) fn config(&self) -> Arc<Config> {
        Arc::clone(&self.0.running.lock().config)
    }

    pub(crate) fn tokens(&self) -> Tokens {
        self.0.tokens.clone()
    }

    pub(crate) fn last(&self) -> LastReload {
        self.0.running.lock().last
    }

    /// Takes charge of a listener's certificate, so that it changes together with the rest.
    pub(crate) fn adopt(&self, listener: &mut Listener) {
        if self.0.source.is_some() {
            self.0.running.lock().certificate = listener.take_certificate();
        }
    }

    /// Keeps a node up to date from now on. It gets what was reloaded while it opened.
    pub(crate) fn attach(&self, node: &Node, opened_with: &Arc<Config>) {
        let mut running = self.0.running.lock();
        node.overview().reloaded(running.last);
        running.node = Some(node.clone());
        running.catch_up(node.transactions(), opened_with);
    }

    /// As [`Reloader::attach`], for the node's share.
    pub(crate) fn attach_share(&self, share: &Share, opened_with: &Arc<Config>) {
        let mut running = self.0.running.lock();
        running.share = Some(share.clone());
        running.catch_up(share.transactions(), opened_with);
    }

    pub(crate) fn detach_share(&self) {
        self.0.running.lock().share = None;
    }

    pub(crate) fn detach(&self) {
        self.0.running.lock().node = None;
    }

    /// Reads the configuration again, and tells the log and the audit trail what has come of it.
    /// `by` stands for the sender there.
    pub async fn reload_by(&self, by: &'static str) {
        let node = self.0.running.lock().node.clone();
        let command = format!("POST {PATH}");
        let entry = AuditEntry { by: by.into(), command, ..AuditEntry::default() };
        // A token must be revoked even if the trail cannot be written.
        let listed = async { node.as_ref()?.audit().append(entry).await.ok() };
        let id = timeout(AUDIT_WITHIN, listed).await.ok().flatten();
        let code = self.reload(by).await.err().map(|problem| problem.wire().code.clone());
        let result = if code.is_none() { AuditResult::Done } else { AuditResult::Refused };
        if let Some((node, id)) = node.zip(id) {
            let ending = Ending { result, code, ..Ending::default() };
            drop(timeout(AUDIT_WITHIN, node.audit().finish(id, &ending)).await);
        }
    }

    /// Reads the configuration again, and logs what has come of it. `cause` is for that line.
    pub(crate) async fn reload(&self, cause: &'static str) -> Result<Reloaded, Problem> {
        let this = self.clone();
        let ended = spawn_blocking(move || this.0.reload(cause)).await;
        ended.unwrap_or_else(|_| Err(Problem::new(&codes::BUG_HERE, "the reload was cut off")))
    }

    /// Waits for the new resources, and returns those that are still starting.
    pub(crate) async fn started(&self) -> Vec<String> {
        let mut starting = self.0.starting.subscribe();
        drop(timeout(STARTING_WAIT, starting.wait_for(BTreeSet::is_empty)).await);
        self.0.starting.borrow().iter().cloned().collect()
    }

    /// Awaits `work`, and meanwhile reloads whenever the files change.
    pub(crate) async fn watching<T>(&self, work: impl Future<Output = T>) -> T {
        let Some(source) = &self.0.source else { return work.await };
        let watch = async {
            loop {
                let source = source.clone();
                next_change(|| self.0.running.lock().stamp.clone(), move || source.stamp()).await;
                self.reload_by("file change").await;
            }
        };
        tokio::select! { done = work => done, never = watch => never }
    }
}

impl Shared {
    fn reload(&self, cause: &str) -> Result<Reloaded, Problem> {
        let source = self.source.as_ref().ok_or_else(not_from_files)?;
        let mut digests = self.digests.lock();
        let stamp = source.stamp();
        let loaded = source.load_again().map_err(|error| error.to_string());
        let reloaded = loaded.and_then(|loaded| self.apply(&loaded, &mut digests));
        let mut running = self.running.lock();
        running.stamp = stamp;
        running.note(reloaded.as_ref().map_err(String::as_str));
        let reloaded = reloaded.map_err(|why| Problem::new(&codes::CONFIG_REFUSED, why))?;
        tracing::info!(
            cause,
            applied = reloaded.applied.join(", "),
            "the configuration is reloaded"
        );
        if !reloaded.restart_needed.is_empty() {
            let settings = reloaded.restart_needed.join(", ");
            tracing::warn!(settings, "these changes take effect only at a restart");
        }
        Ok(reloaded)
    }

    fn apply(&self, loaded: &Loaded, digests: &mut Digests) -> Result<Reloaded, String> {
        let old = Arc::clone(&self.running.lock().config);
        let plan = Plan::new(&old, &loaded.config, digests.differing(&loaded.digests))?;
        // Also at a standby, which must be able to take over with them.
        check_resources(&loaded.config)?;
        let tls = plan.config.tls.as_ref().filter(|_| plan.has_new_certificate());
        let tls = tls.map(acceptor).transpose().map_err(|error| error.to_string())?;
        let mut running = self.running.lock();
        let parts = running.node.iter().map(Node::transactions);
        let parts = parts.chain(running.share.iter().map(Share::transactions));
        let changes = parts.map(|part| part.change_resources(&plan.config));
        let changes = changes.collect::<Result<Vec<_>, _>>()?;

        self.tokens.replace(Auth::of(&plan.config));
        if let Some((certificate, tls)) = running.certificate.as_ref().zip(tls) {
            certificate.replace(tls);
        }
        if !changes.is_empty() {
            self.start(changes, plan.new_resources.clone());
        }
        plan.keys.iter().for_each(|key| digests.take(key, &loaded.digests));
        for warning in plan.config.warnings.iter().filter(|it| !old.warnings.contains(it)) {
            tracing::warn!("{warning}");
        }
        let mut reloaded = Reloaded::default();
        reloaded.applied = plan.applied.into_iter().collect();
        reloaded.restart_needed = plan.restart_needed.into_iter().collect();
        reloaded.warnings.clone_from(&plan.config.warnings);
        running.config = Arc::new(plan.config);
        Ok(reloaded)
    }

    fn start(&self, changes: Vec<ResourceChange>, names: BTreeSet<String>) {
        let started = join_all(changes.into_iter().map(ResourceChange::apply));
        let starting = self.starting.clone();
        starting.send_modify(|all| all.extend(names.iter().cloned()));
        tokio::spawn(async move {
            started.await;
            starting.send_modify(|all| all.retain(|name| !names.contains(name)));
        });
    }
}

impl Running {
    fn catch_up(&mut self, part: &Transactions, opened_with: &Arc<Config>) {
        if !Arc::ptr_eq(opened_with, &self.config) {
            match part.change_resources(&self.config) {
                Ok(change) => drop(change.apply()),
                Err(why) => self.note(Err(&why)),
            }
        }
    }

    fn note(&mut self, ended: Result<&Reloaded, &str>) {
        self.last.has_failed = ended.is_err();
        match ended {
            Ok(reloaded) => self.last.restart_needed = reloaded.restart_needed.len(),
            Err(why) => tracing::error!(why, "the configuration is NOT reloaded; the old one runs"),
        }
        self.node.iter().for_each(|node| node.overview().reloaded(self.last));
    }
}

pub(crate) fn not_from_files() -> Problem {
    Problem::new(&codes::CONFIG_REFUSED, "a program has given this node its configuration")
        .cure("Restart that program with the new settings.")
}

/// Finds wrong settings of resources now, and not when the cluster depends on this node. Opening a
/// resource reads its files, but neither connects nor claims.
pub(crate) fn check_resources(config: &Config) -> Result<(), String> {
    // The store, which knows the name, may be down.
    let cluster = config.cluster.clone().unwrap_or_else(|| Cluster::new("any").expect("a name"));
    let mut all = config.resources.iter().zip(config.resources(&cluster, Start::default()));
    all.try_for_each(|(resource, settings)| match resource.is_broker() {
        true => handfast_node::check_broker(settings),
        false if resource.has_workers() => Ok(()),
        false => handfast_participants::open(settings).map(drop),
    })
}
