//! `POST /v1/read`: the reads of a snapshot, at one moment and without locks.

use std::sync::Arc;

use axum::extract::{Request, State};
use handfast_core::{
    limits::BRANCHES_MAX,
    shard::{self, Saved},
    vote::{Cause, Refusal},
    work::{KeyOp, Param, Rows, Work},
};
use handfast_participants::http::{
    BODY_BYTES_MAX,
    wire::{Found, Read},
};

use super::{Shared, api::Answered};
use crate::http::{
    Problem,
    body::{self, Json},
    codes,
};

pub(super) async fn read(State(shared): State<Arc<Shared>>, request: Request) -> Answered<Found> {
    let Read { work } = body::json(request).await?;
    if work.len() > BRANCHES_MAX {
        let why = format!("`work` has {} items; the limit is {BRANCHES_MAX}", work.len());
        return Err(Problem::new(&codes::WRONG_WORK, why));
    }
    let keys = |work| match work {
        Work::Keys(ops) => Ok(ops),
        _ => Err(Problem::new(&codes::WRONG_WORK, "a shard understands only `keys`")),
    };
    let branches = work.into_iter().map(keys).collect::<Result<Vec<_>, _>>()?;
    Ok(Json(shared.look(move |saved, _| found(saved, &branches)).await?))
}

fn found(saved: &Saved, branches: &[Vec<KeyOp>]) -> Found {
    let (mut results, mut bytes) = (Vec::new(), 0);
    for ops in branches {
        let refusal = match shard::read(saved, ops) {
            Ok(tables) => {
                bytes += least_bytes(&tables);
                if bytes <= BODY_BYTES_MAX {
                    results.push(tables);
                    continue;
                }
                too_much()
            }
            Err(refusal) => refusal,
        };
        return Found { results, refusal: Some(refusal) };
    }
    Found { results, refusal: None }
}

/// How many bytes the tables take as JSON, at least. This bounds the memory of an answer that the
/// node would not read anyway.
fn least_bytes(tables: &[Rows]) -> usize {
    let bytes = |cell: &Param| match cell {
        Param::Text(text) => r#"{"text":""}"#.len() + text.len(),
        Param::Bytes(bytes) => 2 * bytes.len(),
        _ => r#""null""#.len(),
    };
    tables.iter().flat_map(|table| &table.rows).flatten().map(bytes).sum()
}

fn too_much() -> Refusal {
    let message = format!(
        "the branches of a snapshot at one shard may read {BODY_BYTES_MAX} bytes together; read \
         less"
    );
    Refusal { code: "too_much_data".into(), message, cause: Cause::Request }
}
