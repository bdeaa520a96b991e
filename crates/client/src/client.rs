//! The client of a node.

use std::{error::Error as StdError, fmt, time::Duration};

use bytes::Bytes;
use hyper::{Method, Request, Response, body::Body};

use crate::{
    Builder, Error, Outcome, Transaction, Unknown,
    connection::{
        http::{Call, Carrier, Fault, ServiceError},
        link::{Link, escape, json, query},
    },
    lock::{Locks, Node},
    transactions::strings::has_template,
    wire::{self, BeginTransaction, Finding, Labels, ListFilter, Resource, TransactionPage},
};

/// The node's code for a gid that another request has.
pub(crate) const REUSED: &str = "other_content";
pub(crate) const TRANSACTION_TIMEOUT_MS: u64 = 5_000;
/// How long a transaction waits for its locks, if it does not say it.
const LOCK_WAIT_MS: u64 = 5_000;
/// The default time limit for all attempts of a step.
const STEP_WITHIN_MS: u64 = 30_000;
/// The node answers at once if a run waits for longer than this.
const SHORT_WAIT_MS: u64 = 5_000;

/// A client of a node. It is cheap to clone; clones share their connections.
#[derive(Clone)]
pub struct Handfast {
    pub(crate) link: Link,
    pub(crate) locks: Locks,
}

impl fmt::Debug for Handfast {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (url, timeout) = (self.link.url(), self.link.timeout);
        let mut client = f.debug_struct("Handfast");
        client.field("url", &url).field("timeout", &timeout).finish_non_exhaustive()
    }
}

impl Handfast {
    pub(crate) fn new(link: Link) -> Self {
        let locks = Locks::over(Node::new(link.clone()));
        Self { link, locks }
    }

    /// Connects to a node and checks that it answers.
    ///
    /// `url` may list the addresses of a node and its standbys: `https://a:7400,https://b:7400`.
    /// Calls go to the address that answered last, and to the next one if that node is away, silent
    /// or cannot act. All of them must serve the same data.
    ///
    /// # Errors
    /// An address cannot be used, or nothing answers at any.
    pub async fn connect(url: &str) -> Result<Self, Error> {
        let handfast = Self::builder(url).build()?;
        handfast.link.probe("/healthz").await?;
        Ok(handfast)
    }

    /// Checks whether the node has recovered and accepts transactions.
    ///
    /// # Errors
    /// The node is not ready, or does not answer. One attempt is made at each address.
    pub async fn ready(&self) -> Result<(), Error> {
        self.link.probe("/readyz").await
    }

    /// Starts a client with more settings than [`connect`](Self::connect), such as its token
    /// and timeout.
    pub fn builder(url: &str) -> Builder {
        Builder::new(url)
    }

    /// Starts a client whose requests go to a function instead of the network. The crate
    /// `handfast-embedded` uses it for a node in the same process.
    ///
    /// `service` gets each request as the HTTP API describes it. The body of its response is read
    /// as it comes, so events can be followed. When the caller gives up, the future or the body is
    /// dropped, as a server drops them when a connection closes.
    pub fn in_process<F, B>(
        service: impl Fn(Request<Bytes>) -> F + Send + Sync + 'static,
    ) -> Builder
    where
        F: Future<Output = Result<Response<B>, ServiceError>> + Send + 'static,
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn StdError + Send + Sync>>,
    {
        Builder::in_process(Carrier::in_process(service))
    }

