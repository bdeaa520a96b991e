//! Idempotency keys at a Handfast node.

use std::sync::Arc;

use super::{
    Begun, StoreError,
    system::{KeySystem, Pending},
};
use crate::{
    Error, Handfast,
    lock::new_owner,
    wire::{
        BeginKey, BegunKey, CheckpointKey, CompleteKey, KeyEnd, KeyRun, RecoveryPoint, RenewKey,
        StoredResponse,
    },
};

/// Keeps idempotency keys at a Handfast node, which writes them to disk before it answers.
///
/// While the node is away, a request is refused when the client's
/// [timeout](crate::Builder::timeout) is over.
#[derive(Clone)]
pub struct Node {
    client: Handfast,
    scope: Arc<str>,
}

impl Node {
    /// Keys at the client's node.
    ///
    /// `service` is the name of your service, in visible ASCII. Services with different names can
    /// share a node. `handfast key ls` shows it as the beginning of the scope.
    pub fn new(client: Handfast, service: impl Into<Arc<str>>) -> Self {
        Self { client, scope: service.into() }
    }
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
    fn begin<'a>(&'a self, key: &'a str, begin: BeginKey) -> Pending<'a, Begun<KeyRun>> {
        Box::pin(async move {
            let begin = BeginKey { worker: begin.worker.or_else(|| Some(new_owner())), ..begin };
            let error = match self.client.begin_key(&self.scope, key, &begin).await {
                Ok(BegunKey::Running(run)) => return Ok(Begun::Running(run)),
                Ok(BegunKey::Done(replay)) => return Ok(Begun::Done(replay)),
                Err(error) => error,
            };
            match error.problem().map(|problem| (&*problem.code, &problem.differs)) {
                Some(("key_running", _)) => Ok(Begun::Busy),
                Some(("key_unknown", _)) => Ok(Begun::Unknown),
                Some(("no_such_key", _)) => Ok(Begun::Absent),
                Some(("key_reused", differs)) => Ok(Begun::Differs(differs.clone())),
                _ => Err(refused(error)),
            }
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
