//! A request with a key, as a branch of the barrier that is done once.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{
    barrier::{
        BadCall, Call, Claim, Error, Row, Settled, Transaction, Verdict, claim, now_ms, record,
    },
    idempotency::{Begun, fingerprint::differing, former_caller},
    wire::{BeginKey, GUEST_PART, KeyEnd, KeyReplay, StoredResponse},
};

/// How long an answer is kept if the request does not say it: a day.
const RETAIN_MS: u64 = 24 * 60 * 60 * 1_000;
/// The longest body that is stored, as text: more than 1 MiB in Base64. With every character
/// escaped, it still fits into a `mediumblob` of MySQL, and into a packet of MariaDB.
const BODY_MAX: usize = 2 * 1024 * 1024;

/// A request, as the barrier knows it.
#[derive(Clone)]
pub struct Request {
    pub call: Call,
    /// The same key of the former caller.
    pub former_call: Option<Call>,
    /// Whether anybody may have stored that key, because the former caller is nobody.
    is_former_shared: bool,
    fingerprint: BTreeMap<String, String>,
    retain_ms: u64,
}

/// What the barrier's table holds of a request that was done, as JSON.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    #[serde(default)]
    fingerprint: BTreeMap<String, String>,
    replay: KeyReplay,
}

impl Request {
    /// The branch is a hash of caller and key, so different callers never get the same row.
    pub fn new(key: &str, begin: BeginKey) -> Result<Self, BadCall> {
        let call_of = |caller: Option<&str>| {
            let whole = serde_json::to_vec(&(caller, key)).expect("texts are JSON");
            let digest = Sha256::digest(whole).iter().map(|byte| format!("{byte:02x}")).collect();
            Call::of_request(key, digest)
        };
        let former = former_caller::of(&begin);
        Ok(Self {
            call: call_of(begin.caller.as_deref())?,
            is_former_shared: former == Some(None),
            former_call: former.map(|caller| call_of(caller.as_deref())).transpose()?,
            retain_ms: begin.retain_ms.unwrap_or(RETAIN_MS),
            fingerprint: begin.fingerprint,
        })
    }

    /// What becomes of the request, by the records in its own row and in its former caller's.
    pub fn meet(&self, own: Option<Record>, former: Option<Record>) -> Begun<()> {
        let is_shared = own.is_none() && self.is_former_shared;
        let is_former = own.is_none();
        let Some(record) = own.or(former) else { return Begun::Running(()) };
        let mut differing = differing(&record.fingerprint, &self.fingerprint);
        differing.retain(|part| !is_former || part != GUEST_PART);
        match (differing.is_empty(), is_shared) {
            (true, false) => Begun::Done(record.replay),
            (false, false) => Begun::Differs(differing),
            // The response may be another customer's.
            (true, true) => Begun::Unknown,
            (false, true) => Begun::Running(()),
        }
    }

    /// The record of an answer that is given now.
    pub fn record(&self, mut response: StoredResponse) -> Record {
        if response.body.len() > BODY_MAX {
            let StoredResponse { status, headers, .. } = response;
            response = StoredResponse { status, headers, omitted: true, ..Default::default() };
        }
        let done_at_ms = time();
        let expires_at_ms = done_at_ms.saturating_add(self.retain_ms);
        let replay = KeyReplay { response, done_at_ms, expires_at_ms };
        Record { fingerprint: self.fingerprint.clone(), replay }
    }
}

/// Locks the request's row until the transaction ends, and reads it. A record that has expired by
/// `now` counts as none. If there is none, what the transaction changes from here on can be rolled
/// back alone.
pub async fn read<T: Transaction>(
    call: &Call,
    tx: &mut T,
    now: u64,
) -> Result<Option<Record>, Error> {
    let answer = match claim(call, tx).await? {
        Claim::Work(_) => return Ok(None),
        Claim::Settled(Settled::Done(answer) | Settled::Refused(answer)) => answer,
        Claim::Settled(other) => return Err(Error::UnknownState(format!("{other:?}"))),
    };
    let read = serde_json::from_slice(&answer.bytes);
    let record: Record = read.map_err(|error| Error::Database(error.into()))?;
    if record.replay.expires_at_ms > now {
        return Ok(Some(record));
    }
    tx.mark().await?;
    Ok(None)
}

/// Writes the record into the row. If the request has failed for good, its changes are rolled back.
pub async fn write<T: Transaction>(
    call: &Call,
    tx: &mut T,
    end: KeyEnd,
    whole: &Record,
) -> Result<(), Error> {
    let bytes = serde_json::to_vec(whole).expect("its maps have texts as keys");
    let verdict = match end {
        KeyEnd::Failed => Verdict::Refused(bytes),
        _ => Verdict::Done(bytes),
    };
    record(call, tx, Row::default(), verdict).await.map(drop)
}

pub fn time() -> u64 {
    now_ms().unsigned_abs()
}
