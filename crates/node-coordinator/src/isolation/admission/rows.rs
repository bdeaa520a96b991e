//! Predicts from a branch's SQL statements or shard operations which rows it will lock. The
//! admission queue uses this to run transactions that want the same row one after the other.
//!
//! A row is named by its table and by the columns that a statement compares with values. The
//! prediction only orders the queue; the database's locks protect the data. A missed row costs a
//! wait in the database. A row that is predicted wrongly would make transactions wait for each
//! other without need, so a statement that is not understood completely predicts nothing.

use std::hash::{BuildHasher as _, Hash, Hasher as _};

use foldhash::quality::FixedState;
use handfast_core::work::{KeyOp, Param, Statement, Work};
use handfast_participants::sql_token::{
    Syntax,
    Token::{self, Literal, Sign, Word},
    tokens,
};

use super::tokens::{find, parenthesis, split, split_once};

/// Most rows, and most features, of one branch.
const ROWS_MAX: usize = 64;
/// Most parentheses around a condition.
const DEPTH_MAX: usize = 8;

/// A row of a database, or a key of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Row {
    /// A hash of its resource and its name.
    pub(super) id: u64,
    /// Whether other readers may lock it at the same time.
    pub(super) is_shared: bool,
}

/// The rows that this work will lock at the resource with this name, and the features of those
/// statements whose rows are not known, for [`super::hidden`].
pub(super) fn of(resource: &str, work: &Work) -> (Vec<Row>, Vec<u64>) {
    let mut scope = hash(resource);
    let mut rows = Vec::new();
    let mut features = Vec::new();
    match work {
        Work::Sql(sql) => {
            let mut all = Vec::with_capacity(32);
            for statement in &sql.statements {
                all.clear();
                let tokens = tokens(&statement.text, Syntax::Guessed).map(|(_, token)| token);
                all.extend(tokens.filter(|token| *token != Sign(';')));
                if changes_settings(&all) {
                    // With another search path or tenant, the same text means other rows.
                    scope = hash((scope, &statement.text, &statement.params));
                }
                let Some(locked) = locked(&all, statement) else {
                    let room = ROWS_MAX - features.len();
                    features.extend(self::features(scope, &all, &statement.params).take(room));
                    continue;
                };
                let locked = locked.into_iter();
                rows.extend(locked.map(|row| Row { id: hash((scope, row.id)), ..row }));
            }
        }
        Work::Keys(ops) => rows.extend(ops.iter().map(|op| {
            let (key, is_shared) = match op {
                KeyOp::Get { key } | KeyOp::Expect { key, .. } => (key, true),
                KeyOp::Put { key, .. } | KeyOp::Add { key, .. } | KeyOp::Delete { key } => {
                    (key, false)
                }
                // A scan is exclusive if the branch also writes into its range. Two such
                // transactions would otherwise deadlock across shards.
                KeyOp::Scan(scan) => {
                    let mut written = ops.iter().filter_map(KeyOp::written);
                    let is_shared = !written.any(|key| key.starts_with(&scan.prefix));
                    return Row { id: hash((scope, "scan", &scan.prefix)), is_shared };
                }
            };
            Row { id: hash((scope, key)), is_shared }
        })),
        Work::Calls(_) | Work::Events(_) => {}
    }
    rows.truncate(ROWS_MAX);
    (rows, features)
}

/// The hashes of a statement without its values, and of each value with its position.
fn features(scope: u64, statement: &[Token], params: &[Param]) -> impl Iterator<Item = u64> {
    let names = statement.iter().filter_map(|token| token.name());
    let shape = names.fold(scope, |shape, name| hash((shape, name)));
    let values = statement.iter().enumerate().filter_map(move |(at, token)| match token {
        Literal(literal) => Some(hash((shape, at, literal))),
        Token::Param(number) => Some(hash((shape, at, params.get(*number)?))),
        _ => None,
    });
    std::iter::once(shape).chain(values)
}

fn changes_settings(statement: &[Token]) -> bool {
    let first = statement.first();
    first.is_some_and(|first| first.is("set"))
        || first.is_some_and(|first| first.is("select"))
            && statement.iter().any(|token| token.is("set_config"))
}

