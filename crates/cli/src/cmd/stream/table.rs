//! Reads the table of an import.

use std::{error::Error, path::Path};

use handfast_core::id::Cluster;
use handfast_node::config::Config;
use handfast_participants::{Settings, Start, table};
use rusqlite::{Connection, OpenFlags, types::ValueRef};
use serde_json::Value;
use tokio::{
    sync::mpsc::{self, Receiver, Sender},
    task::{JoinHandle, spawn_blocking},
};

use super::PAGE;

/// The rows of a table, each as a JSON object.
pub struct Table {
    rows: Receiver<String>,
    reader: JoinHandle<Result<(), String>>,
    /// The number of the last row that was read.
    pub number: u64,
}

impl Table {
    /// `from` is a resource in `config`, an address, or a SQLite file.
    pub fn open(name: String, from: &str, config: Option<&Path>) -> Result<Self, String> {
        let (to, rows) = mpsc::channel(PAGE);
        let from = from.trim_start_matches("sqlite://").trim_start_matches("sqlite:");
        let reader = if config.is_some() || from.contains("://") {
            let settings = settings(from, config)?.ok_or("--from names no resource in --config")?;
            tokio::spawn(async move { table::read(&settings, &name, &to).await })
        } else if Path::new(from).is_file() {
            let file = from.to_owned();
            spawn_blocking(move || sqlite(&file, &name, &to).map_err(|error| error.to_string()))
        } else {
            // It is not repeated, because it may have a password.
            return Err("--from is neither an address nor a file; a resource needs --config".into());
        };
        Ok(Self { rows, reader, number: 0 })
    }

    /// The next row. It must not be called after the end.
    pub async fn next(&mut self) -> Result<Option<String>, String> {
        if let Some(row) = self.rows.recv().await {
            self.number += 1;
            return Ok(Some(row));
        }
        let read = (&mut self.reader).await.unwrap_or_else(|panic| Err(panic.to_string()));
        read.map(|()| None).map_err(|why| format!("failed to read the table: {why}"))
    }
}

/// An address follows the same rules as that of a node's resource. `None` if `from` is a name
/// that `config` lacks.
pub fn settings(from: &str, config: Option<&Path>) -> Result<Option<Settings>, String> {
    let (name, flags) = match from.contains("://") {
        true => ("from", vec![("resources.from.url".to_owned(), from.to_owned())]),
        false => (from, Vec::new()),
    };
    let config = Config::load_with_store(config, crate::cmd::settings(), &flags);
    let cluster = Cluster::new("import").expect("it is a name");
    let all = config.map_err(|error| error.to_string())?.0.resources(&cluster, Start::default());
    Ok(all.into_iter().find(|settings| settings.name == name))
}

fn sqlite(file: &str, name: &str, to: &Sender<String>) -> Result<(), Box<dyn Error>> {
    let db = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let mut query = db.prepare(&format!("SELECT * FROM {}", table::quoted(name, "\"")))?;
    let names: Vec<String> = query.column_names().map(Into::into).collect();
    let mut rows = query.query([])?;
    while let Some(row) = rows.next()? {
        let mut columns = Vec::new();
        for (index, name) in names.iter().enumerate() {
            let value: Value = match row.get_ref(index)? {
                ValueRef::Null => Value::Null,
                ValueRef::Integer(number) => number.into(),
                ValueRef::Real(number) if number.is_finite() => number.into(),
                ValueRef::Real(number) => number.to_string().into(),
                ValueRef::Text(text) => {
                    str::from_utf8(text).map_err(|_| format!("`{name}` is not UTF-8"))?.into()
                }
                ValueRef::Blob(bytes) => table::bytes(bytes),
            };
            columns.push((name.clone(), value.to_string()));
        }
        to.blocking_send(table::object(columns))?;
    }
    Ok(())
}
