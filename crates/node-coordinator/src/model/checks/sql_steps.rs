//! Checks a saga's step or delivery that runs SQL at a database, and converts its `do` and `undo`
//! into calls. Unlike a branch that prepares, such a step commits at once, and is reversed by its
//! `undo`. `Rules::work` calls this module when a branch at a database has statements in `do` or
//! `undo`.

use handfast_core::plan::{Call, Calls};
use handfast_node_base::problem::{Problem, codes};
use handfast_saga::template::{Placeholder, parameter_like_template};
use handfast_wire as wire;

use super::{
    Rules,
    calls::{check_kind, check_word, prepare_fields, wrong_work},
};
use crate::model::convert;

const CURE: &str =
    "At a database, write `do` and `undo` as `{\"sql\": [[\"text\", [parameters]]]}`.";

/// Whether a branch has statements in place of a call.
pub(super) fn is_sql_step(branch: &wire::Branch) -> bool {
    [&branch.act, &branch.undo].into_iter().flatten().any(|call| call.sql.is_some())
}

/// Refuses a parameter that names a value as a saga file does. In a request it is a text, which may
/// come from a user, so it is not filled in; and stored as it stands, it would be wrong data.
pub(super) fn check_texts(branch: &wire::Branch, all: &[wire::Branch]) -> Result<(), Problem> {
    let Some((field, Placeholder(name))) = parameter_like_template(branch, all) else {
        return Ok(());
    };
    let detail =
        format!("`{field}` has the parameter \"{{{{{name}}}}}\": only saga files fill that in");
    let cure = format!(
        "In a request, write `{{\"output\": \"{name}\"}}`. To store this literal text, write \
         `{{\"text\": \"{{{{{name}}}}}\"}}`."
    );
    Err(Problem::new(&codes::BAD_TEMPLATE, detail).cure(cure))
}

impl Rules {
    /// The `do` and `undo` of a branch at a database.
    pub(super) fn sql_calls(&self, branch: &wire::Branch) -> Result<Calls, Problem> {
        let of_services = [
            ("message", branch.message.is_some()),
            ("absent_is_undone", branch.absent_is_undone),
            ("reply_within", branch.reply_within_ms.is_some()),
        ];
        let odd = of_services.iter().find(|(_, is_there)| *is_there).map(|(field, _)| *field);
        if let Some(field) = odd.or(prepare_fields(branch).first().copied()) {
            return wrong_work(format!("a step or delivery at a database has no `{field}`"), CURE);
        }
        check_kind(branch)?;
        if let Some(key) = &branch.order_key {
            check_word("order_key", key)?;
        }
        let call = |field, call: &Option<wire::Call>| {
            call.as_ref().map(|call| self.sql_call(branch, field, call)).transpose()
        };
        Ok(Calls {
            act: call("do", &branch.act)?.expect("`do` is needed"),
            undo: call("undo", &branch.undo)?,
            order_key: branch.order_key.clone(),
            continues_without_output: branch.without_output == Some(wire::WithoutOutput::Continue),
            ..Calls::default()
        })
    }

    fn sql_call(
        &self,
        branch: &wire::Branch,
        field: &str,
        call: &wire::Call,
    ) -> Result<Call, Problem> {
        let is_request = !call.call.is_empty() || !call.headers.is_empty() || call.body.is_some();
        let Some(statements) = call.sql.clone().filter(|_| !is_request) else {
            let name = &branch.resource;
            return wrong_work(format!("`{name}` is a database, and `{field}` is a request"), CURE);
        };
        let timeouts = (
            self.timeout("statement_timeout", branch.statement_timeout_ms)?,
            self.timeout("lock_timeout", branch.lock_timeout_ms)?,
        );
        let sql = convert::statements(statements, branch.isolation, timeouts, &self.limits);
        let sql = sql.map_err(|problem| problem.in_field(field))?;
        Ok(Call { sql: Some(sql.into()), ..Call::default() })
    }
}
