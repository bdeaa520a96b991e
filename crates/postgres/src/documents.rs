//! The collections of documents. Every change is a fenced append, so all of them are durable.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use handfast_log::{Documents, LogError};
use handfast_storage::{Collection, Part, check_document_name};
use parking_lot::Mutex;

use crate::{
    args::{arg, capped},
    reader::Reader,
    tenure::{PartitionId, Tenure},
    trouble::Trouble,
    writer::Writer,
};

/// All collections of one owner.
pub(crate) type Collections = BTreeMap<Collection, Arc<TableDocuments>>;

/// One collection, for one owner or share.
pub(crate) struct TableDocuments {
    /// A share has none.
    writer: Option<Arc<Mutex<Writer>>>,
    reader: Reader,
    collection: &'static str,
}

impl TableDocuments {
    /// Opens all collections. Those of one partition share its writer.
    pub(crate) fn open_all(tenure: &Tenure) -> Result<Collections, LogError> {
        let (mut all, mut writers) = (Collections::new(), BTreeMap::new());
        for collection in Collection::ALL {
            let part = Part::Documents(collection);
            let partition = PartitionId::of(part);
            let writer = match writers.entry(partition.0) {
                Entry::Occupied(open) => Arc::clone(open.get()),
                Entry::Vacant(new) => {
                    let mut writer = Writer::open(tenure, partition)?;
                    // Many nodes never write to it.
                    writer.disconnect();
                    Arc::clone(new.insert(Arc::new(Mutex::new(writer))))
                }
            };
            let reader = writer.lock().reader();
            let writer = Some(writer);
            all.insert(collection, Arc::new(Self { writer, reader, collection: part.name() }));
        }
        Ok(all)
    }

    pub(crate) fn read_only(reader: Reader, collection: Collection) -> Self {
        Self { writer: None, reader, collection: Part::Documents(collection).name() }
    }

    fn checked<'a>(&self, name: &'a str) -> Result<&'a [u8], LogError> {
        check_document_name(name, || self.reader.tenure().database().location().into())?;
        Ok(name.as_bytes())
    }

    fn change(&self, name: &str, content: Option<&[u8]>) -> Result<(), LogError> {
        let name = self.checked(name)?;
        let args = [arg(&self.collection), arg(&name), arg(&content)];
        let Some(writer) = &self.writer else {
            let database = self.reader.tenure().database();
            return Err(database.error(Trouble::only_for_owner(self.collection)));
        };
        writer.lock().append("put_document", &args)
    }
}

impl Documents for TableDocuments {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, LogError> {
        let sql = "SELECT content FROM {s}.document WHERE collection = $1 AND name = $2";
        let name = self.checked(name)?;
        let rows = self.reader.read_settled(sql, &[arg(&self.collection), arg(&name)])?;
        Ok(rows.first().map(|row| row.get(0)))
    }

    fn put(&self, name: &str, content: &[u8]) -> Result<(), LogError> {
        self.change(name, Some(content))
    }

    fn remove(&self, name: &str) -> Result<(), LogError> {
        self.change(name, None)
    }

    fn names(&self, after: &str, limit: usize) -> Result<Vec<String>, LogError> {
        let sql = "SELECT name FROM {s}.document WHERE collection = $1 AND name > $2 \
                   ORDER BY name LIMIT (SELECT $3)";
        let (after, limit) = (after.as_bytes(), capped(limit));
        let args = [arg(&self.collection), arg(&after), arg(&limit)];
        let rows = self.reader.read_settled(sql, &args)?;
        Ok(rows.iter().map(|row| String::from_utf8_lossy(row.get(0)).into()).collect())
    }
}
