//! Plans the transaction of a signal that its run will not use.
//!
//! That transaction has a copy of the wait, which has the signal from the beginning, and one
//! delivery: the wait's `undo`, or else a call that is stuck until an operator resolves it. Its gid
//! depends only on the run's first gid and the signal's id, so each id is undone once, whoever
//! begins that, and in whichever try.

use std::collections::BTreeMap;

use handfast_core::{
    limits::NAME_BYTES_MAX,
    plan::{Call, Calls, Kind, Planned, SignalOfRun},
    transaction::{Branch, Known},
    vote::Proof,
    work::Work,
};
use handfast_node_base::{
    platform::retry_gids::without_try,
    problem::{Problem, codes},
    template,
};
use handfast_saga::{
    SAGAS,
    signals::{DATA, SIGNAL},
};
use handfast_wire::{self as wire, template::escape};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, value::RawValue};
use sha2::{Digest as _, Sha256};

use super::{
    checks::{Rules, Trace, hex},
    marked_calls::{marked_route, require_marks},
    next_try::restart::restart_of,
    requests::Begin,
    start_deliveries,
};

const GID_INFIX: &str = ":unused-";
const HASH_DIGITS: usize = 20;
const SORTED_DEPTH_MAX: usize = 16;

/// A signal for a run, with what the run's plan says about it.
pub(crate) struct SignalForRun<'a> {
    gid: &'a str,
    known: &'a Known,
    name: &'a str,
    data: &'a str,
    id: Option<String>,
}

/// All that the holder of an unused signal's gid needs to begin its transaction.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct UnusedSignal {
    pub(crate) gid: String,
    /// The copy of the wait.
    pub(crate) wait: wire::Branch,
    signal: SignalOfRun,
    /// The gid of the run's first try.
    first_gid: String,
    name: String,
    /// The delivery, as JSON.
    pub(crate) undo: Option<String>,
    /// Why the run does not use it.
    pub(crate) cause: String,
    input: String,
    labels: wire::Labels,
    has_uuid_keys: bool,
    /// The prefix of the saga's functions, and the saga as `NAME@VERSION`.
    marked_route: Option<(String, String)>,
}

impl<'a> SignalForRun<'a> {
    /// `data` is compact JSON, and empty for none. Fails if the signal lacks its id.
    pub(crate) fn new(
        (gid, known): (&'a str, &'a Known),
        name: &'a str,
        data: &'a str,
    ) -> Result<Self, Problem> {
        let signal = Self::without_id((gid, known), name, data);
        Ok(Self { id: id_of(known, name, signal.data)?, ..signal })
    }

    pub(crate) fn without_id(
        (gid, known): (&'a str, &'a Known),
        name: &'a str,
        data: &'a str,
    ) -> Self {
        Self { gid, known, name, data: if data.is_empty() { "null" } else { data }, id: None }
    }

    pub(crate) fn data(&self) -> &str {
        self.data
    }

    pub(crate) fn has_id(&self) -> bool {
        self.id.is_some()
    }

    pub(crate) fn has_undo(&self) -> bool {
        let mut waits = self.known.rules_of_signal(self.name);
        self.has_id() && waits.any(|(_, rules)| rules.signal_undo.is_some())
    }

    /// Whether nobody needs to learn of it if the run does not use it.
    pub(crate) fn is_dropped(&self) -> bool {
        !self.has_undo() && self.known.drops_unused(self.name)
    }

    /// The name of the wait that has recorded a signal with the same id, if one has.
    pub(crate) fn wait_with_same_id(&self) -> Option<&'a str> {
        let id = self.id.as_ref()?;
        let has_id = |data| id_of(self.known, self.name, data).ok().flatten().as_ref() == Some(id);
        let (at, _) = self.known.rules_of_signal(self.name).find(|(at, _)| {
            self.known.recorded_signals(*at).any(|it| it.name == self.name && has_id(it.data))
        })?;
        Some(&self.known.branches[usize::from(at)].name)
    }

    /// The signal as one that the run does not use; `None` if no wait has its name.
    pub(crate) fn unused(&self, cause: &str) -> Option<UnusedSignal> {
        let Self { gid, known, name, .. } = *self;
        let terms = &known.plan.as_ref()?.terms;
        let waits = || known.rules_of_signal(name);
        let (at, rules) = waits().find(|it| it.1.signal_undo.is_some()).or(waits().next())?;
        let wait = wire::Branch::wait(&known.branches[usize::from(at)].name);
        let wait = match rules.signals.is_empty() {
            true => wait.signal(name),
            false => wait.signals([name]),
        };
        let value = known.signal_value(at, name, &Proof(self.data.into()));
        Some(UnusedSignal {
            gid: self.own_gid(),
            wait,
            signal: SignalOfRun { gid: gid.into(), value },
            first_gid: self.first_gid().into(),
            name: name.into(),
            undo: rules.signal_undo.clone().filter(|_| self.has_id()),
            cause: cause.into(),
            input: terms.input.clone(),
            labels: terms.labels.iter().cloned().collect(),
            has_uuid_keys: terms.has_uuid_keys,
            marked_route: marked_route(known).zip(terms.saga.clone()),
        })
    }

    /// As [`Self::unused`], but without its undo if an operator may have resolved a wait for it.
    pub(crate) fn unused_unless_declared(&self, cause: &str) -> Option<UnusedSignal> {
        let mut waits = self.known.rules_of_signal(self.name);
        if waits.all(|(at, _)| self.known.declared_signal(at).is_none()) {
            return self.unused(cause);
        }
        let cause = "an operator has resolved its wait. If that was for this very signal, it needs \
                     no refund of its own";
        Some(UnusedSignal { undo: None, ..self.unused(cause)? })
    }

    fn first_gid(&self) -> &str {
        restart_of(self.known).map_or(without_try(self.gid), |it| &it.first_gid)
    }

    /// It begins like the run's gid, so that it stays within a token's prefix.
    fn own_gid(&self) -> String {
        let first = self.first_gid();
        let data = self.id.is_none().then(|| with_sorted_keys(self.data, SORTED_DEPTH_MAX));
        let content = (first, self.name, &self.id, data);
        let hash = Sha256::digest(serde_json::to_vec(&content).expect("only texts"));
        let room = NAME_BYTES_MAX - GID_INFIX.len() - HASH_DIGITS;
        format!("{}{GID_INFIX}{}", &first[..first.len().min(room)], hex(&hash[..HASH_DIGITS / 2]))
    }
}