/// The rows that one statement locks; `None` if they are not known.
fn locked(all: &[Token], Statement { params, .. }: &Statement) -> Option<Vec<Row>> {
    let (verb, rest) = all.split_first()?;
    let mut key = Key { params, assigned: Vec::new(), columns: None, list: Vec::new() };
    let mut is_shared = false;
    let table = if verb.is("update") {
        let (table, rest) = split_once(rest, |token| token.is("set"))?;
        let (assignments, condition) = split_once(rest, |token| token.is_any(&["where", "from"]))?;
        rest[assignments.len()].is("where").then_some(())?;
        key.assigned = assigned(assignments);
        key.add_condition(before(condition, "returning"), 0)?;
        table
    } else if verb.is("delete") || verb.is("select") {
        let (_, rest) = split_once(rest, |token| token.is("from"))?;
        let (table, rest) = split_once(rest, |token| token.is("where"))?;
        let mut condition = before(rest, "returning");
        if verb.is("select") {
            (condition, is_shared) = locking_clause(rest)?;
        }
        key.add_condition(condition, 0)?;
        table
    } else if verb.is("insert") {
        key.add_upsert(rest)?
    } else {
        return None;
    };
    let table = table_name(table)?;
    let row = |columns: u64| Row { id: hash((table, columns)), is_shared };
    Some(match key.list.is_empty() {
        true => vec![row(key.columns?)],
        false => key.list.iter().map(|one| row(one ^ key.columns.unwrap_or(0))).collect(),
    })
}

/// The columns and values that select a row.
struct Key<'a> {
    params: &'a [Param],
    /// The columns that the statement changes. A condition on them is a guard, such as
    /// `balance >= $1` or `version = $2`, and does not select the row.
    assigned: Vec<u64>,
    /// The hashes of the columns with their values, combined in any order.
    columns: Option<u64>,
    /// The hashes of a column with each value of its `IN` list.
    list: Vec<u64>,
}

impl Key<'_> {
    fn add(&mut self, column: u64, value: &[Token]) -> Option<()> {
        let value = self.value(value)?;
        *self.columns.get_or_insert(0) ^= hash((column, value));
        Some(())
    }

    /// Adds a conjunction. `None` if a part of it may select rows in another way.
    fn add_condition(&mut self, condition: &[Token], depth: usize) -> Option<()> {
        let widens = |token: Token| token.is_any(&["or", "xor", "between", "limit", "order"]);
        if depth > DEPTH_MAX || find(condition, widens).is_some() {
            return None;
        }
        split(condition, |token| token.is("and")).try_for_each(|part| match parenthesis(part) {
            Some((isolation, [])) => self.add_condition(isolation, depth + 1),
            _ => self.add_comparison(part),
        })
    }

    fn add_comparison(&mut self, part: &[Token]) -> Option<()> {
        let names = part.iter().filter_map(|token| token.name());
        if names.map(hash_name).any(|name| self.assigned.contains(&name)) {
            return Some(());
        }
        let is_negated = part.first()?.is("not");
        match column(&part[usize::from(is_negated)..])? {
            // A flag, or `deleted_at IS NULL`.
            (_, []) => Some(()),
            (_, [is, ..]) if is.is("is") && part.iter().all(is_no_value) => Some(()),
            _ if is_negated => None,
            (column, [Sign('='), value @ ..]) => self.add(column, value),
            (column, [word, list @ ..]) if word.is("in") && self.list.is_empty() => {
                let (values, []) = parenthesis(list)? else { return None };
                let each = items(values).map(|value| Some(hash((column, self.value(value)?))));
                self.list = each.collect::<Option<_>>()?;
                Some(())
            }
            _ => None,
        }
    }

    /// Adds the key of `INTO table (columns) VALUES (values) ON … UPDATE …`; returns the table.
    fn add_upsert<'t, 'a>(&mut self, insert: &'t [Token<'a>]) -> Option<&'t [Token<'a>]> {
        let (_, rest) = split_once(insert, |token| token.is("into"))?;
        let (table, rest) = rest.split_at(find(rest, |token| token == Sign('('))?);
        let (columns, rest) = parenthesis(rest)?;
        let (values, rest) = parenthesis(rest.split_first().filter(|(w, _)| w.is("values"))?.1)?;
        rest.first()?.is_any(&["on", "as"]).then_some(())?;
        let (on, assignments) = split_once(rest, |token| token.is("update"))?;
        // PostgreSQL names the key. Elsewhere it is among the columns that do not change.
        let target = on.get(2..).and_then(parenthesis).map(|(target, _)| assigned(target));
        let changed = assigned(without_first(assignments, "set"));
        for (name, value) in items(columns).zip(items(values)) {
            let (name, _) = column(name)?;
            if target.as_ref().map_or(!changed.contains(&name), |key| key.contains(&name)) {
                self.add(name, value)?;
            }
        }
        Some(table)
    }

    /// The hash of a literal or a parameter, with or without a cast. 7 and '7' are the same.
    fn value(&self, value: &[Token]) -> Option<u64> {
        let text = |text: &str| text.parse::<i64>().map_or_else(|_| hash(text), hash);
        let ([value] | [value, Sign(':'), Sign(':'), Word(_)]) = value else { return None };
        match value {
            Literal(literal) => Some(text(literal)),
            Word(_) if value.is_any(&["true", "false"]) => Some(hash(value.is("true"))),
            Token::Param(number) => match self.params.get(*number)? {
                Param::Int(number) => Some(hash(number)),
                Param::Text(value) => Some(text(value)),
                Param::Bool(value) => Some(hash(value)),
                Param::Bytes(bytes) => Some(hash(bytes)),
                _ => None,
            },
            _ => None,
        }
    }
}

