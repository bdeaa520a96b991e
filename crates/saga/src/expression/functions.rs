//! The operators and functions of expressions.

use std::cmp::Ordering;

use cel::common::ast::operators as op;
use chrono::DateTime;

use super::{
    Stop,
    evaluate::Run,
    nearest,
    number::Number,
    rounding::{self, RoundingMode},
    times::{self, duration, timestamp},
    value::{NOT_KEPT, Value, has_field},
    zones::part_of_time,
};
use crate::guesses::amounts::{is_amount, is_number, is_same_amount, is_written_amount};

/// An operator or function. `a.f(b)` is the same as `f(a, b)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    Not,
    Negate,
    Add,
    /// `+` with a side that is meant as a text, so that it also joins amounts.
    AddTexts,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    /// `==` if true, `!=` if false.
    Equal(bool),
    /// The same between two results of `string`, so that it also compares amounts as texts.
    EqualTexts(bool),
    /// Whether the order of two values is this one, or whether it is not.
    Order(Ordering, bool),
    /// As `Order`, between two results of `string`, which are texts whatever they look like.
    OrderTexts(Ordering, bool),
    In,
    Size,
    Sum,
    Contains,
    StartsWith,
    EndsWith,
    LowerAscii,
    UpperAscii,
    Trim,
    Split,
    Join,
    UrlDecode,
    Last,
    /// `round`, `floor` and `ceil`, each with the mode that it has unless another is given.
    Round(RoundingMode),
    Fixed,
    Abs,
    /// `min` for less, `max` for greater.
    Extreme(Ordering),
    Int,
    Double,
    String,
    Json,
    /// A text between single quotes, in which each such quote is doubled, as in OData and SQL.
    SingleQuoted,
    /// It changes no value, but tells a template not to escape it.
    Raw,
    Timestamp,
    Duration,
    /// A part of a timestamp, or a duration in a unit.
    PartOfTime(&'static str),
}

/// The name of each, and the number of its arguments.
const FUNCTIONS: [(&str, usize, Function); 34] = [
    (op::LOGICAL_NOT, 1, Function::Not),
    (op::NEGATE, 1, Function::Negate),
    (op::ADD, 2, Function::Add),
    (op::SUBSTRACT, 2, Function::Subtract),
    (op::MULTIPLY, 2, Function::Multiply),
    (op::DIVIDE, 2, Function::Divide),
    (op::MODULO, 2, Function::Remainder),
    (op::EQUALS, 2, Function::Equal(true)),
    (op::NOT_EQUALS, 2, Function::Equal(false)),
    (op::LESS, 2, Function::Order(Ordering::Less, true)),
    (op::LESS_EQUALS, 2, Function::Order(Ordering::Greater, false)),
    (op::GREATER, 2, Function::Order(Ordering::Greater, true)),
    (op::GREATER_EQUALS, 2, Function::Order(Ordering::Less, false)),
    (op::IN, 2, Function::In),
    ("size", 1, Function::Size),
    ("sum", 1, Function::Sum),
    ("contains", 2, Function::Contains),
    ("startsWith", 2, Function::StartsWith),
    ("endsWith", 2, Function::EndsWith),
    ("lowerAscii", 1, Function::LowerAscii),
    ("upperAscii", 1, Function::UpperAscii),
    ("trim", 1, Function::Trim),
    ("split", 2, Function::Split),
    ("last", 1, Function::Last),
    ("abs", 1, Function::Abs),
    ("urlDecode", 1, Function::UrlDecode),
    ("int", 1, Function::Int),
    ("double", 1, Function::Double),
    ("string", 1, Function::String),
    ("json", 1, Function::Json),
    ("singleQuoted", 1, Function::SingleQuoted),
    ("raw", 1, Function::Raw),
    ("timestamp", 1, Function::Timestamp),
    ("duration", 1, Function::Duration),
];