    /// The same client with another [timeout](Builder::timeout), for calls that take the node
    /// longer. It shares the connections.
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self::new(Link { timeout, ..self.link.clone() })
    }

    /// The same client for work within a trace. Its requests have this W3C `traceparent`, so the
    /// calls of its transactions continue the trace. A value that is no valid header is left out.
    pub fn with_traceparent(&self, traceparent: &str) -> Self {
        let mut client = self.clone();
        match traceparent.try_into() {
            Ok(value) => client.link.headers.insert("traceparent", value),
            Err(_) => client.link.headers.remove("traceparent"),
        };
        client
    }

    /// The same client with [`literal_strings`](Builder::literal_strings).
    pub fn with_literal_strings(&self) -> Self {
        let mut client = self.clone();
        client.link.strings.are_literal = true;
        client
    }

    /// The same client, which gives these labels to every transaction and saga that it begins.
    /// Their texts are literal. [`list`](Self::list) finds transactions by them.
    pub fn with_labels<N: Into<String>, T: Into<String>>(
        &self,
        labels: impl IntoIterator<Item = (N, T)>,
    ) -> Self {
        let mut client = self.clone();
        let labels = labels.into_iter().map(|(name, text)| (name.into(), text.into()));
        client.link.labels.extend(labels);
        client
    }

    /// A transaction with a gid chosen by the caller. The same gid with the same content is the
    /// same transaction, also after a crash of the client or the node.
    pub fn transaction(&self, gid: impl Into<String>) -> Transaction {
        Transaction::new(self.clone(), gid.into(), false)
    }

    /// A two-phase message. Add deliveries and the service to [`ask`](Transaction::ask), then call
    /// [`prepare`](Transaction::prepare).
    pub fn message(&self, gid: impl Into<String>) -> Transaction {
        self.transaction(gid)
    }

    /// A transaction with a new gid. If the token has prefixes, the gid gets the first one, at the
    /// latest when it is run: take it from the outcome.
    pub fn new_transaction(&self) -> Transaction {
        Transaction::new(self.clone(), self.new_gid(), true)
    }

    /// The current state of a transaction, with its branches, timeline and labels.
    ///
    /// # Errors
    /// [`Error::NotFound`]: the node does not know the gid. The request may not have arrived yet,
    /// the node may have crashed before the decision, or the transaction is older than the node's
    /// retention.
    pub async fn get(&self, gid: &str) -> Result<wire::Transaction, Error> {
        self.link.read(path_of(gid)).await
    }

    /// One page of transactions, the newest first. A page may be short or empty, though it has a
    /// `next`.
    ///
    /// # Errors
    /// The list could not be read.
    pub async fn list(&self, filter: &ListFilter) -> Result<TransactionPage, Error> {
        self.link.read(list_path(filter)).await
    }

    /// All pages of [`list`](Self::list) as one. It has each transaction that fits the filter all
    /// the time, also if that changes meanwhile.
    ///
    /// # Errors
    /// A page could not be read.
    pub async fn list_all(&self, filter: &ListFilter) -> Result<TransactionPage, Error> {
        let (mut filter, mut all) = (filter.clone(), TransactionPage::default());
        let (mut listed, mut recheck) = (std::collections::HashSet::new(), None);
        loop {
            let page = self.list(&filter).await?;
            let lines = page.transactions.into_iter();
            all.transactions.extend(lines.filter(|line| listed.insert(line.gid.clone())));
            all.unchecked.extend(page.unchecked);
            all.unchecked.dedup();
            recheck = recheck.or(page.recheck);
            filter.after = page.next.or_else(|| recheck.take());
            if filter.after.is_none() {
                return Ok(all);
            }
        }
    }

    /// All resources, with their state as the node sees it.
    ///
    /// # Errors
    /// They could not be read.
    pub async fn resources(&self) -> Result<Vec<Resource>, Error> {
        self.link.read("/v1/resources".into()).await
    }

    /// Checks whether a resource can take part in transactions.
    ///
    /// # Errors
    /// There is no such resource, or the node did not answer.
    pub async fn check(&self, resource: &str) -> Result<Vec<Finding>, Error> {
        #[derive(serde::Deserialize)]
        struct Findings {
            findings: Vec<Finding>,
        }
        let path = format!("/v1/resources/{}:check", escape(resource));
        let call = self.link.call(Method::POST, path, None, self.link.timeout).await;
        self.link.parsed::<Findings>(call).map(|found| found.findings)
    }

    /// Runs a transaction that is given as a wire type. If it has no gid, it gets a new one. See
    /// [`Transaction::run`] for what this guarantees.
    ///
    /// # Errors
    /// The transaction did not start, so nothing of it can happen.
    pub async fn begin(&self, begin: &BeginTransaction) -> Result<Outcome, Error> {
        self.begin_as(begin, false).await
    }

    /// `is_made` tells whether the client has made the gid.
    pub(crate) async fn begin_as(
        &self,
        begin: &BeginTransaction,
        is_made: bool,
    ) -> Result<Outcome, Error> {
        let (gid, mut call) = self.send_begin(begin, is_made).await?;
        let problem = || call.last.as_ref().ok()?.problem();
        let is_snapshot = begin.isolation == Some(wire::TransactionIsolation::Snapshot);
        if is_snapshot && problem().is_none_or(|problem| problem.transaction.is_none()) {
            // It is not recorded, so there is nothing to ask for later.
            call.is_read = true;
            return Ok(Outcome::of(self.link.parsed(call)?, self.ask_at(&gid)));
        }
        self.outcome_of(&gid, call)
    }

    /// Returns the gid, and the node's answer.
    pub(crate) async fn send_begin(
        &self,
        begin: &BeginTransaction,
        is_made: bool,
    ) -> Result<(String, Call), Error> {
        let mut request = begin.clone();
        self.link.strings.encode_transaction(&mut request)?;
        request.labels = self.start_labels(&begin.labels)?;
        let send = |gid| {
            let mut request = request.clone();
            request.gid = Some(gid);
            let body = Some(json(&request));
            let path = "/v1/transactions".into();
            self.link.call_within(Method::POST, path, body, until_decided(begin))
        };
        Ok(self.send_named(begin.gid.as_deref(), is_made, send).await)
    }

    /// The labels of a request, with those of this handle that it does not replace.
    pub(crate) fn start_labels(&self, of_request: &Labels) -> Result<Labels, Error> {
        let mut labels = self.link.labels.clone();
        labels.extend(of_request.clone());
        if let Some((name, _)) = labels.iter().find(|(_, text)| has_template(text)) {
            return Err(Error::Setup(format!(
                "the label `{name}` is a template: give a text, or move it to a saga's definition"
            )));
        }
        Ok(labels)
    }

    /// Turns the answer to a call that may have changed a transaction into a result. It is an error
    /// only if the call certainly changed nothing, and otherwise an outcome.
    pub(crate) fn outcome_of(&self, gid: &str, call: Call) -> Result<Outcome, Error> {
        let answer = match call.last {
            Ok(answer) => answer,
            Err(Fault::NotSent(why)) if !call.may_have_arrived => {
                return Err(Error::Unreachable { url: self.link.url(), why });
            }
            Err(Fault::NotSent(why) | Fault::Lost(why)) => {
                return Ok(Outcome::Unknown(self.unknown(gid, why)));
            }
        };
        if let 200..300 = answer.status {
            return Ok(match serde_json::from_slice(&answer.body) {
                Ok(transaction) => Outcome::of(transaction, self.ask_at(gid)),
                Err(e) => Outcome::Unknown(self.unknown(gid, format!("odd answer: {e}"))),
            });
        }
        let problem = answer.problem();
        // Other work has the gid, so no earlier attempt can have begun this one.
        let is_certain =
            problem.as_ref().is_some_and(|it| it.code == REUSED && !it.differs.is_empty());
        if let Some(transaction) = problem.and_then(|p| p.transaction) {
            return Ok(Outcome::of(*transaction, self.ask_at(gid)));
        }
        let error = self.link.error(&answer, answer.status);
        match call.may_have_arrived && !is_certain {
            true => Ok(Outcome::Unknown(self.unknown(gid, error.to_string()))),
            false => Err(error),
        }
    }

    pub(crate) fn unknown(&self, gid: &str, why: String) -> Unknown {
        Unknown { gid: gid.into(), ask_at: self.ask_at(gid), why, transaction: None }
    }

    pub(crate) fn ask_at(&self, gid: &str) -> String {
        let addresses = &self.link.transport.addresses;
        format!("{}/v1/transactions/{}", addresses.base(addresses.current()), escape(gid))
    }
}

