//! The shard's HTTP API: the participant protocol, the keys, and the health checks.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use axum::{
    extract::{Request, State},
    http::Method,
};
use handfast_core::{
    id::{BranchId, RequestId},
    limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX},
    shard::{Answer, Input, LOCK_WAIT_MS, Live, Prepared, Saved},
    vote::{Ack, Vote},
    work::{Value, Work},
};
use handfast_node::peers::{Incoming, parse_branch};
use handfast_participants::http::wire::{
    AckWord, Acked, Branches, Check, InDoubtBranch, PROTOCOL, Prepare, Taken, VoteWord, Voted,
};
use handfast_runtime::{NotTaken, stop_point};
use serde::{Deserialize, Serialize, de::IgnoredAny};

use super::{STREAM, Shared, addressed, claims, read};
use crate::http::{
    Problem,
    auth::Role::{Operate, Read, Write},
    body::{self, Json},
    codes,
    door::{Access, Routes},
    path_param::PathParam,
    query_params::QueryParams,
};

/// Most branches on a page; a stuck one takes less than a KiB.
const BRANCHES_PAGE: usize = 1_024;
/// Most keys on a page.
const KEYS_PAGE_MAX: usize = 1_000;
/// A page of keys ends when its values have this many bytes.
const KEYS_PAGE_BYTES: usize = 128 * 1024;

type Api = State<Arc<Shared>>;
pub(super) type Answered<T> = Result<Json<T>, Problem>;

/// All routes. A shard has one token, which allows everything.
pub(super) fn routes() -> Routes<Arc<Shared>> {
    const GET: Method = Method::GET;
    const POST: Method = Method::POST;
    Routes::default()
        .on(GET, "/v1/branches", Read, branches)
        .on(POST, "/v1/branches/{branch}/prepare", Write, prepare)
        .on(POST, "/v1/branches/{branch}/commit", Write, commit)
        .on(POST, "/v1/branches/{branch}/abort", Write, abort)
        .on(POST, "/v1/read", Read, read::read)
        .on(POST, "/v1/claims/{cluster}", Write, claims::claim)
        .on(POST, "/v1/claims/{cluster}/release", Write, claims::release)
        .on(POST, "/v1/claims/{cluster}/epoch", Write, claims::claim_epoch)
        .on(GET, "/v1/claims/{cluster}/epoch", Read, claims::read_epoch)
        .on(POST, "/v1/messages", Access::Peers(Operate), messages)
        .on(GET, "/v1/peers", Read, peers)
        .on(GET, "/v1/check", Read, check)
        .on(GET, "/v1/keys", Read, keys)
        .on(Method::PUT, "/v1/keys", Operate, load)
        .on(GET, "/healthz", Access::Everybody, async || "ok")
        .on(GET, "/readyz", Access::Everybody, ready)
}

async fn prepare(
    State(shared): Api,
    PathParam(branch): PathParam,
    request: Request,
) -> Answered<Voted> {
    let branch = parse_branch(&branch)?;
    let Prepare { work, within_ms, protocol } = body::json(request).await?;
    let Work::Keys(ops) = work else {
        return Err(Problem::new(&codes::WRONG_WORK, "a shard understands `keys`, not `sql`"));
    };
    if let Some(protocol) = &protocol {
        let fits = shared.peers.check(&branch, protocol);
        fits.map_err(|why| Problem::new(&codes::DECIDE_UNSUPPORTED, why))?;
    }
    stop_point::reach("prepare_taken");
    let lock_wait_ms = within_ms.min(LOCK_WAIT_MS);
    let prepare = |request| Input::Prepare { request, branch, ops, lock_wait_ms, protocol };
    match shared.ask(prepare).await? {
        Answer::Voted { vote, rows } => {
            let (vote, refusal) = match vote {
                Vote::Yes(_) => (VoteWord::Yes, None),
                Vote::ReadOnly => (VoteWord::ReadOnly, None),
                Vote::No(refusal) => (VoteWord::No, Some(refusal)),
                Vote::Lost(_) => return Err(unexpected()),
            };
            Ok(Json(Voted { vote, refusal, rows }))
        }
        Answer::Busy => {
            Err(Problem::new(&codes::BUSY, "too many requests wait for this branch's vote"))
        }
        _ => Err(unexpected()),
    }
}