/// A sender may write the keys of a repeat in another order. Numbers keep all their digits.
fn with_sorted_keys(json: &str, depth: usize) -> String {
    let fields = serde_json::from_str::<BTreeMap<String, &RawValue>>(json);
    let Some(fields) = fields.ok().filter(|_| depth > 0) else { return json.into() };
    let field = |(name, value): (String, &RawValue)| {
        format!("{}:{}", Json::from(name), with_sorted_keys(value.get(), depth - 1))
    };
    format!("{{{}}}", Vec::from_iter(fields.into_iter().map(field)).join(","))
}

/// The id of a signal; `None` if its waits declare none, or one of several signals has none.
fn id_of(known: &Known, name: &str, data: &str) -> Result<Option<String>, Problem> {
    let mut waits = known.rules_of_signal(name);
    let declared = waits.find_map(|(at, rules)| Some((at, rules, rules.signal_id.as_ref()?)));
    let Some(((at, rules, id), plan)) = declared.zip(known.plan.as_ref()) else { return Ok(None) };
    let values = [(SIGNAL, Json::from(name).to_string()), (DATA, data.into())];
    let values = values.map(|(name, json)| (name.to_owned(), Proof(json)));
    let json = template::value_of(id, &plan.terms.input, &values).map(Option::unwrap_or_default);
    let why = match json.map(|json| (serde_json::from_str(&json), json)) {
        Ok((Ok(Json::String(text)), _)) if !text.is_empty() => return Ok(Some(text)),
        // Its text keeps all digits.
        Ok((Ok(Json::Number(_)), json)) => return Ok(Some(json)),
        Ok((Ok(Json::Null), _)) if rules.signals.len() > 1 => return Ok(None),
        Ok(_) => "its value is empty, or neither a text nor a number".into(),
        Err(why) => why,
    };
    let detail = format!("`id`, `{id}`, fails with this `data`: {why}");
    let wait = &known.branches[usize::from(at)].name;
    Err(Problem::new(&codes::BAD_EXPRESSION, detail).cure("Send the signal's id.").branch(wait))
}

impl UnusedSignal {
    pub(crate) fn plan(&self, rules: &Rules, now_ms: u64) -> Result<Begin, Problem> {
        let unreadable = |why: String| Problem::new(&codes::BUG_HERE, why);
        let name = if self.wait.name == "undo" { "undo-signal" } else { "undo" };
        let mut request = wire::BeginTransaction::default();
        request.branches.push(self.wait.clone());
        if let Some(undo) = &self.undo {
            let undo = serde_json::from_str(undo).map_err(|it| unreadable(it.to_string()))?;
            request.branches.push(wire::Branch { name: name.into(), ..undo });
            request.input = handfast_saga::request(&self.input).ok().filter(Json::is_object);
        }
        request.gid = Some(self.gid.clone());
        let mut rules = rules.clone();
        rules.limits.name_bytes_max = NAME_BYTES_MAX;
        let mut begin = rules.check_request(request, &Trace::default(), now_ms)?;
        begin.fingerprint = "unused signal".into();
        let terms = begin.terms.as_mut().ok_or_else(|| unreadable("it has no plan".into()))?;
        terms.unused_signal = Some(Box::new(self.signal.clone()));
        terms.has_uuid_keys = self.has_uuid_keys;
        match &self.undo {
            Some(_) => terms.input.clone_from(&self.input),
            None => begin.branches.push(self.call_for_operator(name)),
        }
        if let Some((prefix, saga)) = &self.marked_route
            && let Some((saga, version)) = saga.rsplit_once('@')
        {
            require_marks(&mut begin, prefix, saga, version);
        }
        Ok(begin)
    }

    /// Its own labels, and those of the run as far as they fit.
    pub(crate) fn labels(&self) -> wire::Labels {
        let own = [("for".to_owned(), self.first_gid.clone()), (SIGNAL.into(), self.name.clone())];
        own.into_iter().chain(self.labels.clone()).fold(wire::Labels::new(), |all, (name, text)| {
            let mut more = all.clone();
            more.entry(name).or_insert(text);
            handfast_saga::labels::checked(more).unwrap_or(all)
        })
    }

    fn call_for_operator(&self, name: &str) -> Branch {
        let Self { name: signal, cause, wait, .. } = self;
        // Without the gid, so that the overview groups those of many runs.
        let why = format!(
            "its run has not used the signal `{signal}`: {cause}. Its data is the output of `{}`; \
             if it is a payment, refund it; then resolve this branch as done",
            wait.name
        );
        let act = Call {
            method: start_deliveries::SIGNAL.into(),
            path: "/".into(),
            body: Json::from(escape(&why)).to_string(),
            ..Call::default()
        };
        let work = Work::Calls(Box::new(Calls { act, ..Calls::default() }));
        let planned = Planned { kind: Kind::Deliver, ..work.into() };
        Branch { name: name.into(), resource: SAGAS.into(), planned }
    }
}
