//! Parameters on their way to PostgreSQL.
//!
//! They travel as text and the server reads them as the types it inferred, so every type works.

use std::fmt::{self, Write};

use bytes::{BufMut, BytesMut};
use handfast_core::{
    vote::Cause::Request,
    work::{Param, Statement as Asked},
};
use serde_json::value::RawValue;
use tokio_postgres::{
    Statement,
    types::{Format, IsNull, Kind, ToSql, Type, to_sql_checked},
};

use super::{
    errors::Fault,
    values::{Failure, base, is_real, is_returned, is_text, is_whole},
};
use crate::{
    refusal,
    sql::{
        excerpt,
        token::{Syntax, Token, tokens},
        usage::Usage,
    },
    template_value::{TemplateValue, as_bytes, as_list},
};

/// The most dimensions of an array.
const DIMENSIONS_MAX: usize = 6;

/// Checks parameters and returned columns against the types that the server inferred.
pub(super) fn check_types(ask: &Asked, known: &Statement) -> Result<(), Fault> {
    let (wanted, given) = (known.params().len(), ask.params.len());
    if wanted != given {
        return Err(refused(ask, &format!("{wanted} parameters are wanted, {given} given")));
    }
    for ((ty, param), at) in known.params().iter().zip(&ask.params).zip(1..) {
        if let Some(value) = TemplateValue::of(param) {
            check_template_value(ask, at, value, ty)?;
            continue;
        }
        let Some((is, wanted)) = misfit(param, ty) else { continue };
        let (verb, cure) = match (param, element(ty)) {
            (Param::List(_), None) => ("is", format!("compare with `= ANY(${at})`")),
            (Param::List(_), Some(_)) => ("holds", "send such values as strings".into()),
            (_, Some(_)) => ("is", "send a list".into()),
            (_, None) => ("is", "send it as a string".into()),
        };
        return Err(refused(ask, &format!("${at} {verb} {is}, but {wanted} is wanted ({cure})")));
    }
    let odd = known.columns().iter().find(|column| !is_returned(column.type_()));
    if let Some(odd) = odd.filter(|_| ask.returns) {
        let (name, ty) = (odd.name(), odd.type_().name());
        let message = format!("column `{name}` is of type {ty}; return `{name}::text` instead");
        return Err(Fault::ours(refusal::RESULT_TYPE, Request, message));
    }
    Ok(())
}

/// Refuses a value that the server would read without an error, but not as it is meant. `number`
/// is that of its parameter.
fn check_template_value(
    ask: &Asked,
    number: usize,
    value: TemplateValue<'_>,
    ty: &Type,
) -> Result<(), Fault> {
    let takes_any_text = |ty| is_text(base(ty)) && !is_json(base(ty)) || *base(ty) == Type::BYTEA;
    let (usage, name) = (|| usage(&ask.text, number), ty.name());
    let what = match (value, element(ty)) {
        (TemplateValue::Timestamp { local, offset: None }, _) if *base(ty) == Type::TIMESTAMPTZ => {
            format!("is the TIMESTAMP {local}, whose offset is not known (pass UNIX_TIMESTAMP(…))")
        }
        (TemplateValue::Timestamp { .. }, _) => return Ok(()),
        (TemplateValue::Json(json), None) => {
            if !takes_any_text(ty) || bytes(json, ty).is_some() || usage().takes(json) {
                return Ok(());
            }
            let is = if json.starts_with('[') { "a list" } else { "an object" };
            format!("is {is}, but {name} is wanted (compare a list with `= ANY(${number})`)")
        }
        (TemplateValue::Json(json), Some(element)) => {
            if !takes_any_text(element) || as_list(json).is_some() || usage() == Usage::Document {
                return Ok(());
            }
            format!("holds objects, but {} is wanted (pass a list of values)", element.name())
        }
    };
    Err(refused(ask, &format!("${number} {what}")))
}