/// The functions with optional arguments: the least and the most that each takes, and an example.
const WITH_OPTIONS: [(&str, usize, usize, Function, &str); 7] = [
    ("round", 1, 3, Function::Round(RoundingMode::HalfUp), "round(a, 2, \"half_even\")"),
    ("floor", 1, 2, Function::Round(RoundingMode::Floor), "floor(a, 2)"),
    ("ceil", 1, 2, Function::Round(RoundingMode::Ceiling), "ceil(a, 2)"),
    ("fixed", 2, 3, Function::Fixed, "fixed(a, 2)"),
    ("min", 1, usize::MAX, Function::Extreme(Ordering::Less), "min(a, b)"),
    ("max", 1, usize::MAX, Function::Extreme(Ordering::Greater), "max(a, b)"),
    ("join", 1, 2, Function::Join, "[a, b].join(\"-\")"),
];

/// They take a zone as an optional second argument.
const PARTS_OF_TIMES: [&str; 10] = [
    "getFullYear",
    "getMonth",
    "getDate",
    "getDayOfMonth",
    "getDayOfWeek",
    "getDayOfYear",
    "getHours",
    "getMinutes",
    "getSeconds",
    "getMilliseconds",
];

/// What is not a call once it is written correctly, with an example of each.
const FORMS: [(&str, &str); 7] = [
    ("has", "has(input.coupon)"),
    ("matches", "input.code.matches(\"^[A-Z]+$\")"),
    ("all", "input.items.all(i, i.count > 0)"),
    ("exists", "input.items.exists(i, i.count > 0)"),
    ("exists_one", "input.items.exists_one(i, i.count > 0)"),
    ("map", "input.items.map(i, i.count)"),
    ("filter", "input.items.filter(i, i.count > 0)"),
];

const READ_NUMBER: &str = "; `double(…)` reads a number from a text";
const ADDS_TEXTS: &str = "`+` has two numbers that are texts: add them with `double(a) + \
                          double(b)`, or join them with `string(a) + string(b)`";
const COMPARES_TEXTS: &str = "it compares two texts that are the same number, written differently: \
                              write `double(a) == double(b)`, or `string(a) == string(b)` for \
                              their characters";
const NOT_A_NUMBER: &str = "a text is not a number; remove any currency and separators, as in \
                            `double(a.split(',').join())` for `1,000.00`";

/// The steps that an operation on times costs.
const TIME_STEPS: usize = 64;

impl Function {
    /// The function with this name and so many arguments. The error says what may be meant.
    pub(super) fn named(name: &str, args: usize) -> Result<Self, String> {
        match WITH_OPTIONS.iter().find(|(known, ..)| *known == name) {
            Some(&(_, least, most, it, _)) if (least..=most).contains(&args) => return Ok(it),
            Some((.., example)) => {
                return Err(format!("`{name}` is written like this: `{example}`"));
            }
            None => {}
        }
        let parts = PARTS_OF_TIMES.map(|part| (part, args.clamp(1, 2), Self::PartOfTime(part)));
        let mut all = FUNCTIONS.iter().chain(&parts);
        match all.clone().find(|(known, ..)| *known == name) {
            Some((_, wanted, function)) if *wanted == args => return Ok(*function),
            Some((_, 1, _)) => return Err(format!("`{name}` takes one value, not {args}")),
            Some(_) => return Err(format!("`{name}` takes two values: `a.{name}(b)`")),
            None => {}
        }
        if let Some((_, example)) = FORMS.iter().find(|(form, _)| *form == name) {
            return Err(format!("`{name}` is written like this: `{example}`"));
        }
        let names = all.by_ref().map(|(known, ..)| *known).chain(FORMS.map(|(form, _)| form));
        let names = names.chain(WITH_OPTIONS.map(|(known, ..)| known));
        let meant = match name {
            "len" | "length" | "count" => Some("size"),
            "includes" => Some("contains"),
            "any" | "some" => Some("exists"),
            "float" | "decimal" | "number" => Some("double"),
            "toFixed" | "format" => Some("fixed"),
            "ceiling" => Some("ceil"),
            "now" => return Err("an expression has no clock: pass the time in the input".into()),
            _ => nearest(name, names.filter(|known| known.starts_with(char::is_alphabetic))),
        };
        let meant = meant.map(|meant| format!("; did you mean `{meant}`?")).unwrap_or_default();
        Err(format!("there is no function `{name}`{meant}"))
    }

