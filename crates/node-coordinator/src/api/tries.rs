//! Keeps two tries of the same work from running at once.
//!
//! A client retries aborted work under a new gid: `order-1`, then `order-1:try2`, which are *tries*
//! of one business key. If a try began while an earlier one could still commit or undo, the work
//! could be done twice or be removed. So `sessions.rs` opens such a transaction through this file,
//! which reads the other tries and applies the rule of [`handfast_core::tries`].
//!
//! Only the log can let a try run, and never memory: other nodes may run the other tries, and only
//! a stored end of an undo survives a crash.

mod cancel;
mod children;
mod restart;

use std::{collections::BTreeMap, time::Duration};

use handfast_core::{
    transaction::{Command, Decision},
    tries::{TryState, TryVerdict, judge},
};
use handfast_log::{Line, ListQuery, LogError, LogReader};
use handfast_node_base::{
    platform::{
        backoff::Backoff,
        retry_gids::{BLOCK_TRIES_MAX, BusinessKey, split},
        scope::Scope,
    },
    problem::{Problem, codes},
};
use handfast_wire as wire;
use tokio::time::timeout;

use super::{Api, at_holder::ShowTransaction, scoped::ScopedApi};
use crate::model::{Begin, Rejected, checks::Trace, known_from, view};

/// The longest pause between two looks at an earlier try. The caller waits for a slower undo by
/// repeating its request, because its last attempt may have only a second.
const PAUSE_MAX: Duration = Duration::from_millis(160);
/// How long the holder of an earlier try may take to say whether it is still stuck.
const SHOWN_WITHIN: Duration = Duration::from_millis(500);
/// How many of the newest transactions are searched first for the whole key of a shortened gid.
const NEWEST_LINES: usize = 100;
/// Most lines of one list. All tries of a key fit.
const LINES_MAX: usize = BLOCK_TRIES_MAX + 1;
/// How many open transactions are searched for the whole key of a shortened gid.
const OPEN_LINES_MAX: usize = 100_000;

/// The tries of a key that the log has.
struct StoredTries {
    key: BusinessKey,
    states: Vec<(usize, TryState)>,
}

impl ScopedApi<'_> {
    /// Opens a transaction that has an `owner`, unless another try of its key is in the way.
    pub(super) async fn open_try(
        self,
        begin: Begin,
        trace: &Trace,
    ) -> Result<wire::Transaction, Problem> {
        let api = self.api;
        let gid = begin.gid.clone();
        let is_new = begin.is_new;
        let number = split(&gid).1;
        // A first try that has only sessions does no work by itself, so the check after its begin
        // is enough.
        let looks_first =
            number > 1 || begin.branches.iter().any(|it| !it.planned.work.is_session());
        if looks_first
            && !is_new
            && !api.runs.is_repeated(&begin).await?
            && let Some(later) = self.wait_for_earlier_tries(&gid).await?
        {
            // Without the request's branches, whose undos could hit the work of the later try.
            let empty = wire::BeginTransaction {
                gid: Some(gid.clone()),
                open: true,
                owner: Some("superseded".into()),
                ..Default::default()
            };
            api.check_and_begin(self.rules.check_request(empty, trace, api.runs.now_ms())?, trace)
                .await?;
            return self.give_way_to(&gid, &later).await;
        }
        let opened = api.check_and_begin(begin, trace).await?;
        let is_open = opened.outcome == wire::Outcome::Unknown && opened != view::unknown(&gid);
        if is_new || !is_open || api.runs.loss().holds_gid(&gid) {
            return Ok(opened);
        }
        // The transaction has begun, so no error may be reported as a refusal.
        let Ok(tries) = api.stored_tries(&gid).await else { return Ok(view::unknown(&gid)) };
        match judge(number, &tries.states) {
            TryVerdict::Run => Ok(opened),
            TryVerdict::Superseded(other) | TryVerdict::Blocked(other, _) => {
                self.give_way_to(&gid, &tries.key.gid(other)).await
            }
        }
    }

    /// Aborts a try before its caller has done any work. The caller is told that the gid belongs to
    /// another owner, so this costs no attempt, and every client goes on to the next try.
    async fn give_way_to(self, gid: &str, other: &str) -> Result<wire::Transaction, Problem> {
        let reason = format!("`{other}` is another try of this work, so this try does not run");
        let by = (&*reason, "the node");
        let wait_ms = self.rules.limits.wait_ms_max;
        match self.api.command(gid, Command::AbortRetryable, by, wait_ms).await {
            Ok(ended) if ended.outcome == wire::Outcome::Aborted => {
                Err(Rejected::OtherContent.into())
            }
            _ => Ok(view::unknown(gid)),
        }
    }

    /// Waits briefly until a new try may begin. Returns the gid of a later try if there is one.
    async fn wait_for_earlier_tries(self, gid: &str) -> Result<Option<String>, Problem> {
        let number = split(gid).1;
        let mut backoff = Backoff::new();
        loop {
            let StoredTries { key, states } = self.api.stored_tries(gid).await?;
            // Another request has begun it meanwhile, and its machine responds.
            if states.iter().any(|(other, _)| *other == number) {
                return Ok(None);
            }
            let mut verdict = judge(number, &states);
            if let TryVerdict::Blocked(earlier, state @ TryState::Stuck) = &mut verdict
                && Box::pin(self.is_repaired(&key.gid(*earlier))).await?
            {
                *state = TryState::Undoing;
            }
            match verdict {
                TryVerdict::Run if number > BLOCK_TRIES_MAX => return Err(tries_used_up(&key)),
                TryVerdict::Run => return Ok(None),
                TryVerdict::Superseded(later) => return Ok(Some(key.gid(later))),
                TryVerdict::Blocked(_, TryState::Undoing) if backoff.next() <= PAUSE_MAX => {
                    backoff.wait().await;
                }
                TryVerdict::Blocked(earlier, state) => {
                    return Err(refusal(&key.gid(earlier), state));
                }
            }
        }
    }

    /// Whether a try is no longer stuck. The log learns that a moment later than the node that runs
    /// the try. If that node does not respond, the caller gets a refusal after which it retries.
    async fn is_repaired(self, gid: &str) -> Result<bool, Problem> {
        use wire::State::{Aborted, Aborting};
        let all = Scope::ALL;
        let shown = ScopedApi::new(self.api, self.rules, &all).show_at_holder(gid);
        let may_pass = |it: &wire::Problem| it.status == 503 || it.code == codes::UNKNOWN.name;
        match timeout(SHOWN_WITHIN, shown).await {
            Ok(Ok(shown)) => Ok(matches!(shown.state, Aborting | Aborted) && !shown.stuck),
            Ok(Err(problem)) if !may_pass(problem.wire()) => Ok(false),
            Ok(Err(_)) | Err(_) => Err(refusal(gid, TryState::Undoing)),
        }
    }
}

