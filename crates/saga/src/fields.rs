//! Checks waits, statements of steps, conditions and the point of no return. Definitions and
//! requests are checked by the same functions.

use handfast_wire::{Branch, BranchKind, Call, FindingLevel, SagaFinding, template::constant};

use crate::{
    conditions, fallbacks, finding, items,
    order::{Order, kind},
    responses, signals,
    template::segments,
    time::{TIME_CURE, WAIT_MS_MAX, check_duration, time_ms},
};

/// The maximum length of the `reason` of a `require`, in bytes.
const REASON_BYTES_MAX: usize = 1024;

/// Why a branch cannot run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// A stable code.
    pub code: &'static str,
    /// The name of the branch.
    pub branch: String,
    /// What is wrong.
    pub detail: String,
    /// What to do about it.
    pub cure: String,
}

impl Fault {
    pub(crate) fn new(
        code: &'static str,
        branch: &Branch,
        detail: impl Into<String>,
        cure: impl Into<String>,
    ) -> Self {
        Self { code, branch: branch.name.clone(), detail: detail.into(), cure: cure.into() }
    }
}

impl From<Fault> for SagaFinding {
    fn from(Fault { code, branch, detail, cure }: Fault) -> Self {
        let branch = Some(&*branch).filter(|name| !name.is_empty());
        Self { better: cure, ..finding(FindingLevel::Error, code, branch, detail) }
    }
}

/// Whether a branch has no wait, delay, condition, list, fallback, late reply, command, rule for
/// responses or statements in a call, and is not the point of no return.
pub fn is_plain(branch: &Branch) -> bool {
    !branch.wait
        && !branch.no_return
        && branch.only_if.is_none()
        && branch.require.is_none()
        && branch.delay_ms.is_none()
        && branch.until.is_none()
        && branch.signal.is_none()
        && branch.signals.is_none()
        && branch.accept.is_none()
        && branch.unused.is_none()
        && branch.id.is_none()
        && branch.for_each.is_none()
        && branch.at_once.is_none()
        && branch.on_refusal.is_none()
        && branch.when.is_none()
        && branch.within_ms.is_none()
        && branch.on_timeout.is_none()
        && branch.reply_within_ms.is_none()
        && branch.without_output.is_none()
        && responses::all_of(branch).next().is_none()
        && calls(branch).all(|(_, call)| call.sql.is_none() && call.message.is_none())
}

pub(crate) fn calls(branch: &Branch) -> impl Iterator<Item = (&'static str, &Call)> {
    let Branch { act, undo, attempt, confirm, cancel, .. } = branch;
    [("do", act), ("undo", undo), ("try", attempt), ("confirm", confirm), ("cancel", cancel)]
        .into_iter()
        .filter_map(|(field, call)| Some((field, call.as_ref()?)))
}

