//! Idempotency keys at a Handfast node.

use std::{sync::Arc, time::Duration};

use tokio::sync::Semaphore;

use super::{
    Begun, StoreError,
    system::{KeySystem, Pending},
    work::KEEP_TRYING,
};
use crate::{
    Error, Handfast,
    connection::backoff::Backoff,
    lock::new_owner,
    wire::{
        BeginKey, BegunKey, CheckpointKey, CompleteKey, IfUnknown, KeyEnd, KeyRun, RecoveryPoint,
        RenewKey, StoredResponse,
    },
};

/// Most begins without an answer that are followed up at once. Each may hold a connection.
const LOST_MAX: usize = 4_096;
/// The pause between two follow-ups. One must arrive within a lease after the node is back.
const PAUSE: Duration = Duration::from_millis(250);

/// Keeps idempotency keys at a Handfast node, which writes them to disk before it answers.
///
/// While the node is away, a request is refused when the client's
/// [timeout](crate::Builder::timeout) is over.
#[derive(Clone)]
pub struct Node {
    client: Handfast,
    scope: Arc<str>,
    lost: Arc<Semaphore>,
}

crate::debug::by_name!(Node, scope);

impl Node {
    /// Keys at the client's node.
    ///
    /// `service` is the name of your service, in visible ASCII. Services with different names can
    /// share a node. `handfast key ls` shows it as the beginning of the scope.
    pub fn new(client: Handfast, service: impl Into<Arc<str>>) -> Self {
        Self { client, scope: service.into(), lost: Arc::new(Semaphore::new(LOST_MAX)) }
    }

    /// Follows up a begin whose answer may be lost. The node may have recorded a run that nobody
    /// works on; at the end of its lease, a request that never ran would count as unknown.
    async fn follow_up(self, key: String, lost: BeginKey) {
        let mut backoff = Backoff::steady(PAUSE).within(KEEP_TRYING);
        if let Ok(_place) = self.lost.try_acquire() {
            loop {
                if !matches!(self.give_back(&key, &lost).await, Err(StoreError::Unavailable(_))) {
                    return;
                }
                if !backoff.wait().await {
                    break;
                }
            }
        }
        tracing::warn!(key, "a request did not run, but its idempotency key may become unknown");
    }

    /// Ends the run of a begin, if it has one.
    async fn give_back(&self, key: &str, lost: &BeginKey) -> Result<(), StoreError> {
        let ask = async |begin: BeginKey| {
            begun(self.client.begin_key(&self.scope, key, &begin).await).map_err(refused)
        };
        let again = BeginKey { wait_ms: None, if_unknown: IfUnknown::Refuse, ..lost.clone() };
        // The look comes first, so that a begin that never arrived creates no key.
        let Begun::Busy = ask(BeginKey { look: true, ..again.clone() }).await? else {
            return Ok(());
        };
        // The name of the begin gets its own run, and no other.
        let Begun::Running(run) = ask(again).await? else { return Ok(()) };
        KeySystem::complete(self, key, &run, KeyEnd::Retry, None).await
    }
}

/// What an answer to `:begin` means for a request.
fn begun(answer: Result<BegunKey, Error>) -> Result<Begun<KeyRun>, Error> {
    let error = match answer {
        Ok(BegunKey::Running(run)) => return Ok(Begun::Running(run)),
        Ok(BegunKey::Done(replay)) => return Ok(Begun::Done(replay)),
        Err(error) => error,
    };
    match error.problem().map(|problem| (&*problem.code, &problem.differs)) {
        Some(("key_running", _)) => Ok(Begun::Busy),
        Some(("key_unknown", _)) => Ok(Begun::Unknown),
        Some(("no_such_key", _)) => Ok(Begun::Absent),
        Some(("key_reused", differs)) => Ok(Begun::Differs(differs.clone())),
        _ => Err(error),
    }
}

/// Whether the node may have recorded a call that failed like this. A node that answers that it is
/// busy may have recorded an earlier request of a long wait.
fn may_be_recorded(error: &Error) -> bool {
    use Error::{Broken, Busy, NoAnswer, NotHandfast};
    matches!(error, NoAnswer { .. } | NotHandfast { .. } | Busy(_) | Broken(_))
}

/// What a refusal of the node means for a run.
fn refused(error: Error) -> StoreError {
    match &error {
        Error::BadRequest(problem) => match &*problem.code {
            "key_superseded" | "key_ended" => StoreError::Superseded,
            _ => StoreError::Refused(problem.detail.clone()),
        },
        _ => StoreError::Unavailable(error.into()),
    }
}

impl KeySystem for Node {
    fn begin<'a>(&'a self, key: &'a str, mut begin: BeginKey) -> Pending<'a, Begun<KeyRun>> {
        Box::pin(async move {
            begin.worker.get_or_insert_with(new_owner);
            // A caller that names its begin may send it again, and then works on that run.
            let is_ours = begin.request.is_none() && !begin.look;
            let answer = begun(self.client.begin_named(&self.scope, key, &mut begin).await);
            if is_ours && answer.as_ref().is_err_and(may_be_recorded) {
                tokio::spawn(self.clone().follow_up(key.into(), begin));
            }
            answer.map_err(refused)
        })
    }

    fn renew<'a>(&'a self, key: &'a str, run: &'a KeyRun) -> Pending<'a, ()> {
        Box::pin(async move {
            let renew = RenewKey { owner: run.owner.clone(), lease_ms: None };
            self.client.renew_key(&run.scope, key, &renew).await.map(drop).map_err(refused)
        })
    }

    fn checkpoint<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        point: RecoveryPoint,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let point = CheckpointKey { owner: run.owner.clone(), point };
            self.client.checkpoint_key(&run.scope, key, &point).await.map(drop).map_err(refused)
        })
    }

    fn complete<'a>(
        &'a self,
        key: &'a str,
        run: &'a KeyRun,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let complete = CompleteKey { owner: run.owner.clone(), end, response };
            self.client.complete_key(&run.scope, key, &complete).await.map(drop).map_err(refused)
        })
    }
}
