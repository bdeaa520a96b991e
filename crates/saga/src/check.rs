//! Checks whether a definition can run.

use std::collections::BTreeSet;

use handfast_wire::{
    Branch, BranchKind, Call, FindingLevel, SagaDefinition, SagaFinding, Statement, template::Name,
};

use crate::{
    REASON, START, conditions,
    fields::{check_among, check_branch},
    finding,
    functions::RUN,
    items::{INDEX, ITEM},
    order::{Misplaced, Order, kind},
    schema::Schema,
    template::{self, GID, Use, placeholders, uses_at_begin},
};

const NAME_BYTES_MAX: usize = 64;
const METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", RUN, START];

/// Everything that prevents a definition from running, as errors. Only a node can check whether the
/// resources are configured, and which branches they accept.
pub fn validate(definition: &SagaDefinition) -> Vec<SagaFinding> {
    let defaults = definition.defaults.as_ref();
    let labels = &definition.labels;
    let definition = &match crate::expanded(definition) {
        Ok(definition) => definition,
        Err(fault) => return vec![fault.into()],
    };
    let mut errors = head(definition);
    errors.extend(crate::labels::errors(labels));
    errors.extend(crate::limits::errors(&definition.branches, defaults));
    let schema = definition.input.as_ref();
    errors.extend(definition.branches.iter().filter_map(name_of_branch));
    errors.extend(definition.branches.iter().filter_map(|branch| {
        if let Err(fault) = check_branch(branch) {
            return Some(fault.into());
        }
        if let Some(Err(fault)) = schema.map(|schema| conditions::check_schema(branch, schema)) {
            return Some(fault.into());
        }
        let why = shape(branch).and_then(|()| body_types(branch)).err()?;
        Some(error("bad_branch", Some(branch), why))
    }));
    match Order::of(&definition.branches) {
        Ok(order) => {
            errors.extend(names(definition, &order));
            errors.extend(crate::pauses::errors(&definition.branches, defaults, &order));
        }
        Err(faults) => errors.extend(faults.iter().map(misplaced)),
    }
    errors
}

fn error(code: &str, branch: Option<&Branch>, message: impl Into<String>) -> SagaFinding {
    finding(FindingLevel::Error, code, branch.map(|b| b.name.as_str()), message)
}

/// An error in the order, as a finding.
pub(crate) fn misplaced(fault: &Misplaced) -> SagaFinding {
    let code = match fault {
        Misplaced::TooMany(_) => "too_many_branches",
        Misplaced::SameName(_) => "duplicate_branch",
        Misplaced::Unknown { .. } => "unknown_after",
        Misplaced::AfterDelivery { .. } => "after_delivery",
        Misplaced::Cycle(_) => "cycle",
        Misplaced::Unreachable { .. } => "unreachable",
    };
    finding(FindingLevel::Error, code, fault.branch(), fault.to_string())
}

fn head(definition: &SagaDefinition) -> Vec<SagaFinding> {
    let mut errors = Vec::new();
    let mut wrong = |code, why: String| errors.push(error(code, None, why));
    if !is_name(&definition.name, "._-") {
        let name = &definition.name;
        wrong(
            "bad_name",
            format!("a saga cannot be called {name:?}: 1 to 64 letters, digits, ._-"),
        );
    }
    if definition.version == 0 {
        wrong("bad_version", "versions begin with 1".into());
    }
    if definition.branches.is_empty() {
        wrong("no_branches", "there is no branch".into());
    }
    for (field, ms) in [
        ("timeout", definition.timeout_ms),
        ("deadline", definition.deadline_ms),
        ("lock_wait", definition.lock_wait_ms),
    ] {
        if ms == Some(0) {
            wrong("bad_timeout", format!("`{field}` is 0"));
        }
    }
    if definition.isolation == Some(handfast_wire::TransactionIsolation::Snapshot) {
        let why = "`isolation` is `snapshot`, and a run is recorded, which a snapshot is not: say \
                   `serializable`, or send the reads as a transaction";
        wrong("bad_isolation", why.into());
    }
    for lock in &definition.locks {
        if let Err(why) = uses_at_begin("locks", lock, "locks are taken before the first branch") {
            wrong("bad_template", format!("the lock {lock:?}: {why}"));
        }
    }
    errors.extend(crate::edition::error(definition));
    errors.extend(definition.queue.as_ref().and_then(crate::queues::error));
    errors.extend(Schema::compile_new(definition).err());
    errors
}

pub(crate) fn is_name(name: &str, beside: &str) -> bool {
    let good = |c: char| c.is_ascii_alphanumeric() || beside.contains(c);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(good)
}

fn name_of_branch(branch: &Branch) -> Option<SagaFinding> {
    let name = &branch.name;
    let why = match name.as_str() {
        Name::INPUT => "`{{input.…}}` refers to the input of the run".into(),
        _ if !is_name(name, "._-:") => "1 to 64 letters, digits, ._-:".to_owned(),
        _ => return None,
    };
    Some(error("bad_name", Some(branch), format!("a branch cannot be called {name:?}: {why}")))
}