    pub(super) fn gives_bool(self) -> bool {
        use Function::{Contains, EndsWith, Equal, EqualTexts, In, Not, Order, StartsWith};
        matches!(self, Not | Equal(_) | EqualTexts(_) | Order(..) | In)
            || matches!(self, Self::OrderTexts(..) | Contains | StartsWith | EndsWith)
    }

    pub(super) fn apply(self, args: &[Value], run: &mut Run<'_>) -> Result<Value, Stop> {
        use Value::{Bool, List, Object, Text};
        Ok(match (self, args) {
            (Self::Not, [Bool(truth)]) => Bool(!truth),
            (Self::Equal(wanted), [a, b]) => Bool(equal(a, b, run)? == wanted),
            (Self::Order(order, wanted), [a, b]) => Bool((compare(a, b, run)? == order) == wanted),
            (Self::OrderTexts(order, wanted), [Text(a), Text(b)]) => {
                Bool((compare_texts(a, b, run)? == order) == wanted)
            }
            (Self::In, [a, List(items)]) => {
                Bool(run.until(true, items.iter(), |run, item| equal(a, item, run))?)
            }
            (Self::In, [Text(key), Object(fields)]) => Bool(fields.contains_key(&**key)),
            (Self::In, [Text(key), Value::Part(fields)]) => Bool(has_field(fields, key)?),
            (Self::Size, [Text(text)]) => Number::whole(text.chars().count()).into(),
            (Self::Size, [List(items)]) => Number::whole(items.len()).into(),
            (Self::Size, [Object(fields)]) => Number::whole(fields.len()).into(),
            (Self::Sum, [List(items)]) => sum(items, run)?,
            (Self::Add, [List(a), List(b)]) => {
                run.spend(a.len() + b.len())?;
                List(a.iter().chain(b.iter()).cloned().collect())
            }
            (Self::Add, [Text(a), Text(b)])
                if is_written_amount(a) && is_written_amount(b) && !run.takes_amounts_as_texts =>
            {
                return Err(failed(ADDS_TEXTS));
            }
            (Self::Add | Self::AddTexts, [Text(a), Text(b)]) => [&**a, b].concat().as_str().into(),
            (Self::AddTexts, _) => return Self::Add.apply(args, run),
            (Self::EqualTexts(wanted), [Text(a), Text(b)]) => Bool((a == b) == wanted),
            (Self::Extreme(wanted), [List(items)]) => self.extreme(wanted, items, run)?,
            (Self::Extreme(wanted), [_, _, ..]) => self.extreme(wanted, args, run)?,
            (Self::Round(usual), [Value::Number(number), options @ ..]) => {
                let (decimals, mode) = rounding::options(options, usual, run)?;
                number.rounded(decimals, mode).map_err(failed)?.into()
            }
            (Self::Fixed, [Value::Number(number), options @ ..]) => {
                let (decimals, mode) = rounding::options(options, RoundingMode::HalfUp, run)?;
                number.fixed_text(decimals, mode).as_str().into()
            }
            (Self::Last, [List(items)]) => {
                items.last().ok_or_else(|| failed("`last` takes no empty list"))?.usable()?
            }
            _ => match self.of_numbers(args) {
                Some(result) => result.map_err(failed)?,
                None => self.of_texts(args, run)?,
            },
        })
    }

