//! `handfast schema`: the schemas of events.

use std::path::{Path, PathBuf};

use handfast_client::wire::{AcceptedSchema, EventSchema, RawJson, SchemaList};
use handfast_schema::{Declared, Refused, Versions};

use super::{client, file};
use crate::{
    args::{Schema, SchemaCommand},
    exit::{Exit, Failure},
    output::{Output, table},
};

pub async fn run(Schema { node, command }: Schema, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&node)?;
    match command {
        SchemaCommand::Apply { files, reason } => {
            let hf = hf.because(&reason);
            let add = async |declared: Declared| {
                let added = hf.add_schema(&sent(&declared)).await;
                added.map_err(|why| Failure::of_change(why, "it is registered", "the same command"))
            };
            return each(&files, add, "registered", output).await;
        }
        SchemaCommand::Check { files, offline } => {
            let check = async |declared: Declared| match offline {
                true => check_offline(declared),
                false => hf.check_schema(&sent(&declared)).await.map_err(|error| {
                    let mut failure = Failure::from(error);
                    if failure.exit == Exit::Unreachable {
                        failure.cure = "name a node with --server, or check with --offline".into();
                    }
                    failure
                }),
            };
            return each(&files, check, "compatible", output).await;
        }
        SchemaCommand::Ls(wanted) => {
            let mut all = hf.list_schemas().await?;
            all.schemas = all.schemas.into_iter().take(wanted.limit.most()).collect();
            output.data(&all, list);
        }
        SchemaCommand::Show { event_type } => {
            let pretty = |schema: &_| serde_json::to_string_pretty(schema).unwrap_or_default();
            output.data(&hf.schema(&event_type).await?, pretty);
        }
    }
    Ok(Exit::Ok)
}

/// Offers all files, also after one is refused. The exit code is that of the first failure.
async fn each(
    files: &[PathBuf],
    offer: impl AsyncFn(Declared) -> Result<AcceptedSchema, Failure>,
    what: &str,
    output: &Output,
) -> Result<Exit, Failure> {
    let mut exit = None;
    for path in files {
        let offered = match read(path) {
            Ok(declared) => offer(declared).await.map_err(|failure| Failure {
                message: format!("{}: {}", path.display(), failure.message),
                ..failure
            }),
            Err(failure) => Err(failure),
        };
        match offered {
            Ok(accepted) => output.line(&accepted, |accepted| line(accepted, what))?,
            Err(failure) => {
                output.failure(&failure);
                exit.get_or_insert(failure.exit);
            }
        }
    }
    Ok(exit.unwrap_or(Exit::Ok))
}

fn read(path: &Path) -> Result<Declared, Failure> {
    let form = concat!(
        r#"write {"type": "OrderPaid", "versions": [{"schema": {…}}]}; "#,
        "see docs/reference/schemas.md"
    );
    let wrong = |why| Failure::new(Exit::Usage, format!("{}: {why}", path.display())).cure(form);
    file::described(path)?.map_err(wrong)
}

fn sent(declared: &Declared) -> EventSchema {
    RawJson::of(declared).and_then(|json| json.read()).expect("both are the same JSON")
}

fn check_offline(declared: Declared) -> Result<AcceptedSchema, Failure> {
    let versions = declared.after(&Versions::default()).map_err(|refused| {
        let (exit, code) = match refused {
            Refused::Invalid(_) => (Exit::Usage, "bad_schema"),
            _ => (Exit::No, "schema_incompatible"),
        };
        Failure { code: Some(code.into()), ..Failure::new(exit, refused.to_string()) }
    })?;
    let version = versions.last() as u32;
    Ok(AcceptedSchema { event_type: declared.event_type, version, new: version, events_tried: 0 })
}

fn line(accepted: &AcceptedSchema, what: &str) -> String {
    let AcceptedSchema { event_type, version, new, events_tried } = accepted;
    let versions = match new {
        0 => return format!("{event_type}: nothing is new; the latest version is {version}"),
        1 => format!("version {version} is"),
        _ => format!("versions {} to {version} are", version - new + 1),
    };
    match events_tried {
        0 => format!("{event_type}: {versions} {what}"),
        _ => format!("{event_type}: {versions} {what}; stored events tried: {events_tried}"),
    }
}

fn list(SchemaList { schemas }: &SchemaList) -> String {
    if schemas.is_empty() {
        return "no event type has a schema".into();
    }
    let rows = schemas.iter().map(|(name, version)| vec![name.clone(), version.to_string()]);
    table(&["TYPE", "VERSION"], &rows.collect::<Vec<_>>())
}
