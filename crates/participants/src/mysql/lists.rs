//! Lists as parameters. These servers have no arrays, so `IN (?)` gets a placeholder for each item.

use std::borrow::Cow;

use handfast_core::{
    vote::{Cause::Request, Refusal},
    work::{Param, Statement},
};

use crate::{
    refusal::{self, refusal},
    sql::{
        excerpt,
        token::{
            Token::{self, Sign},
            mysql_tokens,
        },
        usage::Usage,
    },
    template_value::{TemplateValue, as_list},
};

/// The most parameters of a prepared statement.
const PARAMS_MAX: usize = 65_535;

const NO_VALUES: &str = "`IN (?)` needs a value or a list of values, and its template gives an \
    object or a list of objects; use JSON_TABLE for those";
const COMPARED: &str = "a template gives a list or an object, which would be compared as one \
    text; write `IN (?)` to compare with its items, or read it with a JSON function";

/// The statement with the items of its lists as parameters of their own. A list or object from a
/// template that is not compared becomes JSON text.
///
/// # Errors
/// A list is not the only content of an `IN (…)`, or the items are too many.
pub(super) fn expand(
    statement: &Statement,
    backslash: bool,
) -> Result<Cow<'_, Statement>, Refusal> {
    let Statement { text, params, .. } = statement;
    if !params.iter().any(|param| matches!(param, Param::List(_))) {
        return Ok(Cow::Borrowed(statement));
    }
    let refused = |what: &str| {
        refusal(refusal::SQL_PARAMETER, Request, format!("{what}, in: {}", excerpt(text)))
    };
    let (places, tokens): (Vec<_>, Vec<_>) = mysql_tokens(text, backslash).unzip();
    let marks: Vec<_> =
        (0..tokens.len()).filter(|&at| matches!(tokens[at], Token::Param(_))).collect();
    if marks.len() != params.len() {
        let (wanted, given) = (marks.len(), params.len());
        return Err(refused(&format!("{wanted} parameters are wanted, {given} given")));
    }
    let (mut expanded, mut done) = (Statement::default(), 0);
    for (at, param) in marks.into_iter().zip(params) {
        let is_in = matches!(tokens[..at], [.., word, Sign('(')] if word.is("IN"))
            && tokens.get(at + 1) == Some(&Sign(')'));
        let param = match TemplateValue::of(param).map(TemplateValue::text) {
            Some(json) if is_in => as_list(json).ok_or_else(|| refused(NO_VALUES))?,
            Some(json) if Usage::of(&tokens, at).takes(json) => Param::Text(json.into()),
            Some(_) => return Err(refused(COMPARED)),
            None => param.clone(),
        };
        if let Param::List(items) = &param {
            if !is_in {
                return Err(refused("a list is allowed only in `IN (?)`; send JSON as a string"));
            }
            expanded.text += &text[done..places[at]];
            done = places[at] + 1;
            match items.is_empty() {
                // `IN ()` is no SQL, and `NOT IN (NULL)` is never true.
                true => expanded.text += "SELECT NULL FROM DUAL WHERE FALSE",
                false => write_items(items, &mut expanded),
            }
        } else {
            expanded.params.push(param);
        }
    }
    expanded.text += &text[done..];
    if expanded.params.len() > PARAMS_MAX {
        return Err(refused(&format!(
            "there are more than {PARAMS_MAX} parameters and list items"
        )));
    }
    Ok(Cow::Owned(expanded))
}

/// A list in the list is a row, for `(a, b) IN (?)`.
fn write_items(items: &[Param], to: &mut Statement) {
    for (at, item) in items.iter().enumerate() {
        to.text += if at == 0 { "" } else { "," };
        if let Param::List(row) = item {
            to.text.push('(');
            write_items(row, to);
            to.text.push(')');
        } else {
            to.text.push('?');
            to.params.push(item.clone());
        }
    }
}