async fn commit(
    State(shared): Api,
    PathParam(branch): PathParam,
    request: Request,
) -> Answered<Acked> {
    let branch = parse_branch(&branch)?;
    let IgnoredAny = body::json_or_empty(request).await?;
    stop_point::reach("commit_taken");
    acked(shared.ask(|request| Input::Commit { request, branch }).await?)
}

async fn abort(
    State(shared): Api,
    PathParam(branch): PathParam,
    request: Request,
) -> Answered<Acked> {
    let branch = parse_branch(&branch)?;
    let IgnoredAny = body::json_or_empty(request).await?;
    stop_point::reach("abort_taken");
    acked(shared.ask(|request| Input::Abort { request, branch }).await?)
}

fn acked(answer: Answer) -> Answered<Acked> {
    let (ack, detail) = match answer {
        Answer::Acked(Ack::Finished) => (AckWord::Finished, String::new()),
        Answer::Acked(Ack::Heuristic(detail)) => (AckWord::Heuristic, detail),
        Answer::Forgotten => (AckWord::Forgotten, String::new()),
        _ => return Err(unexpected()),
    };
    Ok(Json(Acked { ack, detail }))
}

/// The query for a page of a list.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Page {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<usize>,
}

async fn branches(
    State(shared): Api,
    QueryParams(Page { after, .. }): QueryParams<Page>,
) -> Answered<Branches> {
    let after = after.as_deref().map(parse_branch).transpose()?;
    let page = shared.look(move |saved, live| {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut prepared = saved.prepared.range((from, Bound::Unbounded));
        let listed = |(id, prepared): (&BranchId, &Prepared)| {
            let inquiry = live.inquiries.get(id).zip(prepared.protocol.as_ref());
            (id.clone(), inquiry.and_then(|(inquiry, protocol)| inquiry.stuck(protocol)))
        };
        let page: Vec<_> = prepared.by_ref().take(BRANCHES_PAGE).map(listed).collect();
        let last = page.last().map(|(id, _)| id.to_string());
        let next = last.filter(|_| prepared.next().is_some());
        (page, next, live.waiting.len() as u64)
    });
    let (page, next, waiting) = page.await?;
    let listed = |(branch, stuck): (BranchId, Option<String>)| {
        let age_ms = Some(shared.ages.age_ms(&branch));
        InDoubtBranch { branch: branch.to_string(), age_ms, stuck }
    };
    let in_doubt = page.into_iter().map(listed).collect();
    let peer = shared.peers.me().map(Into::into);
    Ok(Json(Branches { in_doubt, waiting, foreign: 0, next, peer }))
}

/// Takes messages of a peer. Those for which there is no room are lost; the peer sends them again.
async fn messages(State(shared): Api, request: Request) -> Answered<Taken> {
    let messages: Incoming = body::json(request).await?;
    messages.check()?;
    stop_point::reach("messages_taken");
    let mut taken = 0;
    for message in shared.peers.admitted(&messages) {
        match shared.driver.try_send(addressed(Input::Received { message })) {
            Ok(()) => taken += 1,
            Err(NotTaken::Full) => break,
            Err(stopped) => return Err(stopped.into()),
        }
    }
    Ok(Json(Taken { taken }))
}

/// Shows that this is a shard, and which peers and clusters it knows.
async fn check(State(shared): Api) -> Json<Check> {
    Json(Check { protocol: PROTOCOL.into(), knows: shared.peers.knows() })
}

/// The shard's peers, and how many messages were sent to them or lost.
async fn peers(State(shared): Api) -> Json<PeersPage> {
    Json(shared.peers.page())
}

/// The shard's peers.
#[derive(Serialize)]
pub(super) struct PeersPage {
    /// The shard's own name.
    pub name: Option<String>,
    /// Messages to each peer since the start.
    pub peers: BTreeMap<String, Outgoing>,
    /// Dropped messages that cannot be parsed, are not for this shard, or name a peer or cluster
    /// that it does not know.
    pub unknown: u64,
}

