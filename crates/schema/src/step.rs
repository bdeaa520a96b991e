//! Upcasters: steps that turn the data of one version into data of the next one.

use std::borrow::Cow;

use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use serde_json::value::RawValue;

use crate::data::{Data, Pointer};

/// The maximum number of steps of a version, including those in `each`.
const STEPS_MAX: usize = 100;
/// The maximum number of fields that `split` makes.
const PARTS_MAX: usize = 16;
/// The work of upcasting one event: each step that is applied counts 1, and each field that is made
/// counts [`FIELD_BYTES`] and the bytes of its name and value.
const WORK_MAX: usize = 16 << 20;
/// About the memory of a field.
const FIELD_BYTES: usize = 64;
/// The maximum number of levels that a field is moved down to.
const DEPTH_MAX: usize = 128;

/// One step of an upcaster. A step whose field is missing does nothing.
///
/// ```json
/// [
///   {"rename":  {"field": "/total_price", "to": "total"}},
///   {"move":    {"field": "/street", "to": "/address/street"}},
///   {"default": {"field": "/currency", "value": "EUR"}},
///   {"split":   {"field": "/name", "at": " ", "into": ["/first_name", "/last_name"]}},
///   {"convert": {"field": "/total", "to": "number", "else": null}},
///   {"remove":  {"field": "/note"}},
///   {"each":    {"field": "/lines", "steps": [{"rename": {"field": "/qty", "to": "quantity"}}]}}
/// ]
/// ```
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Step {
    /// Gives a field another name. A field that has this name already is replaced.
    Rename {
        /// The field.
        field: Pointer,
        /// Its new name.
        to: String,
    },
    /// Moves a field to another place. Missing objects on the way are made; a field that is there
    /// already is replaced. If something on the way is not an object, the field stays.
    Move {
        /// The field.
        field: Pointer,
        /// Its new place.
        to: Pointer,
    },
    /// Adds a field if it is missing. The object that gets it must be there.
    Default {
        /// The field.
        field: Pointer,
        /// Its value.
        value: Box<RawValue>,
    },
    /// Removes a field.
    Remove {
        /// The field.
        field: Pointer,
    },
    /// Cuts a text into several fields, and removes it. The last field gets the rest of the text.
    /// If the text has fewer parts, the last fields are not made. What is not a text stays.
    Split {
        /// The field with the text.
        field: Pointer,
        /// What separates the parts, such as a space.
        at: String,
        /// The new fields.
        into: Vec<Pointer>,
    },
    /// Changes the type of a value. A value that cannot be converted stays as it is.
    Convert {
        /// The field.
        field: Pointer,
        /// The new type.
        to: Type,
        /// The value for everything that cannot be converted.
        #[serde(
            default,
            rename = "else",
            deserialize_with = "present",
            skip_serializing_if = "Option::is_none"
        )]
        otherwise: Option<Box<RawValue>>,
    },
    /// Applies steps to each element of a list.
    Each {
        /// The list.
        field: Pointer,
        /// The steps. Their pointers begin at the element.
        steps: Vec<Step>,
    },
}

/// The type that a value is converted to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Type {
    /// A number becomes a text with the same digits; `true` becomes `"true"`.
    String,
    /// A text such as `"12.50"` or `" +5 "` becomes a number with the same digits.
    Number,
    /// A text such as `"12"` or `"12.00"` becomes a whole number with the same digits.
    Integer,
    /// The texts `"true"` and `"false"`, in any case, become booleans.
    Boolean,
}

/// Distinguishes `null` from a missing field.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(from).map(Some)
}

/// Checks what the types of the steps cannot express.
pub fn check(steps: &[Step]) -> Result<(), String> {
    fn count(steps: &[Step]) -> usize {
        let inner = |step: &Step| match step {
            Step::Each { steps, .. } => count(steps),
            _ => 0,
        };
        steps.len() + steps.iter().map(inner).sum::<usize>()
    }
    if count(steps) > STEPS_MAX {
        return Err(format!("the upcaster has more than {STEPS_MAX} steps"));
    }
    steps.iter().try_for_each(|step| match step {
        Step::Rename { to, .. } if to.starts_with('/') => {
            Err(format!("`rename` takes a name, not the pointer {to:?}; use `move`"))
        }
        Step::Split { at, .. } if at.is_empty() => {
            Err("`at` of `split` is empty: give the text that separates the parts".into())
        }
        Step::Split { into, .. } if !(2..=PARTS_MAX).contains(&into.len()) => {
            Err(format!("`into` of `split` needs 2 to {PARTS_MAX} fields, not {}", into.len()))
        }
        Step::Each { steps, .. } => check(steps),
        _ => Ok(()),
    })
}

