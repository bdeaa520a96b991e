//! The state of an idempotency key.

use alloc::{boxed::Box, collections::BTreeMap, string::String, sync::Arc, vec::Vec};

use serde::{Deserialize, Serialize};

use super::{Answer, RUNS_MAX, Record};
use crate::{
    id::RequestId,
    machine::{Misfit, require},
    time::Now,
};

/// A request, as it asks to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Begin {
    /// What the request is: a digest of each of its parts, by the part's name. The name of the
    /// algorithm comes before the digest's first colon. It is shared, because each step copies the
    /// state.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub fingerprint: Arc<BTreeMap<String, String>>,
    /// The name of this attempt to begin. The same one gets the same run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<Box<str>>,
    /// Who runs it, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<Box<str>>,
    /// How long the run lasts without a renewal.
    pub lease_ms: u64,
    /// How long its end is kept.
    pub retain_ms: u64,
}

impl Begin {
    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.request.is_some() && self.request == other.request
    }

    /// The names of the parts in which another request differs. Digests of different algorithms
    /// cannot be compared, so they count as equal.
    pub(super) fn differs(&self, other: &Self) -> Vec<Box<str>> {
        let (own, other) = (&self.fingerprint, &other.fingerprint);
        let is_same = |name| match (own.get(name), other.get(name)) {
            (Some(own), Some(other)) => own == other || algorithm(own) != algorithm(other),
            _ => false,
        };
        let added = other.keys().filter(|name| !own.contains_key(*name));
        own.keys().chain(added).filter(|name| !is_same(*name)).map(|name| name[..].into()).collect()
    }

    /// The names of the parts that differ, among those that it shares with some parts of a request.
    pub fn differs_from_some(&self, parts: BTreeMap<String, String>) -> Vec<Box<str>> {
        let other = Self { fingerprint: Arc::new(parts), ..Self::default() };
        let has_both =
            |name: &str| [self, &other].iter().all(|it| it.fingerprint.contains_key(name));
        self.differs(&other).into_iter().filter(|name| has_both(name)).collect()
    }
}

fn algorithm(digest: &str) -> Option<&str> {
    Some(digest.split_once(':')?.0)
}

/// A run of the request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Run {
    /// Identifies it, and is higher than those of earlier runs. It is also the
    /// [stamp](Now::stamp) of its begin, or a little more.
    pub token: u64,
    /// Its number, from 1.
    pub attempt: u32,
    /// What was asked for.
    pub begin: Begin,
    /// Its end, if it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end: Option<Ended>,
}

/// The end of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ended {
    /// How it ended.
    pub end: End,
    /// When, as a [stamp](Now::stamp).
    pub at: u64,
    /// When it is forgotten, as [`Now::ms`].
    pub until: u64,
    /// Who released the key, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub why: Option<Box<str>>,
}

/// How a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum End {
    /// The request is done.
    Done,
    /// The request has failed for good.
    Failed,
    /// The request may be tried again.
    Retry,
    /// Its owner does not know what became of the request.
    Unknown,
    /// Its lease is over.
    LeaseOver,
    /// An operator released the key.
    Released,
}

impl End {
    /// Whether the request never runs again.
    pub fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::Failed)
    }

    /// Whether it is not known what became of the request.
    pub fn is_unknown(self) -> bool {
        matches!(self, Self::Unknown | Self::LeaseOver)
    }

    /// The state of a key whose last run ended like this.
    pub fn state(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Retry | Self::Released => "retry",
            Self::Unknown | Self::LeaseOver => "unknown",
        }
    }

    /// The answer to the owner of such a run who says something else.
    pub(super) fn refusal(self) -> Answer {
        match self {
            Self::LeaseOver | Self::Released => Answer::Superseded,
            end => Answer::OtherEnd { end },
        }
    }
}

/// A step of the request that has a result.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Point {
    /// The name of the step.
    pub name: Box<str>,
    /// Its result, as JSON.
    pub data: Arc<str>,
}

/// An HTTP response.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// The headers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// The body.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub body: String,
    /// Whether `body` is in Base64.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub base64: bool,
    /// Whether there was a body that is not kept.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub omitted: bool,
}

/// What the log holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Saved {
    /// The highest token of all runs.
    pub token: u64,
    /// The last runs, the newest one last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub runs: Vec<Run>,
    /// The steps that have a result, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub points: Vec<Point>,
    /// The answer to the request. It is shared, because it may be large.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<Arc<Response>>,
}

impl Saved {
    /// The last run; `None` if the key is new, or new again.
    pub fn last(&self, now_ms: u64) -> Option<&Run> {
        let is_kept = |run: &&Run| run.end.as_ref().is_none_or(|ended| ended.until > now_ms);
        self.runs.last().filter(is_kept)
    }

    /// The run that has not ended.
    pub fn running(&self) -> Option<&Run> {
        self.runs.last().filter(|run| run.end.is_none())
    }

    /// The last run with its end.
    pub(super) fn ended(&self) -> Option<(&Run, &Ended)> {
        let last = self.runs.last()?;
        Some((last, last.end.as_ref()?))
    }

    pub(super) fn check(&self, record: &Record) -> Result<(), Misfit> {
        match record {
            Record::Began(_) | Record::Snapshot(_) => Ok(()),
            Record::Renewed { .. }
            | Record::Withdrawn { .. }
            | Record::Reached { .. }
            | Record::Ended { .. } => require(!self.runs.is_empty(), "the key has no run"),
        }
    }

    pub(super) fn apply(&mut self, record: &Record) {
        match record {
            Record::Began(run) => {
                if run.attempt == 1 {
                    // It is new, perhaps again.
                    *self = Self::default();
                }
                if self.runs.len() >= RUNS_MAX {
                    self.runs.remove(0);
                }
                self.token = run.token;
                self.runs.push(run.clone());
            }
            Record::Renewed { lease_ms, .. } => {
                if let Some(run) = self.runs.last_mut() {
                    run.begin.lease_ms = *lease_ms;
                    run.end = None;
                }
            }
            Record::Withdrawn { .. } => drop(self.runs.pop()),
            Record::Reached { point, .. } => self.points.push(point.clone()),
            Record::Ended { ended, response } => {
                if let Some(run) = self.runs.last_mut() {
                    run.end = Some(ended.clone());
                }
                self.response.clone_from(response);
            }
            Record::Snapshot(saved) => *self = saved.clone(),
        }
    }
}

/// What a crash loses.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Live {
    /// The latest time that the machine was told.
    pub now: Now,
    /// When the lease of the run ends, as [`Now::ms`].
    pub lease_end: Option<u64>,
    /// Who was told to run the request, and has not gone since.
    pub callers: Vec<RequestId>,
    /// The requests that wait for the end of the run, the first one first.
    pub waiting: Vec<Waiting>,
    /// When the timer fires. Nothing is over before.
    pub timer: Option<u64>,
}

/// A request that waits for the end of the run, or is about to run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Waiting {
    /// The request to answer.
    pub request: RequestId,
    /// What it asks for.
    pub begin: Begin,
    /// Whether it runs if it is not known what became of an earlier run.
    pub runs_unknown: bool,
    /// Until when it waits while the same request runs, as [`Now::ms`].
    pub until: u64,
}