/// The field of a branch that only steps and deliveries have, if the branch has one but no `kind`.
pub fn without_kind(branch: &Branch) -> Option<&'static str> {
    let field = match (&branch.act, &branch.message) {
        (Some(_), _) => "do",
        (None, Some(_)) => "message",
        (None, None) => return None,
    };
    branch.kind.is_none().then_some(field)
}

/// Checks that a branch has what its kind needs, and nothing that its kind does not have.
fn shape(branch: &Branch) -> Result<(), String> {
    if branch.wait {
        return crate::signals::undo_of(branch).map_or(Ok(()), |delivery| shape(&delivery));
    }
    if let Some(field) = without_kind(branch) {
        return Err(format!(
            "it has `{field}` and no `kind`: say `kind: step` if that is done before the decision, \
             `kind: deliver` if only after the commit"
        ));
    }
    let has = |fields: &[(&'static str, bool)]| -> Vec<&'static str> {
        fields.iter().filter(|(_, is)| *is).map(|(name, _)| *name).collect()
    };
    let work = has(&[
        ("sql", branch.sql.is_some()),
        ("keys", branch.keys.is_some()),
        ("events", branch.events.is_some() || !branch.checks.is_empty() || branch.read.is_some()),
        ("do", branch.act.is_some()),
        ("try", branch.attempt.is_some()),
        ("message", branch.message.is_some()),
    ]);
    let ends = has(&[
        ("undo", branch.undo.is_some()),
        ("confirm", branch.confirm.is_some()),
        ("cancel", branch.cancel.is_some()),
    ]);
    let allowed: (&[&[&str]], &str) = match (kind(branch), work.as_slice()) {
        (BranchKind::Step, ["do"]) => (&[&[], &["undo"]], "a step may have an `undo`"),
        (BranchKind::Deliver, ["do"] | ["message"]) => (&[&[]], "a delivery is never undone"),
        (BranchKind::Prepare, ["sql"] | ["keys"] | ["events"]) => {
            (&[&[]], "`sql`, `keys` and `events` need nothing else")
        }
        (BranchKind::Prepare, ["try"]) => {
            (&[&["confirm", "cancel"]], "a `try` needs `confirm` and `cancel`")
        }
        (kind, work) => {
            let needs = match kind {
                BranchKind::Step if branch.sql.is_some() => "a step needs `do: {sql: […]}`",
                BranchKind::Step => "a step needs `do`",
                BranchKind::Deliver => "a delivery needs `do` or `message`",
                BranchKind::Prepare => {
                    "a branch that prepares needs `sql`, `keys`, `events` or `try`"
                }
            };
            return Err(format!("{needs} and no other kind of work; it has {work:?}"));
        }
    };
    if !allowed.0.contains(&ends.as_slice()) {
        return Err(format!("{}; it has {ends:?}", allowed.1));
    }
    let calls = [&branch.act, &branch.undo, &branch.attempt, &branch.confirm, &branch.cancel];
    if branch.message.as_ref().is_some_and(|it| it.to.is_some() && it.path.is_some()) {
        return Err("a message has `to` at a broker, or `path` at a service, not both".into());
    }
    let is_request = |call: &&Call| call.sql.is_none() && call.message.is_none();
    let lines = calls.into_iter().flatten().filter(is_request).map(|call| &call.call);
    let poll = branch.poll.as_ref().and_then(|poll| poll.call.as_ref());
    lines.chain(poll).try_for_each(|line| request_line(line))
}

fn body_types(branch: &Branch) -> Result<(), String> {
    crate::fields::calls(branch).try_for_each(|(field, call)| {
        template::body::check_type(call).map_err(|why| format!("`{field}`: {why}"))
    })
}

fn request_line(line: &str) -> Result<(), String> {
    let (method, path) = line.split_once(' ').unwrap_or_default();
    let first = placeholders(path).next().filter(|_| path.starts_with("{{"));
    let is_path = path.starts_with('/') || first.is_some_and(|first| first.is_location());
    if METHODS.contains(&method) && is_path && !path.contains(char::is_control) {
        return Ok(());
    }
    let example = match first {
        Some(_) => "DELETE {{response(step).location}}",
        None => "POST /bookings",
    };
    Err(format!("{line:?} is not a method, a space and a path: `{example}`"))
}

/// Checks that each value is known by the time it is used.
fn names(definition: &SagaDefinition, order: &Order) -> Vec<SagaFinding> {
    let mut errors = Vec::new();
    for (index, branch) in definition.branches.iter().enumerate() {
        // What is wrong with the branch alone has been reported.
        if check_branch(branch).is_err() {
            continue;
        }
        errors.extend(check_among(&definition.branches, order, index).err().map(Into::into));
        let uses = match template::uses_in_definition_among(branch, &definition.branches) {
            Ok(uses) => uses,
            Err((field, why)) => {
                errors.push(error("bad_template", Some(branch), format!("`{field}`: {why}")));
                continue;
            }
        };
        if let Some((field, why)) = template::stray(branch, &definition.branches) {
            errors.push(error("bad_template", Some(branch), format!("`{field}`: {why}")));
        }
        let mut told = BTreeSet::new();
        for used in uses.iter().filter(|used| used.name.root != Name::INPUT && !used.is_condition())
        {
            if let Err((code, why)) = known(&definition.branches, order, index, used)
                && told.insert((used.field, used.name.root))
            {
                let message = format!("`{}` uses {{{{{}}}}}, but {why}", used.field, used.name);
                errors.push(error(code, Some(branch), message));
            }
        }
    }
    errors
}

/// Checks that a value that the branch `index` uses is known by then.
///
/// # Errors
/// A code, and the reason.
pub fn known(
    branches: &[Branch],
    order: &Order,
    index: usize,
    used: &Use<'_>,
) -> Result<(), (&'static str, String)> {
    let root = used.name.root;
    let Some(at) = branches.iter().position(|branch| branch.name == root) else {
        return own_value(&branches[index], used).map_err(|why| ("unknown_name", why));
    };
    let (branch, named) = (&branches[index], &branches[at]);
    let may_ask_for_refusal = named.continues_on_refusal() && used.name.path.is_empty();
    let asks_whether_ran = || {
        used.is_optional
            && used.name.path.is_empty()
            && template::expressions(branch).iter().any(|(_, it)| it.asks_whether_ran(root))
    };
    if kind(named) != BranchKind::Step && asks_whether_ran() {
        return Err(("no_output", format!("`ran` takes a step or a wait, and {root} is neither")));
    }
    if let Some(why) = without_output(named).filter(|_| !may_ask_for_refusal && !asks_whether_ran())
    {
        return Err(("no_output", format!("{root} puts nothing out: {why}")));
    }
    if branch.is_on_abort() && !used.is_optional && branch.only_if.is_none() {
        let why = format!(
            "a run may abort before {root} has an output: write `{{{{{}?}}}}`, or ask in `if`",
            used.name
        );
        return Err(("no_output", why));
    }
    let field = used.name.path.first().filter(|part| part.parse::<usize>().is_err());
    if let Some(field) = field.filter(|_| at != index && named.for_each.is_some()) {
        let why = format!("the output of {root} is a list: write `{root}.map(it, it.{field})`");
        return Err(("no_output", why));
    }
    // Programs know this code for a use of statements that prepare later.
    let code = if named.sql.is_some() { "no_output" } else { "used_too_early" };
    let late = || (code, format!("{root} does not come before: put it into `after`"));
    match (at == index, kind(&branches[index])) {
        (true, _) if used.comes_later() => Ok(()),
        (true, _) => Err(("used_too_early", "that is its own output".into())),
        (false, BranchKind::Deliver) => Ok(()),
        (false, _) if order.is_before(at, index) => Ok(()),
        (false, _) => Err(late()),
    }
}

/// Checks a name that is no branch.
fn own_value(branch: &Branch, used: &Use<'_>) -> Result<(), String> {
    let Name { root, path } = &used.name;
    let is_own = template::has_own_value(branch, root);
    match (*root, path.first().copied()) {
        (ITEM | INDEX, _) if is_own && (used.is_condition() || used.field == "until") => {
            Err(format!("`{root}` exists only in calls; choose items with `filter` in `for_each`"))
        }
        (ITEM, _) | (GID | INDEX, None) if is_own => Ok(()),
        (REASON, None | Some("branch" | "code" | "message" | "body")) if is_own => Ok(()),
        (REASON, _) if is_own => Err("a reason has `branch`, `code`, `message` and `body`".into()),
        _ => Err(format!("no branch is called {root:?}")),
    }
}

/// Why a branch never has an output; `None` if it may have one.
fn without_output(branch: &Branch) -> Option<&'static str> {
    let statements = branch.act.as_ref().and_then(|call| call.sql.as_ref()).or(branch.sql.as_ref());
    match statements {
        _ if kind(branch) == BranchKind::Deliver => Some("no step, no reservation"),
        _ if branch.wait => branch.signal_names().is_empty().then_some("it waits for no signal"),
        Some(statements) if !statements.iter().any(may_return_rows) => {
            Some("none of its statements returns rows; add `RETURNING`, or a `SELECT`")
        }
        Some(_) => None,
        None if branch.act.is_some() || branch.attempt.is_some() => None,
        None if branch.read.is_some() => Some("the events that it reads go only to the caller"),
        None => Some("no step, no reservation"),
    }
}

fn may_return_rows(statement: &Statement) -> bool {
    let text = statement.0.trim_start().to_ascii_lowercase();
    let writes = ["insert", "update", "delete"].iter().any(|verb| text.starts_with(verb));
    !writes || text.contains("returning")
}