/// Applies steps to JSON.
///
/// # Errors
/// It is not JSON, or the result would be too large.
pub fn apply<'a>(
    steps: impl IntoIterator<Item = &'a Step>,
    json: &'a str,
) -> Result<Cow<'a, str>, serde_json::Error> {
    let mut steps = steps.into_iter().peekable();
    if steps.peek().is_none() {
        return Ok(Cow::Borrowed(json));
    }
    let mut upcast = Upcast::of(json)?;
    upcast.apply(steps)?;
    upcast.json().map(Cow::Owned)
}

/// The data of one event on its way through versions.
pub struct Upcast<'a> {
    data: Data<'a>,
    work: Work,
}

impl<'a> Upcast<'a> {
    pub fn of(json: &'a str) -> Result<Self, serde_json::Error> {
        let data = Data::from(serde_json::from_str::<&RawValue>(json)?);
        Ok(Self { data, work: Work(WORK_MAX) })
    }

    pub fn apply(
        &mut self,
        steps: impl IntoIterator<Item = &'a Step>,
    ) -> Result<(), serde_json::Error> {
        let done =
            steps.into_iter().try_for_each(|step| step.apply(&mut self.data, &mut self.work));
        done.ok_or_else(|| {
            serde_json::Error::custom(format!(
                "its upcast would add more than {} MiB, or have more than {DEPTH_MAX} levels",
                WORK_MAX >> 20
            ))
        })
    }

    pub fn json(&self) -> Result<String, serde_json::Error> {
        serde_json::to_string(&self.data)
    }
}

/// What is left of [`WORK_MAX`].
struct Work(usize);

impl Work {
    fn spend(&mut self, work: usize) -> Option<()> {
        self.0 = self.0.checked_sub(work)?;
        Some(())
    }

    /// For a field at this place, and the objects on the way to it.
    fn spend_on(&mut self, place: &[String]) -> Option<()> {
        self.spend(place.iter().map(|name| name.len() + FIELD_BYTES).sum())
    }
}

impl Step {
    /// `None` if it is too much work.
    fn apply<'a>(&'a self, data: &mut Data<'a>, work: &mut Work) -> Option<()> {
        work.spend(1)?;
        match self {
            Self::Rename { field, to } => relocate(data, field, &field.beside(to), work)?,
            Self::Move { field, to } => relocate(data, field, to, work)?,
            Self::Default { field, value } => {
                let (parents, name) = field.split();
                if let Some(fields) = data.at(parents).and_then(Data::object)
                    && !fields.contains_key(name)
                {
                    work.spend(FIELD_BYTES + name.len() + value.get().len())?;
                    fields.insert(Cow::Borrowed(name), Data::from(&**value));
                }
            }
            Self::Remove { field } => drop(take(data, field)),
            Self::Split { field, at, into } => split(data, field, at, into, work)?,
            Self::Convert { field, to, otherwise } => {
                if let Some(value) = data.at(field.names()) {
                    work.spend(if let Data::Text(text) = value { text.len() / 16 } else { 0 })?;
                    match (to.convert(value), otherwise) {
                        (Some(converted), _) => *value = converted,
                        (None, Some(otherwise)) => {
                            work.spend(otherwise.get().len())?;
                            *value = Data::from(&**otherwise);
                        }
                        (None, None) => {}
                    }
                }
            }
            Self::Each { field, steps } => {
                for element in data.at(field.names()).and_then(Data::list).into_iter().flatten() {
                    work.spend(1)?;
                    steps.iter().try_for_each(|step| step.apply(element, work))?;
                }
            }
        }
        Some(())
    }

    /// If the step moves data within one field: its name, and the step as seen from there.
    pub(crate) fn within_one_field(&self) -> Option<(String, Self)> {
        let (Self::Rename { field, .. } | Self::Move { field, .. } | Self::Split { field, .. }) =
            self
        else {
            return None;
        };
        let name = field.names().first()?;
        let field = field.within(name)?;
        let inner = match self {
            Self::Rename { to, .. } => Self::Rename { field, to: to.clone() },
            Self::Move { to, .. } => Self::Move { field, to: to.within(name)? },
            Self::Split { at, into, .. } => {
                let into = into.iter().map(|to| to.within(name)).collect::<Option<_>>()?;
                Self::Split { field, at: at.clone(), into }
            }
            _ => return None,
        };
        Some((name.clone(), inner))
    }
}

fn take<'a>(data: &mut Data<'a>, field: &Pointer) -> Option<Data<'a>> {
    let (parents, name) = field.split();
    data.at(parents)?.object()?.shift_remove(name)
}

