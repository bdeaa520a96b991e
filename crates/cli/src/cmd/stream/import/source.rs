//! The rows or events of an import, each as a JSON object.

use std::{
    io::{Cursor, Read as _},
    path::Path,
    vec,
};

use handfast_client::{Handfast, wire::RawJson};
use serde_json::Value;

use super::{
    super::{
        lines::{self, Lines},
        table::Table,
    },
    csv::Csv,
    encoding, say, wrong,
};
use crate::{
    args::{CsvOptions, Import},
    exit::Failure,
};

/// So much of a file is read to recognise its format.
const HEAD_BYTES: u64 = 4_096;

pub enum Source {
    Lines(Lines),
    /// The elements that are left, and the number of those before them.
    Array(vec::IntoIter<RawJson>, u64),
    Csv(Csv),
    Table(Table),
}

impl Source {
    pub async fn open(hf: &Handfast, import: &Import) -> Result<Self, Failure> {
        let source = match (&import.file, &import.table, &import.from) {
            (Some(file), ..) => Self::of_file(hf, import, file).await?,
            (_, Some(table), Some(from)) => Self::Table(
                Table::open(table.clone(), from, import.config.as_deref()).map_err(wrong)?,
            ),
            _ => unreachable!("clap requires a file or a table"),
        };
        match source {
            Self::Lines(_) | Self::Array(..) | Self::Table(_)
                if import.csv != CsvOptions::default() =>
            {
                Err(wrong("a CSV option was given, but the input is not a CSV file".into()))
            }
            source => Ok(source),
        }
    }

    async fn of_file(hf: &Handfast, import: &Import, file: &Path) -> Result<Self, Failure> {
        let failed = |why: String| wrong(format!("failed to read {}: {why}", file.display()));
        let (mut reader, mut bytes) = (lines::reader(file)?, Vec::new());
        let head = reader.by_ref().take(HEAD_BYTES).read_to_end(&mut bytes);
        head.map_err(|error| failed(error.to_string()))?;
        let format = Format::of(file, &bytes, import);
        if format == Format::Lines && import.encoding.is_none() {
            return Lines::of(Box::new(Cursor::new(bytes).chain(reader)), file).map(Self::Lines);
        }
        let bytes = lines::rest(Cursor::new(bytes).chain(reader), file)?;
        let (text, encoding) = encoding::decode(&bytes, import.encoding).map_err(failed)?;
        match format {
            Format::Lines => Lines::of(Box::new(Cursor::new(text)), file).map(Self::Lines),
            Format::Array => {
                let all = handfast_saga::request::<Vec<RawJson>>(&text);
                Ok(Self::Array(all.map_err(|error| failed(error.to_string()))?.into_iter(), 0))
            }
            Format::Csv => {
                let csv =
                    Csv::open(text, import, schema(hf, import).await?.as_ref()).map_err(wrong)?;
                say(&format!("reading CSV in {}, {}", encoding.name(), csv.description()));
                Ok(Self::Csv(csv))
            }
        }
    }

    /// The next object, and its place, such as `line 7`.
    pub async fn next(&mut self) -> Result<Option<(String, String)>, String> {
        let (text, unit, number) = match self {
            Self::Lines(lines) => (lines.next()?, "line", lines.number),
            Self::Array(elements, number) => {
                *number += 1;
                (elements.next().map(|one| one.into_text().into()), "element", *number)
            }
            Self::Csv(csv) => (csv.next()?, "line", csv.line),
            Self::Table(table) => (table.next().await?, "row", table.number),
        };
        Ok(text.map(|text| (text, format!("{unit} {number}"))))
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Format {
    Lines,
    Array,
    Csv,
}

impl Format {
    fn of(file: &Path, head: &[u8], import: &Import) -> Self {
        let extension = file.extension().map(|it| it.to_string_lossy().to_lowercase());
        // Byte order marks and the zeros of UTF-16 are passed over.
        let first = head.iter().find(|byte| !b"\xef\xbb\xbf\xff\xfe\0 \t\r\n".contains(byte));
        match (extension.as_deref(), first) {
            (_, None) => Self::Lines,
            (Some("csv" | "tsv"), _) if import.stream.is_some() => Self::Csv,
            (_, Some(b'[')) => Self::Array,
            (_, Some(b'{')) | (Some("json" | "jsonl" | "ndjson"), _) => Self::Lines,
            _ if import.stream.is_none() => Self::Lines,
            _ => Self::Csv,
        }
    }
}

/// The latest schema of the events' type, if it has one.
async fn schema(hf: &Handfast, import: &Import) -> Result<Option<Value>, Failure> {
    match hf.schema(import.event_type.as_deref().unwrap_or_default()).await {
        Ok(found) => Ok(found.versions.last().and_then(|version| version.schema.read().ok())),
        Err(error) if error.problem().is_some_and(|it| it.code == "no_such_schema") => Ok(None),
        Err(error) => Err(error.into()),
    }
}
