//! The parts of a time in a time zone.

use std::{
    panic,
    sync::{Arc, LazyLock},
};

use cel::common::ast::{CallExpr, Expr, IdedExpr};
use chrono::{DateTime, FixedOffset};

use super::{number::Number, value::Value};

static LIBRARY: LazyLock<Arc<cel::Env>> = LazyLock::new(|| Arc::new(cel::Env::stdlib()));

/// Calls a `get…` function of the library, which knows zones. It may panic at the ends of their
/// ranges.
pub(super) fn part_of_time(
    function: &str,
    time: &DateTime<FixedOffset>,
    zone: &str,
) -> Result<Value, &'static str> {
    let call = || {
        let mut context = cel::Context::with_env(Arc::clone(&LIBRARY));
        context.add_variable_from_value("time", cel::Value::Timestamp(time.to_utc().into()));
        context.add_variable_from_value("zone", cel::Value::String(Arc::new(zone.into())));
        let variable = |name: &str| IdedExpr { id: 0, expr: Expr::Ident(name.into()) };
        let (target, args) = (Some(Box::new(variable("time"))), vec![variable("zone")]);
        let expr = Expr::Call(CallExpr { func_name: function.into(), target, args });
        context.resolve(&IdedExpr { id: 0, expr })
    };
    match panic::catch_unwind(panic::AssertUnwindSafe(call)) {
        Ok(Ok(cel::Value::Int(number))) => Ok(Number::whole(number).into()),
        _ => Err("there is no such zone"),
    }
}
