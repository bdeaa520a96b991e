//! Lost updates: a value that a step has read is written back later, whatever others did meanwhile.
//!
//! Only the database knows keys and versions, so whatever looks like a protection counts as one.

use handfast_wire::{
    Branch, BranchKind, Call, SagaDefinition, SagaFinding, Statement, template::Name,
};

use super::{
    sql::{Token, Update, condition, tokens},
    warning,
};
use crate::{
    conditions,
    order::{Order, kind},
    template,
};

/// Parts of the names of fields that change with each write.
const VERSIONS: [&str; 6] = ["version", "etag", "revision", "_rev", "updated", "modified"];

pub(super) fn warnings(definition: &SagaDefinition, order: &Order) -> Vec<SagaFinding> {
    if !definition.locks.is_empty() {
        return Vec::new();
    }
    let branches = &definition.branches;
    let found = branches.iter().filter_map(|writer| {
        let uses = template::uses_in_definition(writer).unwrap_or_default();
        let is_used = |read: &Branch| uses.iter().any(|used| used.name.root == read.name);
        branches.iter().enumerate().find_map(|(at, reader)| {
            let is_step = kind(reader) == BranchKind::Step && reader.resource == writer.resource;
            if !is_step || !is_used(reader) || is_read_again(branches, reader) {
                return None;
            }
            let earlier = Vec::from_iter(order.before(at).chain([at]).map(|at| &branches[at]));
            in_sql(reader, writer, &earlier, is_tested(branches, writer))
                .or_else(|| at_service(reader, writer))
        })
    });
    found.collect()
}

fn lost(writer: &Branch, reader: &Branch, what: &str, better: &str) -> SagaFinding {
    let message = format!(
        "it overwrites {what} with what {} has read earlier: what another run writes between the \
         two is lost",
        reader.name
    );
    warning("lost_update", Some(writer), message, format!("{better}; or give the saga `locks`"))
}

fn unchecked(writer: &Branch, reader: &Branch, what: &str) -> SagaFinding {
    let message = format!(
        "if another run has written since {} has read {what}, its `UPDATE` finds no row, and the \
         run goes on as if it had",
        reader.name
    );
    warning("lost_update", Some(writer), message, "give the statement `rows: 1`")
}

/// Whether a condition compares a field that a step has read with the same field of another step.
fn is_read_again(branches: &[Branch], reader: &Branch) -> bool {
    branches.iter().flat_map(conditions::of).flatten().any(|condition| {
        let reads = condition.expression.reads();
        let others = || reads.iter().filter(|it| it.root != reader.name && it.root != Name::INPUT);
        let mut own = reads.iter().filter(|it| it.root == reader.name && !it.path.is_empty());
        own.any(|own| others().any(|other| other.path == own.path))
    })
}

/// Whether a condition looks at a branch's output, which tells how many rows it has changed.
fn is_tested(branches: &[Branch], writer: &Branch) -> bool {
    let mut all = branches.iter().flat_map(conditions::of).flatten();
    all.any(|condition| condition.expression.reads().iter().any(|it| it.root == writer.name))
}

/// The statements of a step's `do`.
fn done(step: &Branch) -> impl Iterator<Item = &Statement> {
    step.statements().filter(|(field, _)| *field == "do").map(|(_, statement)| statement)
}

/// The columns of a step's output that are parameters among these tokens.
fn taken<'t>(tokens: &'t [Token<'_>], reader: &'t Branch) -> impl Iterator<Item = &'t str> {
    tokens.iter().filter_map(|token| match token {
        Token::Param(Some(name)) if name.root == reader.name => name.path.last().copied(),
        _ => None,
    })
}