/// Moves a field, if it is there and its new place can be reached.
fn relocate(data: &mut Data<'_>, from: &Pointer, to: &Pointer, work: &mut Work) -> Option<()> {
    let Some(value) = take(data, from) else { return Some(()) };
    let (old, new) = (from.names(), to.names());
    if new.len() > old.len() {
        let (count, depth) = value.size();
        work.spend(count).filter(|()| new.len() + depth <= DEPTH_MAX)?;
    }
    let (parents, name) = to.split();
    let made = (0..parents.len()).find(|last| data.at(&parents[..=*last]).is_none());
    work.spend_on(&parents[made.unwrap_or(parents.len())..])?;
    work.spend(name.len().saturating_sub(from.split().1.len()))?;
    if let Err(value) = put(data, new, value) {
        // Its old place can be reached, as it has just been taken from there.
        drop(put(data, old, value));
    }
    Some(())
}

/// Puts a value into a place. Gives it back if something on the way is not an object.
fn put<'a>(data: &mut Data<'a>, path: &[String], value: Data<'a>) -> Result<(), Data<'a>> {
    let Some((name, rest)) = path.split_first() else {
        *data = value;
        return Ok(());
    };
    let Some(fields) = data.object() else { return Err(value) };
    let name = Cow::Owned(name.clone());
    if rest.is_empty() {
        fields.insert(name, value);
        return Ok(());
    }
    put(fields.entry(name).or_insert_with(|| Data::Object(Default::default())), rest, value)
}

fn split(
    data: &mut Data<'_>,
    field: &Pointer,
    at: &str,
    into: &[Pointer],
    work: &mut Work,
) -> Option<()> {
    let Some(Data::Text(json)) = data.at(field.names()) else { return Some(()) };
    let Ok(text) = serde_json::from_str::<String>(json) else { return Some(()) };
    work.spend(data.size().0 + text.len() / 16)?;
    into.iter().try_for_each(|to| work.spend_on(to.names()))?;
    let mut whole = data.clone();
    take(&mut whole, field);
    let parts = text.splitn(into.len(), at);
    let is_put = parts.zip(into).all(|(part, to)| {
        let part = serde_json::Value::from(part).to_string();
        put(&mut whole, to.names(), Data::Text(Cow::Owned(part))).is_ok()
    });
    if is_put {
        *data = whole;
    }
    Some(())
}

impl Type {
    /// The converted value; `None` if it cannot be converted.
    fn convert<'a>(self, value: &Data<'a>) -> Option<Data<'a>> {
        let Data::Text(json) = value else { return None };
        let is_text = json.starts_with('"');
        let is_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        let is_boolean = matches!(&**json, "true" | "false");
        let converted = match self {
            Self::String if is_number || is_boolean => format!("\"{json}\""),
            Self::String if is_text => return Some(value.clone()),
            Self::Number if is_number => return Some(value.clone()),
            Self::Integer if is_number => {
                let number: serde_json::Value = serde_json::from_str(json).ok()?;
                let is_whole = number.as_f64().is_some_and(|number| number.fract() == 0.0);
                return is_whole.then(|| value.clone());
            }
            Self::Boolean if is_boolean => return Some(value.clone()),
            Self::Number | Self::Integer | Self::Boolean if is_text => {
                self.read(&serde_json::from_str::<String>(json).ok()?)?
            }
            _ => return None,
        };
        Some(Data::Text(Cow::Owned(converted)))
    }

    /// Reads a text as a value of this type. Forms that depend on the country, such as `1,200`, are
    /// not read.
    fn read(self, text: &str) -> Option<String> {
        let text = text.trim();
        if self == Self::Boolean {
            let is_written = |word: &&str| text.eq_ignore_ascii_case(word);
            return ["true", "false"].into_iter().find(is_written).map(Into::into);
        }
        let (sign, digits) = match text.strip_prefix(['-', '−']) {
            Some(digits) => ("-", digits),
            None => ("", text.strip_prefix('+').unwrap_or(text)),
        };
        let (digits, exponent) = digits.split_at(digits.find(['e', 'E']).unwrap_or(digits.len()));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let mut all = whole.bytes().chain(fraction.bytes()).peekable();
        if all.peek().is_none() || !all.all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        // JSON has no leading zeros, and a digit on each side of the point.
        let whole = Some(whole.trim_start_matches('0')).filter(|it| !it.is_empty()).unwrap_or("0");
        let number = match self {
            Self::Number if fraction.is_empty() => format!("{sign}{whole}{exponent}"),
            Self::Number => format!("{sign}{whole}.{fraction}{exponent}"),
            // In many countries, `1.000` is a thousand.
            _ if !exponent.is_empty() || fraction.len() == 3 => return None,
            _ if fraction.bytes().all(|byte| byte == b'0') => format!("{sign}{whole}"),
            _ => return None,
        };
        serde_json::from_str::<serde_json::Number>(&number).is_ok().then_some(number)
    }
}