    fn of_texts(self, args: &[Value], run: &mut Run<'_>) -> Result<Value, Stop> {
        use Value::{Bool, List, Text};
        Ok(match (self, args) {
            (Self::Contains, [Text(a), Text(b)]) => Bool(a.contains(&**b)),
            (Self::StartsWith, [Text(a), Text(b)]) => Bool(a.starts_with(&**b)),
            (Self::EndsWith, [Text(a), Text(b)]) => Bool(a.ends_with(&**b)),
            (Self::LowerAscii, [Text(text)]) => text.to_ascii_lowercase().as_str().into(),
            (Self::UpperAscii, [Text(text)]) => text.to_ascii_uppercase().as_str().into(),
            (Self::Trim, [Text(text)]) => text.trim().into(),
            (Self::Split, [Text(text), Text(separator)]) if !separator.is_empty() => {
                run.spend(text.matches(&**separator).count())?;
                List(text.split(&**separator).map(Value::from).collect())
            }
            (Self::Join, [List(items)]) => join(items, "", run)?,
            (Self::Join, [List(items), Text(separator)]) => join(items, separator, run)?,
            (Self::UrlDecode, [Text(text)]) => url_decoded(text)?.as_str().into(),
            (Self::Json, [value]) => value.json_text(run)?,
            (Self::SingleQuoted, [Text(text)]) => {
                run.spend(text.len() / 16)?;
                ["'", &text.replace('\'', "''"), "'"].concat().as_str().into()
            }
            (Self::SingleQuoted, [other]) => {
                return Self::SingleQuoted
                    .apply(&[Self::String.apply(std::slice::from_ref(other), run)?], run);
            }
            (Self::Raw, [value]) => value.clone(),
            (Self::String, [text @ Text(_)]) => text.clone(),
            (Self::String, [Bool(truth)]) => truth.to_string().as_str().into(),
            (Self::Int | Self::Double, [Text(text)]) => {
                let number = Number::parse(text).ok_or_else(|| failed(NOT_A_NUMBER))?;
                run.spend(number.cost())?;
                return self.apply(&[number.into()], run);
            }
            _ => {
                run.spend(TIME_STEPS)?;
                self.of_times(args).ok_or_else(|| self.unfit(args))??
            }
        })
    }

    /// The item that all others are not `wanted` of: the least or the greatest.
    fn extreme(self, wanted: Ordering, items: &[Value], run: &mut Run<'_>) -> Result<Value, Stop> {
        let empty = || Stop::Failed(format!("`{}` takes no empty list", self.name()));
        let mut found = items.first().ok_or_else(empty)?;
        for item in items {
            run.spend(1 + item.cost() + found.cost())?;
            if compare(item, found, run)? == wanted {
                found = item;
            }
        }
        Ok(found.clone())
    }