/// The strictest use of the parameter with this number.
fn usage(text: &str, number: usize) -> Usage {
    let tokens: Vec<_> = tokens(text, Syntax::Postgres).map(|(_, token)| token).collect();
    let is_it = |at: &usize| tokens[*at] == Token::Param(number - 1);
    let uses = (0..tokens.len()).filter(is_it).map(|at| Usage::of(&tokens, at));
    uses.max().unwrap_or(Usage::Document)
}

/// The bytes of `{"bytes": …}`, if the type takes bytes.
fn bytes(json: &str, ty: &Type) -> Option<Vec<u8>> {
    (*base(ty) == Type::BYTEA).then(|| as_bytes(json)).flatten()
}

/// A template's value as what this type reads.
fn resolved(value: TemplateValue<'_>, ty: &Type) -> Param {
    match value {
        TemplateValue::Timestamp { local, offset: Some(offset) }
            if *base(ty) == Type::TIMESTAMPTZ =>
        {
            Param::Text(format!("{local}{offset}"))
        }
        TemplateValue::Json(json) => {
            let of_bytes = element(ty).filter(|element| *base(element) == Type::BYTEA);
            let binary = of_bytes.and_then(|_| as_list(json));
            let binary = binary.or_else(|| bytes(json, ty).map(Param::Bytes));
            binary.unwrap_or_else(|| Param::Text(json.into()))
        }
        _ => Param::Text(value.text().into()),
    }
}

/// Fails if the server infers other types of parameters now than when the statement was cached.
pub(super) fn check_unchanged(
    ask: &Asked,
    cached: &Statement,
    parsed: Result<Statement, Fault>,
) -> Result<(), Fault> {
    let is_same = match parsed {
        // The driver met a type that is new to it, and could not look it up in the failed block.
        Err(fault) if fault.state() == "25P02" => false,
        parsed => cached.params().iter().map(Type::oid).eq(parsed?.params().iter().map(Type::oid)),
    };
    match is_same {
        true => Ok(()),
        false => Err(refused(ask, "the types of the parameters were changed")),
    }
}

fn refused(ask: &Asked, what: &str) -> Fault {
    Fault::ours(refusal::SQL_PARAMETER, Request, format!("{what}, by: {}", excerpt(&ask.text)))
}

/// Whether the server reads the parameter as this type without changing or refusing it.
pub(super) fn is_exact(param: &Param, ty: &Type) -> bool {
    match (param, ty) {
        (Param::Null, &Type::INT2 | &Type::INT4 | &Type::INT8 | &Type::TEXT | &Type::VARCHAR)
        | (Param::Bool(_), &Type::BOOL)
        | (Param::Int(_), &Type::INT8 | &Type::NUMERIC)
        | (Param::Text(_), &Type::TEXT | &Type::VARCHAR)
        | (Param::Bytes(_), &Type::BYTEA) => true,
        (Param::Int(number), &Type::INT4) => i32::try_from(*number).is_ok(),
        (Param::Int(number), &Type::INT2) => i16::try_from(*number).is_ok(),
        _ => false,
    }
}

/// What the value is, and the name of the type that cannot take it. Text goes for every type: it is
/// how decimals, dates and the like are written, and the server checks it.
fn misfit<'a>(param: &Param, wanted: &'a Type) -> Option<(&'static str, &'a str)> {
    let ty = base(wanted);
    let takes_text = is_text(ty) || is_json(ty);
    let (name, fits) = match param {
        Param::Null | Param::Text(_) => return None,
        Param::Bool(_) => ("a truth value", *ty == Type::BOOL || takes_text),
        Param::Int(_) => ("a whole number", is_whole(ty) || is_real(ty) || takes_text),
        Param::Real(_) => ("a floating-point number", is_real(ty) || takes_text),
        Param::Bytes(_) => ("bytes", *ty == Type::BYTEA),
        // The runtime puts the value in its place before the branch is called.
        Param::Output(_) => ("an output that is not known", false),
        Param::List(items) => match element(ty) {
            None if !is_json(ty) => ("a list", false),
            element => {
                return items.iter().find_map(|item| match item {
                    Param::List(_) => misfit(item, wanted),
                    _ => misfit(item, element.unwrap_or(wanted)),
                });
            }
        },
    };
    (!fits).then_some((name, wanted.name()))
}