impl Api {
    /// Refuses a gid that belongs to another kind of transaction. Clients take the outcome of a
    /// used gid for the outcome of their own work, and would then report work that has never run.
    /// An aborted gid passes, because it claims no work. `asks` is true if the request is an
    /// outbox.
    pub(super) async fn refuse_gid_of_other_work(
        &self,
        gid: &str,
        asks: bool,
    ) -> Result<(), Problem> {
        let Some((saved, live)) = self.runs.look(gid).await? else { return Ok(()) };
        let known = saved.known.as_ref();
        let plan = view::plan(&saved, &live);
        let is_aborted = known.is_some_and(|it| matches!(it.decision, Some(Decision::Abort(_))));
        let Some(run) = view::run(&saved, &live).filter(|_| !is_aborted) else { return Ok(()) };
        let is_block = run.is_leased() || plan.is_some_and(|plan| plan.terms.open);
        let (other, field) = match plan.is_some_and(|plan| plan.terms.ask.is_some()) {
            true if asks => return Ok(()),
            true => ("an outbox", "ask"),
            false if is_block && asks => ("a block", "ask"),
            false if is_block => return Ok(()),
            false if plan.is_some_and(|plan| plan.terms.saga.is_some()) => ("a saga's run", "open"),
            false => ("a transaction that was sent in one request", "open"),
        };
        let detail = format!("{gid:?} is the gid of {other}, so this work has not run");
        Err(Problem::new(&codes::OTHER_CONTENT, detail).differs(vec![field.into()]))
    }

    async fn stored_tries(&self, gid: &str) -> Result<StoredTries, Rejected> {
        let gid = gid.to_owned();
        self.runs.read_unless_store_is_down(move |reader| StoredTries::read(reader, &gid)).await
    }

    /// The gid of the first try of this one's work, and those of the tries that the log has.
    pub(super) async fn gids_of_tries(&self, gid: &str) -> Result<(String, Vec<String>), Rejected> {
        let StoredTries { key, states } = self.stored_tries(gid).await?;
        let mut gids = Vec::from_iter(states.iter().map(|(number, _)| key.gid(*number)));
        if gids.is_empty() && self.stored_run(gid).await?.is_some() {
            gids.push(gid.into());
        }
        Ok((key.gid(1), gids))
    }

    /// The later try of a gid that has its outcome: the one that has committed or still may, or
    /// else the newest. A try that gave way to an earlier one has aborted beside it.
    pub(super) async fn later_try(&self, gid: &str) -> Result<Option<String>, Rejected> {
        let StoredTries { key, states } = self.stored_tries(gid).await?;
        let later = states.into_iter().filter(|(number, _)| *number > split(gid).1);
        let rank = |(number, state): &(usize, TryState)| {
            (*state == TryState::Committed, *state == TryState::Undecided, *number)
        };
        Ok(later.max_by_key(rank).map(|(number, _)| key.gid(number)))
    }

    /// Whether the log may have a later try of this gid. It costs one look at an index.
    pub async fn may_have_later_try(&self, first: &str) -> Result<bool, Rejected> {
        let key = BusinessKey::new(first);
        self.runs.read_unless_store_is_down(move |reader| may_have_later_try(reader, &key)).await
    }