/// Whether a condition compares more than a key with what was read, or compares a version.
fn compares(condition: &[Token<'_>], reader: &Branch) -> bool {
    let is_key = |column: &str| column == "id" || column.ends_with("_id");
    taken(condition, reader).any(|column| !is_key(column))
        || condition.iter().any(|token| matches!(token, Token::Word(word) if is_version(word)))
}

fn is_version(name: &str) -> bool {
    VERSIONS.iter().any(|part| name.to_lowercase().contains(part))
}

fn in_sql(
    reader: &Branch,
    writer: &Branch,
    earlier: &[&Branch],
    is_tested: bool,
) -> Option<SagaFinding> {
    // The field in which a statement has compared, and would have aborted the later ones.
    let mut guarded = "";
    for (field, statement) in writer.statements() {
        let tokens = tokens(statement);
        if statement.2.rows.is_some() && compares(condition(&tokens), reader) {
            guarded = field;
        }
        let Some(update) = Update::of(&tokens) else { continue };
        let is_compared = compares(update.condition, reader);
        // An undo may well leave alone what another run has changed.
        if guarded == field || is_compared && (is_tested || field == "undo") {
            continue;
        }
        let table = update.table;
        let is_lost = |(column, value): &&(&str, &[Token<'_>])| {
            !value.iter().any(|token| token.is(column))
                && taken(value, reader).any(|output| has_read(reader, table, column, output))
                && (is_compared || !update.tests_and_sets(column))
                && !earlier.iter().any(|step| takes_lock(step, table, column))
        };
        if let Some((column, _)) = update.sets.iter().find(is_lost) {
            if is_compared {
                return Some(unchecked(writer, reader, &format!("{table}.{column}")));
            }
            let better = format!(
                "change it in place, as in `SET {column} = {column} - …`; or compare a version or \
                 the value that was read in `WHERE`, with `rows: 1`"
            );
            return Some(lost(writer, reader, &format!("{table}.{column}"), &better));
        }
    }
    None
}

/// Whether this field of a step's output comes from a column of a table.
fn has_read(reader: &Branch, table: &str, column: &str, output: &str) -> bool {
    done(reader).map(tokens).any(|tokens| {
        let has = |word| tokens.iter().any(|token| token.is(word));
        let alias = tokens.windows(2).position(|pair| pair[0].is("as") && pair[1].is(output));
        let is_made_of = |at: usize| {
            let is_within = |token: &&Token<'_>| {
                **token != Token::Sign(',') && !token.is("select") && !token.is("returning")
            };
            tokens[..at].iter().rev().take_while(is_within).any(|token| token.is(column))
        };
        has(table) && alias.map_or(output.eq_ignore_ascii_case(column), is_made_of)
    })
}

/// Whether a step takes a semantic lock: it marks the row, or inserts into a table of locks.
fn takes_lock(step: &Branch, table: &str, column: &str) -> bool {
    done(step).map(tokens).any(|tokens| match &tokens[..] {
        [first, rest @ ..] if first.is("insert") => {
            let mut name = rest.iter().take_while(|token| **token != Token::Sign('('));
            name.any(|token| matches!(token, Token::Word(word) if word.contains("lock")))
        }
        _ => Update::of(&tokens).is_some_and(|it| it.table == table && it.tests_and_sets(column)),
    })
}

/// A `PUT` or `PATCH` to where a `GET` has read, with its values and without a precondition.
fn at_service(reader: &Branch, writer: &Branch) -> Option<SagaFinding> {
    fn target(call: &Call) -> Option<(&str, &str)> {
        call.call.split('?').next()?.split_once(' ')
    }
    let ("GET", path) = target(reader.act.as_ref()?)? else { return None };
    let uses = template::uses_in_definition(writer).unwrap_or_default();
    let is_lost = |(field, call): &(&str, &Option<Call>)| {
        let Some(call) = call else { return false };
        let own = || uses.iter().filter(|it| it.field == *field && it.name.root == reader.name);
        let is_key = |name: &Name<'_>| name.path.last() == Some(&"id");
        matches!(target(call), Some(("PUT" | "PATCH", to)) if to == path)
            && own().any(|used| !is_key(&used.name))
            && !own().any(|used| used.name.path.iter().any(|part| is_version(part)))
            && !call.headers.keys().any(|name| name.to_lowercase().starts_with("if-"))
    };
    [("do", &writer.act), ("undo", &writer.undo)].into_iter().find(is_lost)?;
    let better = "send the version that was read, as in `If-Match`; or send the change, not its \
                  result";
    Some(lost(writer, reader, path, better))
}
