//! Parses an expression, and explains the mistakes that people make in one.

use std::{panic, thread};

use cel::{ParseError, parser::Parser};
use handfast_schema::shortened;

use super::{EXPRESSION_BYTES_MAX, Expression, tree};

/// The most levels of brackets, and the most operators that are applied to one another's result.
const DEPTH_MAX: u16 = 32;
/// The parser recurses with large frames, so it does not run on the stack of its caller.
const STACK_BYTES: usize = 64 << 20;

/// What other languages have, and what CEL has instead.
const FOREIGN: [(&str, &str); 13] = [
    ("{{", "names need no braces here: write `input.amount`"),
    ("===", "write `==`"),
    ("!==", "write `!=`"),
    ("<>", "write `!=`"),
    (" and ", "write `&&` for `and`"),
    (" or ", "write `||` for `or`"),
    (" is ", "write `== null` or `!= null`"),
    (" not ", "write `!` for `not`: `!(a in b)`"),
    (" = ", "write `==` to compare"),
    (" & ", "write `&&`"),
    (" | ", "write `||`"),
    ("?.", "ask with `has(a.b)` whether a field is there"),
    ("$", "names need no `$`: write `input.amount`"),
];

pub(super) fn compile(text: &str) -> Result<Expression, String> {
    if text.trim().is_empty() {
        return Err("it is empty".into());
    }
    if text.len() > EXPRESSION_BYTES_MAX {
        return Err(format!("it has {} bytes; the limit is {EXPRESSION_BYTES_MAX}", text.len()));
    }
    check_depth(text)?;
    let compiled = thread::scope(|scope| {
        let parser = thread::Builder::new().stack_size(STACK_BYTES);
        match parser.spawn_scoped(scope, || parse(text)) {
            Ok(parser) => parser.join(),
            // A lack of threads must not abort a transaction whose expression is good.
            Err(_) => panic::catch_unwind(|| parse(text)),
        }
    });
    compiled.unwrap_or_else(|_| Err("it is not an expression in CEL".into()))
}

fn parse(text: &str) -> Result<Expression, String> {
    let parser = Parser::new().max_recursion_depth(DEPTH_MAX).error_recovery_limit(1);
    match parser.parse_with_source_info(text) {
        Ok((parsed, source)) => tree::build(&parsed, &source),
        Err(errors) => Err(explained(text, errors.errors.first())),
    }
}

/// Refuses long runs of signs. The parser does not count them as levels, and its time grows much
/// faster than their length.
fn check_depth(text: &str) -> Result<(), String> {
    let mut signs = 0;
    for c in text.chars().filter(|c| !c.is_whitespace()) {
        signs = if matches!(c, '-' | '!') { signs + 1 } else { 0 };
        if signs > DEPTH_MAX {
            return Err(too_deep());
        }
    }
    Ok(())
}

fn too_deep() -> String {
    format!("it has more than {DEPTH_MAX} levels of brackets or operators")
}

fn explained(text: &str, error: Option<&ParseError>) -> String {
    let Some(ParseError { pos: (line, column), msg, .. }) = error else {
        return "it is not an expression in CEL".into();
    };
    if msg.contains("Recursion limit") || *line == 0 {
        return too_deep();
    }
    let what = match msg.strip_prefix("Syntax error: ") {
        Some(said) if said.contains("input '<EOF>'") || said.ends_with("at '<EOF>'") => {
            "it ends too early".into()
        }
        Some(_) => {
            let line = text.lines().nth(line.unsigned_abs() - 1).unwrap_or_default();
            let rest: String = line.chars().skip(column.unsigned_abs().saturating_sub(1)).collect();
            match rest.trim() {
                "" => "it ends too early".into(),
                rest => format!("unexpected `{}`", shortened(rest.into(), 24)),
            }
        }
        None if msg.contains("has()") => "`has` takes a field: `has(input.coupon)`".into(),
        None if msg.contains("int literal") => {
            "a number this long needs a decimal point: `.0`".into()
        }
        None => shortened(msg.clone(), 100),
    };
    let spaced = format!(" {} ", text.to_lowercase());
    let hint = FOREIGN.iter().find(|(foreign, _)| spaced.contains(foreign));
    let hint = hint.map(|(_, hint)| format!("; {hint}")).unwrap_or_default();
    format!("{}: {what}{hint}", place(line.unsigned_abs(), column.unsigned_abs()))
}

/// A position in an expression, for people. Both numbers begin with 1.
pub(super) fn place(line: usize, column: usize) -> String {
    match line {
        1 => format!("column {column}"),
        _ => format!("line {line}, column {column}"),
    }
}
