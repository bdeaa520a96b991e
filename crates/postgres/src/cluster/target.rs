//! A store as the target of a restore.

use std::{fmt::Write as _, sync::Arc, time::Duration};

use handfast_events::{tables::TableImport, transfer::EventItem};
use handfast_log::{
    Documents, LogError,
    transfer::{Import, LogItem},
};
use handfast_storage::{Collection, LogName, StoreName, Target};

use super::{COMMAND_PATIENCE, migration::Migration, state};
use crate::{
    StoreSettings,
    args::{arg, random},
    database::Database,
    documents::{Collections, TableDocuments},
    events::{self, EventTables},
    link::Wait,
    outer_key::OuterKeys,
    schema,
    tenure::{Epoch, PartitionId, Tenure},
    trouble::Trouble,
    writer::Writer,
};

/// The tables of logs. `begin_restore` empties `partition` and `batch` itself, and the rows of
/// `stream_label` go with their streams. A restore writes nothing to `finished`.
const LOG_TABLES: [&str; 5] = ["record", "stream", "age", "held", "lane"];
/// How long it may take to remove what an unfinished restore has left.
const EMPTY_WITHIN: Duration = Duration::from_secs(3_600);

/// A store that is being restored. A later restore into it makes this one fail.
pub struct StoreTarget {
    tenure: Tenure,
    documents: Collections,
}

impl StoreTarget {
    /// Takes a store that is missing, was never owned, or holds an unfinished restore.
    ///
    /// # Errors
    /// It has other content, or cannot be used.
    pub fn begin(settings: &StoreSettings) -> Result<Self, LogError> {
        let database = Database::new(settings)?;
        OuterKeys::read(&database)?;
        // The name of the cluster comes with the backup. Format 1 can become any other.
        let unnamed = Database::new(&StoreSettings { cluster: None, ..settings.clone() })?;
        schema::prepare_as(&unnamed, 1)?;
        let epoch = Epoch { number: 0, id: random() };
        let (accept, id) = (settings.accept_unreplicated, epoch.id.cast_signed());
        let mut script = format!(
            "{} SELECT {{s}}.end_stuck(1000); SELECT {{s}}.begin_restore({accept}, '{id}');",
            schema::NO_TIME_LIMITS
        );
        // In the same transaction, so that no pause can delay it until the store is live.
        for table in LOG_TABLES.iter().chain(&events::TABLES) {
            write!(script, "DELETE FROM {{s}}.{table};").expect("a string takes it");
        }
        let begun = database.link().script(&script, Wait::up_to(EMPTY_WITHIN));
        begun.map_err(|trouble| database.error(explain(trouble, settings)))?;
        // Only now, so that a restore that is refused changes nothing.
        Migration::new(&database).attempt();
        let tenure = Tenure::new(&database, epoch, Some(COMMAND_PATIENCE));
        Ok(Self { tenure, documents: Collections::new() })
    }

    /// The id of the backup whose restore has made this store. Changes nothing.
    ///
    /// # Errors
    /// It could not be read.
    pub fn restored_from(settings: &StoreSettings) -> Result<Option<String>, LogError> {
        let meta = state::existing(&Database::new(settings)?)?;
        let id = meta.filter(|meta| meta.state == state::LIVE).and_then(|meta| meta.detail);
        Ok(id.map(|id| String::from_utf8_lossy(&id).into_owned()))
    }
}

fn explain(trouble: Trouble, settings: &StoreSettings) -> Trouble {
    match trouble {
        Trouble::Final { cause, .. } if cause.contains("HF005") => Trouble::refused(
            format!(
                "its schema `{}` is not empty: a node or a restore has used it",
                settings.schema
            ),
            "A restore overwrites nothing. Give it another database or `store.schema`, or drop \
             that schema if its content is not needed.",
        ),
        other => other,
    }
}

impl Target for StoreTarget {
    fn log(&mut self, name: LogName) -> Result<Box<dyn Import<LogItem>>, LogError> {
        crate::log::import(&self.tenure, name)
    }

    fn store(&mut self, name: StoreName) -> Result<Box<dyn Import<EventItem>>, LogError> {
        Ok(Box::new(TableImport::new(EventTables::open(&self.tenure, name)?)))
    }

    fn documents(&mut self, collection: Collection) -> Result<Arc<dyn Documents>, LogError> {
        // A partition has one writer.
        if self.documents.is_empty() {
            self.documents = TableDocuments::open_all(&self.tenure)?;
        }
        Ok(Arc::clone(&self.documents[&collection]) as _)
    }

    fn finish(self: Box<Self>, backup: &str) -> Result<(), LogError> {
        let mut writer = Writer::open(&self.tenure, PartitionId::LEASE)?;
        writer.append("finish_restore", &[arg(&backup.as_bytes())])?;
        // Documents that were handed out must not change a live store.
        self.tenure.interrupt();
        Ok(())
    }
}
