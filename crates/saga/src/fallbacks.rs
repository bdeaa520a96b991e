//! Checks `on_refusal` and `when`.

use handfast_wire::{Branch, BranchKind};

use crate::{
    Fault,
    order::{Order, kind},
    template,
};

/// The name of the abort's reason in a delivery with `when: aborted`.
pub const REASON: &str = "reason";

/// Checks a branch by itself.
pub(crate) fn check(branch: &Branch) -> Result<(), Fault> {
    let wrong = |detail, cure| Err(Fault::new("bad_branch", branch, detail, cure));
    let is_step = kind(branch) == BranchKind::Step && !branch.wait;
    if branch.on_refusal.is_some() && !is_step && branch.attempt.is_none() {
        return wrong("only steps and reservations have `on_refusal`", "Leave it out.");
    }
    if branch.continues_on_refusal() && branch.no_return {
        let cure = "Give `no_return` to a step after the fallback.";
        return wrong("the point of no return has no `on_refusal: continue`", cure);
    }
    if branch.when.is_some() && kind(branch) != BranchKind::Deliver {
        return wrong("only deliveries have `when`", "Say `kind: deliver`; a condition is `if`.");
    }
    if branch.is_on_abort() && branch.order_key.is_some() {
        let detail =
            "`when: aborted` waits for the undos, so it cannot keep the order of `order_key`";
        return wrong(detail, "Leave `order_key` out. A message can have a `key`.");
    }
    Ok(())
}

/// Checks a branch against the others.
pub(crate) fn check_among(branches: &[Branch], order: &Order, index: usize) -> Result<(), Fault> {
    let branch = &branches[index];
    let is_for_other_decision = |other: &&Branch| {
        kind(other) == BranchKind::Deliver && other.is_on_abort() != branch.is_on_abort()
    };
    if let Some(other) = order.before(index).map(|at| &branches[at]).find(is_for_other_decision) {
        let detail = format!("it comes after {}, but they are never both sent", other.name);
        return Err(Fault::new("after_delivery", branch, detail, "Take it out of `after`."));
    }
    if let Some(other) = branches.iter().find(|it| it.name == REASON && branch.is_on_abort()) {
        let detail = format!("`when: aborted` of {} needs the name {REASON:?}", branch.name);
        return Err(Fault::new("bad_name", other, detail, "Rename this branch."));
    }
    let aborts =
        |name: &str| branches.iter().any(|it| it.name == name && !it.continues_on_refusal());
    for (field, expression) in template::expressions(branch) {
        if let Some(read) = expression.refusal_reads().iter().find(|read| aborts(&read.root)) {
            let step = &read.root;
            let detail = format!("`{field}` asks for the refusal of {step}, which aborts the run");
            let cure = format!("Give {step} `on_refusal: continue`.");
            return Err(Fault::new("bad_expression", branch, detail, cure));
        }
    }
    Ok(())
}