/// The condition of a `SELECT` that waits for its locks, and whether they are shared.
fn locking_clause<'t, 'a>(rest: &'t [Token<'a>]) -> Option<(&'t [Token<'a>], bool)> {
    let (condition, clause) = split_once(rest, |token| token.is_any(&["for", "lock"]))?;
    if clause.iter().any(|token| token.is_any(&["nowait", "skip"])) {
        return None;
    }
    // `FOR KEY SHARE` does not block the usual update.
    clause.first().filter(|first| !first.is("key"))?;
    // ORMs add an order and a limit also if they select one row by its key.
    let condition = before(before(condition, "order"), "limit");
    Some((condition, clause.iter().any(|token| token.is("share"))))
}

/// The hash of the only table that a statement names, without its alias.
fn table_name(table: &[Token]) -> Option<u64> {
    let mut rest = without_first(table, "only");
    let mut name = 0;
    loop {
        name = hash((name, hash_name(rest.first()?.name()?)));
        match &rest[1..] {
            [Sign('.'), after @ ..] => rest = after,
            alias => return (without_first(alias, "as").len() <= 1).then_some(name),
        }
    }
}

/// The hash of the column that the tokens begin with, without its table, and the tokens after it.
fn column<'t, 'a>(mut tokens: &'t [Token<'a>]) -> Option<(u64, &'t [Token<'a>])> {
    while let [_, Sign('.'), rest @ ..] = tokens {
        tokens = rest;
    }
    let (name, rest) = tokens.split_first()?;
    Some((hash_name(name.name()?), rest))
}

/// The columns with which the items of a list begin.
fn assigned(list: &[Token]) -> Vec<u64> {
    items(list).filter_map(|item| Some(column(item)?.0)).collect()
}

fn items<'t, 'a>(list: &'t [Token<'a>]) -> impl Iterator<Item = &'t [Token<'a>]> {
    split(list, |token| token == Sign(','))
}

fn before<'t, 'a>(tokens: &'t [Token<'a>], keyword: &str) -> &'t [Token<'a>] {
    split_once(tokens, |token| token.is(keyword)).map_or(tokens, |(before, _)| before)
}

fn without_first<'t, 'a>(tokens: &'t [Token<'a>], keyword: &str) -> &'t [Token<'a>] {
    tokens.split_first().filter(|(first, _)| first.is(keyword)).map_or(tokens, |(_, rest)| rest)
}

fn is_no_value(token: &Token) -> bool {
    !matches!(token, Literal(_) | Token::Param(_))
}

/// Ignores the case.
fn hash_name(name: &str) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    name.bytes().for_each(|byte| hasher.write_u8(byte.to_ascii_lowercase()));
    hasher.finish()
}

fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

#[cfg(test)]
mod tests;