fn is_json(ty: &Type) -> bool {
    [Type::JSON, Type::JSONB].contains(ty)
}

/// The type of the elements, if this is an array.
fn element(ty: &Type) -> Option<&Type> {
    match base(ty).kind() {
        Kind::Array(element) => Some(element),
        _ => None,
    }
}

/// A parameter to bind.
pub(super) struct Bound<'a>(pub(super) &'a Param);

/// Values never reach a log, which the driver writes with this.
impl fmt::Debug for Bound<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("…")
    }
}

impl ToSql for Bound<'_> {
    fn to_sql(&self, ty: &Type, out: &mut BytesMut) -> Result<IsNull, Failure> {
        if let Some(value) = TemplateValue::of(self.0) {
            return Bound(&resolved(value, ty)).to_sql(ty, out);
        }
        let is_array = element(ty).is_some();
        match self.0 {
            Param::Null => return Ok(IsNull::Yes),
            Param::Bytes(bytes) => out.put_slice(bytes),
            Param::Text(text) => match is_array.then(|| json_list(text, 0)).flatten() {
                Some(list) => write_value(&list, false, out)?,
                None => out.put_slice(text.as_bytes()),
            },
            other => write_value(other, !is_array, out)?,
        }
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    fn encode_format(&self, ty: &Type) -> Format {
        let is_bytes = match TemplateValue::of(self.0) {
            Some(value) => bytes(value.text(), ty).is_some(),
            None => matches!(self.0, Param::Bytes(_)),
        };
        if is_bytes { Format::Binary } else { Format::Text }
    }

    to_sql_checked!();
}

/// Writes a value as it stands in JSON, or in the text of an array.
fn write_value(param: &Param, as_json: bool, out: &mut impl Write) -> Result<(), Failure> {
    match param {
        Param::Null => out.write_str("null")?,
        Param::Bool(truth) => write!(out, "{truth}")?,
        Param::Int(number) => write!(out, "{number}")?,
        // The `Debug` form is the shortest that reads back as the same number.
        Param::Real(number) => write!(out, "{:?}", f64::from(*number))?,
        Param::Text(text) if as_json => out.write_str(&serde_json::to_string(text)?)?,
        Param::Text(text) => {
            write!(out, "\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))?;
        }
        Param::Bytes(bytes) => {
            out.write_str(r#""\\x"#)?;
            bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}"))?;
            out.write_char('"')?;
        }
        Param::Output(name) => return Err(format!("the output `{name}` is not known").into()),
        Param::List(items) => {
            out.write_char(if as_json { '[' } else { '{' })?;
            for (at, item) in items.iter().enumerate() {
                out.write_str(if at == 0 { "" } else { "," })?;
                write_value(item, as_json, out)?;
            }
            out.write_char(if as_json { ']' } else { '}' })?;
        }
    }
    Ok(())
}

/// Reads a list in JSON, which is how the output of a step comes. No text of an array is valid
/// JSON. Numbers stay text, with all their digits.
fn json_list(text: &str, depth: usize) -> Option<Param> {
    let items: Vec<&RawValue> =
        serde_json::from_str(text).ok().filter(|_| depth < DIMENSIONS_MAX)?;
    let item = |item: &RawValue| match item.get().as_bytes().first()? {
        b'n' => Some(Param::Null),
        b'"' => serde_json::from_str(item.get()).ok().map(Param::Text),
        b'[' => json_list(item.get(), depth + 1),
        _ => Some(Param::Text(item.get().into())),
    };
    items.into_iter().map(item).collect::<Option<_>>().map(Param::List)
}
