//! Finds a field that the input lacks, and whose default is generated, such as a random id. Each
//! function of the run would see another value.

use super::{Data, Failure, values};
use crate::Value;

/// Reads `json` once more, and refuses if the result differs from `input`.
pub(super) fn check<I: Data>(input: &I, json: &str) -> Result<(), Failure> {
    let again = values::read::<I>(json).ok();
    let (Some(first), Some(second)) = (sorted_tree(input), again.as_ref().and_then(sorted_tree))
    else {
        return Ok(());
    };
    if first == second {
        return Ok(());
    }
    let why = "it is missing, and its default is generated, so each function would see another \
               value: send the field with the start";
    Err(Failure::bad_input(&format!("input{}", path_of_difference(&first, &second)), why))
}

/// The order of items does not count, because that of a `HashSet` differs in each reading.
fn sorted_tree<I: Data>(input: &I) -> Option<Value> {
    // Through text, since a tree refuses integers of more than 64 bits.
    let mut tree = values::read(&serde_json::to_string(input).ok()?).ok()?;
    sort(&mut tree);
    Some(tree)
}

fn sort(tree: &mut Value) {
    match tree {
        Value::Array(items) => {
            items.iter_mut().for_each(sort);
            items.sort_by_cached_key(Value::to_string);
        }
        Value::Object(fields) => {
            fields.values_mut().for_each(sort);
            fields.sort_keys();
        }
        _ => {}
    }
}

/// Such as `.payment.id`. It ends at a list.
fn path_of_difference(first: &Value, second: &Value) -> String {
    let mut fields = first.as_object().into_iter().flatten();
    match fields.find(|(name, value)| second[name] != **value) {
        Some((name, value)) => format!(".{name}{}", path_of_difference(value, &second[name])),
        None => String::new(),
    }
}