    /// `None` if it takes no such arguments.
    fn of_numbers(self, args: &[Value]) -> Option<Result<Value, &'static str>> {
        use Value::Number as N;
        let number = match (self, args) {
            (Self::Negate, [N(a)]) => Ok(a.negated()),
            (Self::Int, [N(a)]) => Ok(a.truncated()),
            (Self::Abs, [N(a)]) => Ok(a.absolute()),
            (Self::Double, [a @ N(_)]) => return Some(Ok(a.clone())),
            (Self::String, [N(a)]) => {
                let text = a.text().map(|text| text.as_str().into());
                return Some(text.ok_or("the digits of a number do not end"));
            }
            (Self::Add, [N(a), N(b)]) => a.plus(b),
            (Self::Subtract, [N(a), N(b)]) => a.minus(b),
            (Self::Multiply, [N(a), N(b)]) => a.times(b),
            (Self::Divide, [N(a), N(b)]) => a.divided(b),
            (Self::Remainder, [N(a), N(b)]) => a.remainder(b),
            _ => return None,
        };
        Some(number.map(Value::from))
    }

    /// `None` if it takes no such arguments.
    fn of_times(self, args: &[Value]) -> Option<Result<Value, Stop>> {
        use Value::{Duration, Text, Time};
        let value = match (self, args) {
            (Self::Timestamp, [Text(text)]) => match crate::time::parse(text) {
                Ok(time) => timestamp(Some(time)),
                Err(why) => return Some(Err(Stop::Failed(format!("a timestamp {why}")))),
            },
            (Self::Timestamp, [Value::Number(seconds)]) => {
                let time = seconds.as_i64().and_then(|it| DateTime::from_timestamp(it, 0));
                timestamp(time.map(Into::into))
            }
            (Self::Duration, [Text(text)]) => times::parse_duration(text),
            (Self::Timestamp, [same @ Time(_)]) | (Self::Duration, [same @ Duration(_)]) => {
                Ok(same.clone())
            }
            (Self::Int, [Time(time)]) => Ok(Number::whole(time.timestamp()).into()),
            (Self::String, [Time(time)]) => Ok(times::timestamp_text(time).as_str().into()),
            (Self::String, [Duration(d)]) => Ok(times::duration_text(d).as_str().into()),
            (Self::Add, [Time(t), Duration(d)] | [Duration(d), Time(t)]) => {
                timestamp(t.checked_add_signed(*d))
            }
            (Self::Subtract, [Time(t), Duration(d)]) => timestamp(t.checked_sub_signed(*d)),
            (Self::Subtract, [Time(a), Time(b)]) => duration(Some(a.signed_duration_since(b))),
            (Self::Add, [Duration(a), Duration(b)]) => duration(a.checked_add(b)),
            (Self::Subtract, [Duration(a), Duration(b)]) => duration(a.checked_sub(b)),
            (Self::PartOfTime(name), [Duration(d)]) => {
                Ok(Number::whole(times::part_of_duration(name, d)?).into())
            }
            (Self::PartOfTime(name), [Time(time)]) => part_of_time(name, time, "UTC"),
            (Self::PartOfTime(name), [Time(time), Text(zone)]) => part_of_time(name, time, zone),
            _ => return None,
        };
        Some(value.map_err(failed))
    }

    fn name(self) -> &'static str {
        let with_options = WITH_OPTIONS.iter().map(|&(name, .., it, _)| (name, it));
        let mut all = FUNCTIONS.iter().map(|&(name, _, it)| (name, it)).chain(with_options);
        match self {
            Self::PartOfTime(name) => name,
            _ => all.find(|(_, it)| *it == self).map_or("", |it| it.0.trim_matches(['_', '@'])),
        }
    }

    fn unfit(self, args: &[Value]) -> Stop {
        let kinds = Vec::from_iter(args.iter().map(Value::kind)).join(" and ");
        let is_amount = |arg: &Value| matches!(arg, Value::Text(text) if is_amount(text));
        let cure = if args.iter().any(is_amount) { READ_NUMBER } else { cure(args) };
        Stop::Failed(format!("`{}` does not take {kinds}{cure}", self.name()))
    }
}

fn failed(why: &str) -> Stop {
    Stop::Failed(why.into())
}

fn cure(args: &[Value]) -> &'static str {
    match args {
        [Value::Text(_), Value::Number(_)] | [Value::Number(_), Value::Text(_)] => READ_NUMBER,
        _ => "",
    }
}

fn unlike(a: &Value, b: &Value) -> Stop {
    let cure = cure(&[a.clone(), b.clone()]);
    Stop::Failed(format!("it compares {} with {}{cure}", a.kind(), b.kind()))
}