/// The first of the fields that a branch has.
fn first_of(fields: &[(&'static str, bool)]) -> Option<&'static str> {
    fields.iter().find(|(_, is_there)| *is_there).map(|(name, _)| *name)
}

/// Checks the formats of a branch's messages, and what makes it not [plain](is_plain), as far as
/// that needs no other branch, no resource and no clock.
///
/// # Errors
/// The first fault.
pub fn check_branch(branch: &Branch) -> Result<(), Fault> {
    crate::messages::check_formats(branch)?;
    crate::starts::check(branch)?;
    if is_plain(branch) {
        return Ok(());
    }
    if branch.wait {
        no_work(branch)?;
        wait(branch)?;
    } else {
        no_wait(branch)?;
        crate::messages::check_commands(branch)?;
        statements(branch)?;
    }
    step(branch)?;
    items::check(branch)?;
    fallbacks::check(branch)?;
    match signals::undo_of(branch) {
        // The wait itself calls nothing.
        Some(_) => responses::check(&Branch { undo: None, ..branch.clone() })?,
        None => responses::check(branch)?,
    }
    times(branch)?;
    require(branch)?;
    conditions::of(branch).try_for_each(|compiled| compiled.map(drop))
}

fn no_work(branch: &Branch) -> Result<(), Fault> {
    let has_undo = branch.undo.is_some();
    let work = first_of(&[
        ("resource", !branch.resource.is_empty() && !has_undo),
        ("sql", branch.sql.is_some()),
        ("keys", branch.keys.is_some()),
        ("events", branch.events.is_some()),
        ("expect", branch.expect.is_some()),
        ("checks", !branch.checks.is_empty()),
        ("read", branch.read.is_some()),
        ("fence", branch.fence.is_some()),
        ("isolation", branch.isolation.is_some()),
        ("statement_timeout", branch.statement_timeout_ms.is_some()),
        ("lock_timeout", branch.lock_timeout_ms.is_some()),
        ("message", branch.message.is_some()),
        ("retry", branch.retry.is_some()),
        ("undo_retry", branch.undo_retry.is_some() && !has_undo),
        ("absent_is_undone", branch.absent_is_undone),
        ("order_key", branch.order_key.is_some()),
    ]);
    match work.or_else(|| calls(branch).map(|(field, _)| field).find(|it| *it != "undo")) {
        None => Ok(()),
        Some(field) => {
            let cure = format!("Leave `{field}` out, and do the work in a branch of its own.");
            Err(Fault::new("bad_wait", branch, format!("a wait has no `{field}`"), cure))
        }
    }
}

fn wait(branch: &Branch) -> Result<(), Fault> {
    let wrong = |detail: &str, cure: &str| Err(Fault::new("bad_wait", branch, detail, cure));
    if branch.signal.is_none() && branch.signals.is_none() {
        let of_signal = [
            ("accept", branch.accept.is_some()),
            ("unused", branch.unused.is_some()),
            ("id", branch.id.is_some()),
            ("undo", branch.undo.is_some()),
            ("within", branch.within_ms.is_some()),
            ("on_timeout", branch.on_timeout.is_some()),
        ];
        if let Some(field) = first_of(&of_signal) {
            let cure = "Name the `signal`, or wait for a time with `delay` or `until` alone.";
            return wrong(&format!("`{field}` goes with `signal`"), cure);
        }
        if branch.delay_ms.is_none() && branch.until.is_none() && branch.require.is_none() {
            return wrong("it waits for nothing", "Give it `delay`, `until` or `signal`.");
        }
        return Ok(());
    }
    signals::check(branch)?;
    match (branch.delay_ms, branch.within_ms, &branch.until) {
        (Some(_), ..) => {
            wrong("`delay` does not go with `signal`", "The timeout of a signal is `within`.")
        }
        (_, Some(_), Some(_)) => {
            wrong("it has two timeouts, `within` and `until`", "Leave one of them out.")
        }
        (_, None, None) if branch.on_timeout.is_some() => {
            wrong("it has `on_timeout`, but no timeout", "Give it `within` or `until`.")
        }
        _ => Ok(()),
    }
}

fn no_wait(branch: &Branch) -> Result<(), Fault> {
    let is_early = kind(branch) != BranchKind::Deliver;
    let cure = "Put a branch with `kind: wait` before this one, and give the field to that.";
    let detail = match first_of(&[
        ("signal", branch.signal.is_some()),
        ("signals", branch.signals.is_some()),
        ("accept", branch.accept.is_some()),
        ("unused", branch.unused.is_some()),
        ("id", branch.id.is_some()),
        ("within", branch.within_ms.is_some()),
        ("on_timeout", branch.on_timeout.is_some()),
        ("delay", is_early && branch.delay_ms.is_some()),
        ("until", is_early && branch.until.is_some()),
    ]) {
        None => return Ok(()),
        Some(field @ ("delay" | "until")) => format!("only waits and deliveries have `{field}`"),
        Some(field) => format!("only waits have `{field}`"),
    };
    Err(Fault::new("bad_wait", branch, detail, cure))
}

fn statements(branch: &Branch) -> Result<(), Fault> {
    let wrong = |detail: String, cure: &str| Err(Fault::new("bad_branch", branch, detail, cure));
    for (field, call) in calls(branch) {
        let Some(sql) = &call.sql else { continue };
        if !matches!(field, "do" | "undo") {
            let cure = "Use `kind: step` with `do` and `undo`, or `sql` on the branch itself.";
            return wrong(format!("`{field}` calls a service, and cannot have `sql`"), cure);
        }
        if !call.call.is_empty() || !call.headers.is_empty() || call.body.is_some() {
            let cure = "A database takes `sql`; a service takes `call`, `headers` and `body`.";
            return wrong(format!("`{field}` has both `sql` and parts of a call"), cure);
        }
        if sql.is_empty() {
            return wrong(format!("`{field}` has no statement"), "Give `sql` at least one.");
        }
    }
    match (&branch.act, &branch.undo) {
        (Some(act), Some(undo)) if act.sql.is_some() != undo.sql.is_some() => wrong(
            "only one of `do` and `undo` has `sql`".into(),
            "Both go to the same resource: write both as statements, or both as calls.",
        ),
        _ => Ok(()),
    }
}

/// Checks the fields that only steps have.
fn step(branch: &Branch) -> Result<(), Fault> {
    let is_step = kind(branch) == BranchKind::Step && !branch.wait;
    let has_sql = branch.act.as_ref().is_some_and(|call| call.sql.is_some());
    if branch.reply_within_ms.is_some() && (!is_step || has_sql) {
        let detail = "only a step at a service has `reply_within`";
        let cure = "Leave it out. To wait for another party, add a wait with a `signal`.";
        return Err(Fault::new("bad_wait", branch, detail, cure));
    }
    let wrong = |detail, cure| Err(Fault::new("bad_no_return", branch, detail, cure));
    match (branch.no_return, is_step, &branch.undo) {
        (true, false, _) => {
            wrong("only a step has `no_return`", "Give it to the step that cannot be undone.")
        }
        (true, true, Some(_)) => wrong(
            "the point of no return is never undone, but it has an `undo`",
            "Leave `undo` or `no_return` out.",
        ),
        _ => Ok(()),
    }
}

fn times(branch: &Branch) -> Result<(), Fault> {
    let wrong = |code, detail: String, cure| Err(Fault::new(code, branch, detail, cure));
    for (field, ms) in [
        ("delay", branch.delay_ms.filter(|ms| *ms > 0)),
        ("within", branch.within_ms),
        ("reply_within", branch.reply_within_ms),
    ] {
        if let Err(detail) = check_duration(field, ms, WAIT_MS_MAX) {
            return wrong("bad_time", detail, "Give a duration such as `2d`, not a point in time.");
        }
    }
    let Some(until) = &branch.until else { return Ok(()) };
    if branch.delay_ms.is_some() {
        return wrong("bad_wait", "it has both `delay` and `until`".into(), "Leave one out.");
    }
    match segments(until) {
        Err(why) => wrong("bad_template", format!("`until`: {why}"), "Write `{{input.field}}`."),
        Ok(_) => match constant(until).as_deref().map(time_ms) {
            None | Some(Ok(_)) => Ok(()),
            Some(Err(why)) => wrong("bad_time", format!("`until`: {why}"), TIME_CURE),
        },
    }
}

fn require(branch: &Branch) -> Result<(), Fault> {
    let Some(require) = &branch.require else { return Ok(()) };
    if kind(branch) == BranchKind::Deliver {
        let detail = "a delivery has no `require`: it leaves after the commit, when nothing aborts";
        let cure = "Skip it with `if`, or give `require` to a branch with `kind: wait`.";
        return Err(Fault::new("bad_branch", branch, detail, cure));
    }
    match require.reason.as_ref().map_or(0, String::len) {
        ..=REASON_BYTES_MAX => Ok(()),
        bytes => {
            let detail = format!("`reason` has {bytes} bytes; the limit is {REASON_BYTES_MAX}");
            Err(Fault::new("bad_expression", branch, detail, "Shorten it."))
        }
    }
}

/// Checks what concerns several branches: signals, the point of no return, and the names in
/// conditions.
///
/// # Errors
/// The first fault.
pub fn check_together(branches: &[Branch], order: &Order) -> Result<(), Fault> {
    (0..branches.len()).try_for_each(|index| check_among(branches, order, index))
}

/// Checks one branch against the others.
pub(crate) fn check_among(branches: &[Branch], order: &Order, index: usize) -> Result<(), Fault> {
    let (branch, earlier) = (&branches[index], &branches[..index]);
    signals::check_among(branches, order, index)?;
    items::check_among(branches, branch)?;
    fallbacks::check_among(branches, order, index)?;
    if branch.no_return {
        if let Some(other) = earlier.iter().find(|other| other.no_return) {
            let detail = format!("{} is the point of no return already", other.name);
            let cure = "Give `no_return` only to the first step that cannot be undone.";
            return Err(Fault::new("bad_no_return", branch, detail, cure));
        }
        if let Some(other) = branches.iter().find(|other| kind(other) == BranchKind::Prepare) {
            let detail = format!(
                "it prepares, and so could abort after {}, the point of no return",
                branch.name
            );
            let cure = "Make it a step (`kind: step`, with `do: {sql: […]}`) or a delivery.";
            return Err(Fault::new("bad_no_return", other, detail, cure));
        }
    }
    conditions::check_names(branches, order, index)
}
