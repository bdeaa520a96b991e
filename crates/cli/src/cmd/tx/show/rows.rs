//! The rows that a transaction has read.

use handfast_client::{Value, wire::Transaction};

use crate::output::{clean, table};

/// A table for each result, in full, under the name of its branch.
pub fn tables(t: &Transaction) -> String {
    let mut text = String::new();
    for (branch, results) in &t.results {
        for result in results {
            let head: Vec<_> = result.columns.iter().map(String::as_str).collect();
            let row = |row: &Vec<Value>| (0..head.len()).map(|at| cell(row.get(at))).collect();
            let rows: Vec<_> = result.rows.iter().map(row).collect();
            let (count, noun) = (rows.len(), if rows.len() == 1 { "row" } else { "rows" });
            text += &format!("\n{}: {count} {noun}\n{}", clean(branch), table(&head, &rows));
        }
    }
    text
}

fn cell(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => "NULL".into(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}