    /// Whether the end of a finished transaction is stored, so that a crash repeats none of its
    /// undos.
    pub async fn is_end_stored(&self, gid: &str) -> Result<bool, Rejected> {
        Ok(known_from(&self.runs.entries(gid).await?).is_none_or(|known| known.finished))
    }
}

impl StoredTries {
    /// Reads the tries of the key of `gid`. A first try that is alone gets none.
    fn read(reader: &dyn LogReader, gid: &str) -> Result<Self, LogError> {
        let mut key = BusinessKey::of_try(gid);
        let number = split(gid).1;
        // This lookup misses no later try that runs, because such a try lists the others after its
        // own begin.
        if number == 1 && !may_have_later_try(reader, &key)? {
            return Ok(Self { key, states: Vec::new() });
        }
        let mut lines = later_tries(reader, &key)?;
        if let Some(start) = key.start_of_hidden_first()
            && let Some(whole) = find_key(reader, gid, start, lines.contains_key(&(number - 1)))?
        {
            key = whole;
            lines = later_tries(reader, &key)?;
        }
        Self::of_lines(reader, key, lines)
    }

    /// Reads the states of the first try and of these later ones.
    fn of_lines(
        reader: &dyn LogReader,
        key: BusinessKey,
        lines: BTreeMap<usize, Line>,
    ) -> Result<Self, LogError> {
        let mut states = Vec::from_iter(state_of(reader, &key.gid(1))?.map(|state| (1, state)));
        for (other, line) in lines {
            let state = match line.state.as_str() {
                "aborted" => Some(TryState::Undone),
                _ => state_of(reader, &line.name)?,
            };
            states.extend(state.map(|state| (other, state)));
        }
        Ok(Self { key, states })
    }
}

fn may_have_later_try(reader: &dyn LogReader, key: &BusinessKey) -> Result<bool, LogError> {
    key.prefixes().iter().try_fold(false, |found, prefix| Ok(found || reader.has_prefix(prefix)?))
}

/// The tries after the first, by their numbers.
fn later_tries(
    reader: &dyn LogReader,
    key: &BusinessKey,
) -> Result<BTreeMap<usize, Line>, LogError> {
    let mut tries = BTreeMap::new();
    for prefix in key.prefixes() {
        let query = ListQuery { prefix: Some(prefix), limit: LINES_MAX, ..ListQuery::default() };
        let numbered = |line: Line| Some((key.number_of(&line.name).filter(|it| *it > 1)?, line));
        tries.extend(reader.list(&query)?.lines.into_iter().filter_map(numbered));
    }
    Ok(tries)
}

/// Finds the whole key of a shortened gid among the transactions that start like it. An earlier
/// try that is in the way is open, or has just ended. If the try before this one is shortened too,
/// it has waited for the undos of the others.
fn find_key(
    reader: &dyn LogReader,
    gid: &str,
    start: &str,
    follows_shortened_try: bool,
) -> Result<Option<BusinessKey>, LogError> {
    let searches = [(false, NEWEST_LINES), (true, OPEN_LINES_MAX), (false, LINES_MAX)];
    for (open_only, limit) in searches.into_iter().take(if follows_shortened_try { 1 } else { 3 }) {
        let query = ListQuery { prefix: Some(start.into()), open_only, limit, ..<_>::default() };
        let lines = reader.list(&query)?.lines;
        if let Some(key) = lines.iter().find_map(|it| BusinessKey::revealed_by(gid, &it.name)) {
            return Ok(Some(key));
        }
    }
    Ok(None)
}

/// `None` if the log lacks the transaction. Records that cannot be read need an operator.
fn state_of(reader: &dyn LogReader, gid: &str) -> Result<Option<TryState>, LogError> {
    let entries = reader.stream(gid)?;
    let state = known_from(&entries).as_ref().map_or(TryState::Stuck, TryState::of);
    Ok((!entries.is_empty()).then_some(state))
}

fn tries_used_up(key: &BusinessKey) -> Problem {
    let last = key.gid(BLOCK_TRIES_MAX);
    let detail = format!("all {BLOCK_TRIES_MAX} tries have aborted, up to `{last}`");
    Problem::new(&codes::TRIES_USED_UP, detail)
}

/// Why a try does not begin while an earlier one is in this state.
fn refusal(earlier: &str, state: TryState) -> Problem {
    let (code, what) = match state {
        TryState::Committed => (codes::EARLIER_TRY, "has committed"),
        TryState::Undecided => (codes::EARLIER_TRY, "is not decided"),
        TryState::Stuck => (codes::UNDO_STUCK, "has aborted, but is stuck"),
        TryState::Undoing | TryState::Undone => (codes::UNDO_PENDING, "is still being undone"),
    };
    let detail = format!("the earlier try `{earlier}` {what}: see `handfast tx show {earlier}`");
    Problem::new(&code, detail)
}
