//! Makes a branch refuse an outdated fencing token, so that a caller that has lost its lock can no
//! longer write. `Rules::work` turns the branch's `fence` into ordinary work, which depends on the
//! resource:
//!
//! | resource | the fence becomes |
//! |---|---|
//! | database | the first statement; of a step or delivery, that of `do` |
//! | shard | the first two operations |
//! | service | a header of `do` and `try` |
//! | event store | a check of the append |
//!
//! So the log, repeated runs and restarts know nothing of fences. What undoes, confirms or cancels
//! has none: it must succeed, whoever holds the lock by then.

use handfast_core::{
    limits::KEY_BYTES_MAX,
    plan::Calls,
    work::{KeyOp, Param, Sql, Statement, Value, Work},
};
use handfast_node_base::{
    config::BranchContent,
    problem::{Problem, codes},
};
use handfast_wire::{
    self as wire, Fence,
    fence::{self, Dialect, TOKEN_MAX},
};

/// The longest name of a lock, in bytes. The tables of fences have room for it.
const LOCK_BYTES_MAX: usize = 256;
/// A shard keeps the newest token of a lock under this prefix and the lock's name.
const KEY_PREFIX: &str = "handfast_fence/";

/// Checks a fence, and returns its token.
pub(super) fn token(Fence { lock, token }: &Fence) -> Result<i64, Problem> {
    if !(1..=LOCK_BYTES_MAX).contains(&lock.len()) || lock.contains(char::is_control) {
        return wrong(format!(
            "`fence.lock` is {lock:?}; it needs 1 to {LOCK_BYTES_MAX} bytes without control \
             characters"
        ));
    }
    let number = i64::try_from(*token).ok().filter(|_| (1..=TOKEN_MAX).contains(token));
    let out_of_range = || format!("`fence.token` is {token}; the range is 1 to {TOKEN_MAX}");
    number.map_or_else(|| wrong(out_of_range()), Ok)
}

fn wrong<T>(detail: String) -> Result<T, Problem> {
    Err(Problem::new(&codes::WRONG_SHAPE, detail))
}

/// Adds the check of the fencing token to the work of a branch.
pub(super) fn guarded(
    mut work: Work,
    (fence, number): (&Fence, i64),
    speaks: BranchContent,
) -> Result<Work, Problem> {
    let lock = &fence.lock;
    let guard = |sql: &mut Sql, dialect| {
        let mut params = vec![Param::Text(lock.clone()), Param::Int(number)];
        if dialect == Dialect::Mysql {
            params.push(Param::Int(number));
        }
        let text = fence::statement(dialect).into();
        sql.statements.insert(0, Statement { text, params, ..Statement::default() });
    };
    match (&mut work, speaks) {
        (Work::Sql(sql), BranchContent::Sql(dialect)) => guard(sql, dialect),
        (Work::Calls(calls), BranchContent::Sql(dialect)) => {
            calls.act.sql.iter_mut().for_each(|sql| guard(sql, dialect));
        }
        (Work::Keys(ops), _) => {
            let key = format!("{KEY_PREFIX}{lock}");
            if key.len() > KEY_BYTES_MAX {
                return wrong(format!(
                    "`fence.lock` is {} bytes too long",
                    key.len() - KEY_BYTES_MAX
                ));
            }
            // Adding nothing changes nothing, but the bound refuses a newer token.
            let check = KeyOp::Add { key: key.clone(), by: 0, min: None, max: Some(number) };
            ops.splice(..0, [check, KeyOp::Put { key, value: Value::Int(number) }]);
        }
        (Work::Calls(calls), _) => {
            calls.act.headers.push((Fence::HEADER.into(), fence.header()));
        }
        // The append has it already.
        (Work::Events(_), _) => {}
        (Work::Sql(_), _) => unreachable!("only databases take statements"),
    }
    Ok(work)
}

/// Keeps the fence of a call that an edit replaces, unless the edit has one.
pub(super) fn keep_after_edit(edited: &mut Work, before: &Calls) {
    let fence = |calls: &Calls| {
        let mut headers = calls.act.headers.iter();
        headers.find(|(name, _)| name.eq_ignore_ascii_case(Fence::HEADER)).cloned()
    };
    let guard = |calls: &Calls| {
        let guards = [Dialect::Postgres, Dialect::Mysql].map(fence::statement);
        calls.act.sql.as_ref()?.statements.first().filter(|it| guards.contains(&&*it.text)).cloned()
    };
    let Work::Calls(calls) = edited else { return };
    if fence(calls).is_none() {
        calls.act.headers.extend(fence(before));
    }
    if let (None, Some(guard), Some(sql)) = (guard(calls), guard(before), &mut calls.act.sql) {
        sql.statements.insert(0, guard);
    }
}

/// Refuses a fence in the definition of a saga: its token would be the same in every run.
pub(super) fn check_not_in_saga(branch: &wire::Branch) -> Result<(), Problem> {
    if branch.fence.is_none() {
        return Ok(());
    }
    let detail = "a saga has no `fence`: each run would come with the same fencing token";
    let cure = "Let the saga's statements and headers use the token from the `input`; \
                docs/reference/fences.md shows how.";
    Err(Problem::new(&codes::WRONG_WORK, detail).cure(cure))
}
