//! Gives the work of a branch the numbers that its request has written, where reading the request
//! has [rounded them](handfast_saga::digits).

use handfast_core::{
    plan::Call,
    work::{Param, Sql, Work},
};
use handfast_saga::digits::{field, items, restored};

/// `written` is the JSON of the branch that was converted to `work`.
pub(crate) fn restore(work: &mut Work, written: &str) {
    match work {
        Work::Sql(sql) => restore_in_sql(sql, written),
        Work::Calls(calls) => {
            let named = |names: &[&str]| names.iter().find_map(|name| field(written, &[name]));
            // A delivery's `message` is a field of the branch, and a step's one of its `do`.
            restore_in_call(&mut calls.act, named(&["do", "try"]).unwrap_or(written));
            let later = [
                (calls.confirm.as_mut(), named(&["confirm"])),
                (calls.undo.as_mut(), named(&["undo", "cancel"])),
            ];
            for (call, written) in later {
                if let Some((call, written)) = call.zip(written) {
                    restore_in_call(call, written);
                }
            }
        }
        // Events keep their JSON as text, and shards take only integers.
        Work::Keys(_) | Work::Events(_) => {}
    }
}

/// `written` is the JSON of the call.
pub(crate) fn restore_in_call(call: &mut Call, written: &str) {
    if let Some(sql) = &mut call.sql {
        restore_in_sql(sql, written);
    } else if let Some(body) = field(written, &["body"]) {
        call.body = restored(&call.body, body);
    } else if let Some(data) = field(written, &["message", "data"]) {
        call.body = restored(&call.body, &format!(r#"{{"data":{data}}}"#));
    }
}

fn restore_in_sql(sql: &mut Sql, written: &str) {
    let statements = field(written, &["sql"]).map(items).unwrap_or_default();
    // From the end, because the check of a fence comes first.
    for (statement, written) in sql.statements.iter_mut().rev().zip(statements.iter().rev()) {
        if let Some(params) = items(written).get(1) {
            restore_in_params(&mut statement.params, params);
        }
    }
}

/// A number that no float holds is sent as text, as that of an output is.
fn restore_in_params(params: &mut [Param], written: &str) {
    for (param, written) in params.iter_mut().zip(items(written)) {
        match param {
            Param::List(list) => restore_in_params(list, written),
            Param::Real(_) if handfast_saga::json::<serde_json::Number>(written).is_err() => {
                *param = Param::Text(written.into());
            }
            // The parser of JSON can miss the nearest float.
            Param::Real(real) => *real = written.parse::<f64>().map_or(*real, Into::into),
            _ => {}
        }
    }
}