/// Values of different types are not unequal, but a mistake: `"100" != 100` must not be true in
/// silence. Only null can be compared with everything.
fn equal(a: &Value, b: &Value, run: &mut Run<'_>) -> Result<bool, Stop> {
    use Value::{Bool, Duration, List, Null, Number, Object, Part, Text, Time, Unusable};
    run.spend(1 + a.cost().min(b.cost()))?;
    match (a, b) {
        (Unusable(why), _) | (_, Unusable(why)) => Err(failed(why)),
        (Null, other) | (other, Null) => Ok(matches!(other, Null)),
        (Part(_), _) | (_, Part(_)) => Err(failed(NOT_KEPT)),
        (Bool(a), Bool(b)) => Ok(a == b),
        (Number(a), Number(b)) => Ok(a == b),
        // As amounts they are equal, and as versions they are not.
        (Text(a), Text(b)) if a != b && is_same_amount(a, b) && !run.takes_amounts_as_texts => {
            Err(failed(COMPARES_TEXTS))
        }
        (Text(a), Text(b)) => Ok(a == b),
        (Time(a), Time(b)) => Ok(a == b),
        (Duration(a), Duration(b)) => Ok(a == b),
        (List(a), List(b)) if a.len() != b.len() => Ok(false),
        (List(a), List(b)) => {
            run.until(false, a.iter().zip(b.iter()), |run, (a, b)| equal(a, b, run))
        }
        (Object(a), Object(b)) if a.len() != b.len() => Ok(false),
        (Object(a), Object(b)) => run.until(false, a.iter().zip(b.iter()), |run, (a, b)| {
            run.spend(1 + a.0.len() / 16)?;
            Ok(a.0 == b.0 && equal(a.1, b.1, run)?)
        }),
        _ => Err(unlike(a, b)),
    }
}

fn compare(a: &Value, b: &Value, run: &mut Run<'_>) -> Result<Ordering, Stop> {
    let is_number =
        |it: &str| is_number(it) || !run.takes_amounts_as_texts && is_written_amount(it);
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => Ok(a.compare(b)),
        (Value::Bool(a), Value::Bool(b)) => Ok(a.cmp(b)),
        (Value::Time(a), Value::Time(b)) => Ok(a.cmp(b)),
        (Value::Duration(a), Value::Duration(b)) => Ok(a.cmp(b)),
        // Amounts often come as texts, and by the alphabet "9.50" is more than "10.00".
        (Value::Text(a), Value::Text(b)) if is_number(a) && is_number(b) => Err(failed(
            "it orders two numbers that are texts; `double(…)` reads a number from a text",
        )),
        (Value::Text(a), Value::Text(b)) => compare_texts(a, b, run),
        _ => Err(unlike(a, b)),
    }
}

fn compare_texts(a: &str, b: &str, run: &mut Run<'_>) -> Result<Ordering, Stop> {
    if times::may_be_time(a) && times::may_be_time(b) {
        run.spend(TIME_STEPS)?;
        return times::compare_texts(a, b).unwrap_or_else(|| Ok(a.cmp(b))).map_err(failed);
    }
    Ok(a.cmp(b))
}

fn sum(items: &[Value], run: &mut Run<'_>) -> Result<Value, Stop> {
    let mut sum = Number::whole(0);
    for item in items {
        let Value::Number(number) = item else {
            let cure = if matches!(item, Value::Text(_)) { READ_NUMBER } else { "" };
            return Err(Stop::Failed(format!("`sum` takes numbers, not {}{cure}", item.kind())));
        };
        run.spend(number.cost() + sum.cost())?;
        sum = sum.plus(number).map_err(failed)?;
    }
    Ok(sum.into())
}

fn join(items: &[Value], separator: &str, run: &mut Run<'_>) -> Result<Value, Stop> {
    let mut texts = Vec::new();
    for item in items {
        let Value::Text(text) = item else {
            let cure = "`string(…)` makes a text of a number";
            return Err(Stop::Failed(format!("`join` takes texts, not {}; {cure}", item.kind())));
        };
        run.spend(1 + (text.len() + separator.len()) / 16)?;
        texts.push(&**text);
    }
    Ok(texts.join(separator).as_str().into())
}

/// A text with each `%40` and the like replaced. A `+` stays, as it does in a path.
fn url_decoded(text: &str) -> Result<String, Stop> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let digits = part.get(..2).filter(|it| it.bytes().all(|byte| byte.is_ascii_hexdigit()));
        match digits.and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => bytes.extend([byte].into_iter().chain(part.bytes().skip(2))),
            None => bytes.extend("%".bytes().chain(part.bytes())),
        }
    }
    String::from_utf8(bytes).map_err(|_| failed("`urlDecode` gives bytes that are not UTF-8"))
}
