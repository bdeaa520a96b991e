//! The audit trail: the commands that operators have given.
//!
//! A command is an event, and its result is a later one with the first one's position as its tag.
//! They are in the store of the retention rules, which no request can name, and which backups,
//! moves and both storages have anyway.

mod list;
#[cfg(test)]
mod tests;
mod trail;
mod trim;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_events::store::{Append, Command, Event, Position};
use handfast_node_base::{
    config::Scope,
    platform::context::Context,
    problem::{Problem, codes},
};
use handfast_runtime::now_ms;
use handfast_storage::{Storage, StoreName};
use handfast_wire::{AuditEntry, AuditFilter, AuditPage, AuditResult};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub use self::trail::Trail;
pub(crate) use self::trail::WriteAudit;

const STORE: StoreName = StoreName::Retention;
/// How the names of both streams begin.
const STREAMS: &str = "audit/";
const COMMANDS: &str = "audit/commands";
/// Commands that the token may not give. They are apart so that they cannot push out the others.
const DENIALS: &str = "audit/denials";
const GIVEN: &str = "Given";
const ENDED: &str = "Ended";
/// Most denials of one token that are written in [`DENIALS_WINDOW`].
const DENIALS_MAX: u32 = 20;
const DENIALS_WINDOW: Duration = Duration::from_secs(60);

/// The audit trail of a node. Cheap to clone.
#[derive(Clone)]
pub struct Audit {
    context: Context,
    /// By token: when its window began, and how many denials it has had since.
    denied: Arc<Mutex<HashMap<String, (Instant, u32)>>>,
}

/// What came of a command. The fields are those of [`AuditEntry`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Ending {
    /// The result.
    pub result: AuditResult,
    /// The code of the error.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// The transactions that accepted a bulk command.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub taken: Vec<String>,
}

impl Ending {
    /// The entry with this end.
    pub fn of(self, entry: AuditEntry) -> AuditEntry {
        AuditEntry { result: self.result, code: self.code, taken: self.taken, ..entry }
    }
}

impl Audit {
    pub(crate) fn new(context: &Context) -> Self {
        Self { context: context.clone(), denied: Arc::default() }
    }

    /// Writes an entry durably, and returns its id. Its `id` and `at_ms` are set here.
    ///
    /// # Errors
    /// The command must not count on its entry, which may be there all the same.
    pub async fn append(&self, entry: AuditEntry) -> Result<u64, Problem> {
        self.write(given(COMMANDS, entry)).await
    }

    /// Adds the result to an entry.
    ///
    /// # Errors
    /// The entry may stay without it.
    pub async fn finish(&self, id: u64, ending: &Ending) -> Result<(), Problem> {
        self.write(Event { tags: vec![id.to_string()], ..event(COMMANDS, ENDED, ending) }).await?;
        Ok(())
    }

    /// Writes the entry of a command that its token may not give, unless the token has had many
    /// just now.
    ///
    /// # Errors
    /// It may not have been written.
    pub async fn deny(&self, entry: AuditEntry) -> Result<(), Problem> {
        if self.count_denial(&entry.by) <= DENIALS_MAX {
            self.write(given(DENIALS, entry)).await?;
        }
        Ok(())
    }

    /// A page of the trail. A caller with a scope sees only the entries of its own `token`.
    ///
    /// # Errors
    /// The filter is wrong, the trail cannot be read, or the node must not answer.
    pub async fn list(
        &self,
        filter: AuditFilter,
        token: &str,
        scope: &Scope,
    ) -> Result<AuditPage, Problem> {
        let wanted = list::Wanted::new(filter, (!scope.is_all()).then(|| token.into()))?;
        self.context.ownership.check_confirmed().await?;
        let Some(store) = self.context.storage.store(STORE) else {
            return Ok(AuditPage::default());
        };
        Ok(self.blocking(move || list::page(&*store, &wanted)).await??)
    }

    fn count_denial(&self, token: &str) -> u32 {
        let mut denied = self.denied.lock();
        denied.retain(|_, (began, _)| began.elapsed() < DENIALS_WINDOW);
        let (_, count) = denied.entry(token.into()).or_insert((Instant::now(), 0));
        *count = count.saturating_add(1);
        *count
    }

    async fn write(&self, event: Event) -> Result<Position, Problem> {
        let (storage, ownership) = (Arc::clone(&self.context.storage), &self.context.ownership);
        ownership.check_available()?;
        match self.blocking(move || store_event(&*storage, event)).await? {
            Ok(position) => Ok(position),
            Err(why) => {
                // If the node is ending, another owner can take the command.
                ownership.check().await?;
                let detail = format!("the audit trail cannot be written: {why}");
                Err(Problem::new(&codes::EVENTS_NOT_WRITTEN, detail))
            }
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let done = self.context.ownership.unless_down(self.context.tasks.blocking(work)).await;
        done.ok_or_else(|| Problem::new(&codes::STORE_UNAVAILABLE, "the store does not answer"))?
            .ok_or_else(|| Problem::new(&codes::STOPPING, "the node is stopping"))
    }
}

/// The time is in the data, because that of the store never goes back after a wrong clock.
fn given(stream: &str, entry: AuditEntry) -> Event {
    event(stream, GIVEN, &AuditEntry { id: 0, at_ms: now_ms(), ..entry })
}

fn event(stream: &str, event_type: &str, data: &impl Serialize) -> Event {
    let data = serde_json::to_vec(data).expect("its keys are texts");
    Event { stream: stream.into(), event_type: event_type.into(), data, ..Event::default() }
}

fn store_event(storage: &dyn Storage, event: Event) -> Result<Position, String> {
    let store = storage.make_store(STORE).map_err(|error| error.to_string())?;
    let stream = event.stream.clone();
    let append = Command::Append(Append { events: vec![event], ..Append::default() });
    let receipt = store.carry_out(append, now_ms()).map_err(|refusal| refusal.to_string())?;
    if let Some(&last) = receipt.versions.last().filter(|last| *last % trim::EVERY == 0)
        && let Err(error) = trim::trim(&*store, &stream, last, now_ms())
    {
        tracing::warn!(error = error.line(), "old entries of the audit trail were not deleted");
    }
    Ok(receipt.first)
}