fn path_of(gid: &str) -> String {
    format!("/v1/transactions/{}", escape(gid))
}

fn list_path(filter: &ListFilter) -> String {
    let limit = filter.limit.map(|limit| limit.to_string());
    let since_ms = filter.since_ms.map(|at| at.to_string());
    let until_ms = filter.until_ms.map(|at| at.to_string());
    let fields = [
        ("state", filter.state.as_deref()),
        ("resource", filter.resource.as_deref()),
        ("saga", filter.saga.as_deref()),
        ("prefix", filter.prefix.as_deref()),
        ("error", filter.error.as_deref()),
        ("waiting", filter.waiting.map(|waiting| if waiting { "true" } else { "false" })),
        ("since_ms", since_ms.as_deref()),
        ("until_ms", until_ms.as_deref()),
        ("order", (filter.order == Some(crate::wire::ListOrder::Gid)).then_some("gid")),
        ("limit", limit.as_deref()),
        ("after", filter.after.as_deref()),
    ];
    let labels = filter.label.iter().map(|label| ("label", Some(label.as_str())));
    format!("/v1/transactions{}", query(fields.into_iter().chain(labels)))
}

/// The maximum time until the decision: the wait for locks, all steps one after the other, then the
/// votes.
fn until_decided(begin: &BeginTransaction) -> Duration {
    let locks = match begin.locks.len() {
        0 => Duration::ZERO,
        _ => Duration::from_millis(begin.lock_wait_ms.unwrap_or(LOCK_WAIT_MS)),
    };
    let votes = Duration::from_millis(begin.timeout_ms.unwrap_or(TRANSACTION_TIMEOUT_MS));
    let all =
        begin.branches.iter().fold(votes, |sum, branch| sum.saturating_add(step_time(branch)));
    locks + begin.deadline_ms.map_or(all, |most| all.min(Duration::from_millis(most)))
}

/// The maximum time for which the node holds back its answer because of this branch; zero if it is
/// not a step.
pub(crate) fn step_time(branch: &wire::Branch) -> Duration {
    let calls = branch.retry.and_then(|retry| retry.within_ms).unwrap_or(STEP_WITHIN_MS);
    let most = match branch.wait {
        true => SHORT_WAIT_MS,
        false => calls.saturating_add(branch.reply_within_ms.unwrap_or(0)),
    };
    Duration::from_millis(if branch.kind == Some(wire::BranchKind::Step) { most } else { 0 })
}