/// Messages to one peer.
#[derive(Serialize)]
pub(super) struct Outgoing {
    /// Those that the peer took.
    pub sent: u64,
    /// Those that were lost on this side.
    pub dropped: u64,
}

/// Committed values, in the order of the keys.
#[derive(Serialize)]
struct KeysPage {
    keys: Vec<Key>,
    /// How many keys the shard has in all.
    total: usize,
    /// Pass it as `after` to get the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

#[derive(Serialize)]
struct Key {
    key: String,
    value: Value,
}

async fn keys(State(shared): Api, QueryParams(page): QueryParams<Page>) -> Answered<KeysPage> {
    Ok(Json(shared.look(move |saved, _| keys_page(saved, &page)).await?))
}

fn keys_page(saved: &Saved, Page { prefix, after, limit }: &Page) -> KeysPage {
    let from = match after {
        Some(after) if after >= prefix => Bound::Excluded(after),
        _ => Bound::Included(prefix),
    };
    let found = saved.keys.range::<String, _>((from, Bound::Unbounded));
    let mut found = found.take_while(|(key, _)| key.starts_with(prefix)).peekable();
    let limit = limit.unwrap_or(KEYS_PAGE_MAX).clamp(1, KEYS_PAGE_MAX);
    let (mut keys, mut bytes) = (Vec::new(), 0);
    while keys.len() < limit && bytes < KEYS_PAGE_BYTES {
        let Some((key, value)) = found.next() else { break };
        bytes += size(value);
        keys.push(Key { key: key.clone(), value: value.clone() });
    }
    let next = found.peek().and_then(|_| keys.last().map(|last| last.key.clone()));
    KeysPage { keys, total: saved.keys.len(), next }
}

/// Initial values.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Load {
    keys: BTreeMap<String, Value>,
}

/// How many were written.
#[derive(Serialize)]
struct Loaded {
    loaded: usize,
}

async fn load(State(shared): Api, request: Request) -> Answered<Loaded> {
    let Load { keys } = body::json(request).await?;
    let fits = |(key, value): (&String, &Value)| {
        (1..=KEY_BYTES_MAX).contains(&key.len()) && size(value) <= VALUE_BYTES_MAX
    };
    if !keys.iter().all(fits) {
        return Err(Problem::new(&codes::BAD_KEY, "a key or value is too long, or a key is empty"));
    }
    match shared.ask(|request| Input::Load { request, keys }).await? {
        Answer::Loaded(loaded) => Ok(Json(Loaded { loaded })),
        Answer::Locked(key) => {
            let why = format!("a branch holds key `{key}`; nothing was written");
            Err(Problem::new(&codes::WRONG_STATE, why))
        }
        _ => Err(unexpected()),
    }
}

async fn ready(State(shared): Api) -> Result<&'static str, Problem> {
    Ok(shared.look(|_, _| "ready").await?)
}

impl Shared {
    /// Sends the machine an input and waits for its answer. After an error the machine did not take
    /// the input; if the shard is stopping, that is not known.
    async fn ask(&self, input: impl FnOnce(RequestId) -> Input) -> Result<Answer, Problem> {
        let waiting = self.callers.wait(());
        self.driver.try_send(addressed(input(waiting.request)))?;
        Ok(waiting.await.ok_or(NotTaken::Stopped)?)
    }

    /// Reads the machine's state between two turns.
    pub(super) async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Saved, &Live) -> T + Send + 'static,
    ) -> Result<T, NotTaken> {
        let looked = self.driver.ask(|partition| match partition.machine(STREAM) {
            Some((saved, live)) => look(saved, live),
            // Before the first record there is no machine.
            None => look(&Saved::default(), &Live::default()),
        });
        looked.await
    }
}

fn size(value: &Value) -> usize {
    match value {
        Value::Int(_) => 8,
        Value::Bytes(bytes) => bytes.len(),
    }
}

fn unexpected() -> Problem {
    Problem::new(&codes::BUG_HERE, "the shard's state machine returned an unexpected response")
}
