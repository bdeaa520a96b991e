//! Checks `for_each` and `at_once`.

use handfast_wire::{Branch, BranchKind};

use crate::{Expression, Fault, messages::reply_within_ms, order::kind, template};

/// The name of the current item in the calls of a branch with `for_each`.
pub const ITEM: &str = "item";
/// The name of its place in the list, from 0.
pub const INDEX: &str = "index";
/// The most items that are called at once.
pub const AT_ONCE_MAX: u32 = 64;

/// Checks a branch by itself.
pub(crate) fn check(branch: &Branch) -> Result<(), Fault> {
    let wrong = |detail: &str, cure: &str| Err(Fault::new("bad_list", branch, detail, cure));
    if branch.for_each.is_none() {
        return match branch.at_once {
            Some(_) => wrong("`at_once` goes with `for_each`", "Leave it out."),
            None => Ok(()),
        };
    }
    if branch.wait || kind(branch) == BranchKind::Prepare && branch.attempt.is_none() {
        let cure = "Make it a step, or pass the list to one statement. For events, make it a \
                    delivery with `message`.";
        return wrong("only steps, reservations and deliveries have `for_each`", cure);
    }
    let list = branch.for_each.as_ref().and_then(|list| Expression::compile_value(list).ok());
    let constant =
        list.filter(|list| list.reads().is_empty()).and_then(|it| it.json("", &[]).ok()?);
    if constant.is_some_and(|json| !json.starts_with('[')) {
        return wrong("`for_each` is not a list", "Name one, such as `input.lines`.");
    }
    let excluded = [
        ("`poll`", branch.poll.is_some()),
        ("a later reply", reply_within_ms(branch).is_some()),
        ("`order_key`", branch.order_key.is_some()),
        ("`on_refusal: continue`", branch.continues_on_refusal()),
        ("`no_return`", branch.no_return),
    ];
    if let Some((what, _)) = excluded.iter().find(|(_, is_there)| *is_there) {
        let cure = "Leave one of them out, or run a transaction for each item.";
        return wrong(&format!("`for_each` does not go with {what}"), cure);
    }
    match branch.at_once.unwrap_or(1) {
        // A database knows the local transaction of a step by the id of its branch.
        2..=AT_ONCE_MAX if branch.statements().next().is_some() => {
            wrong("the items of a database run one after the other", "Leave `at_once` out.")
        }
        1..=AT_ONCE_MAX => Ok(()),
        other => wrong(
            &format!("`at_once` is {other}; the range is 1 to {AT_ONCE_MAX}"),
            "Give a number in that range.",
        ),
    }
}

/// Checks a branch against the others.
pub(crate) fn check_among(branches: &[Branch], branch: &Branch) -> Result<(), Fault> {
    let mut others = branches.iter().filter(|other| [ITEM, INDEX].contains(&&*other.name));
    if let Some(other) = others.next().filter(|_| branch.for_each.is_some()) {
        let detail = format!("`for_each` of {} needs the name {:?}", branch.name, other.name);
        return Err(Fault::new("bad_name", other, detail, "Rename this branch."));
    }
    if branches.iter().all(|other| other.for_each.is_none()) {
        return Ok(());
    }
    let has_items = |name: &str| branches.iter().any(|it| it.name == name && it.for_each.is_some());
    for (field, expression) in template::expressions(branch) {
        if let Some(read) = expression.response_reads().iter().find(|read| has_items(&read.root)) {
            let detail = format!("`{field}` uses the response of {}, which has items", read.root);
            return Err(Fault::new("no_output", branch, detail, "Use the body: it is the output."));
        }
    }
    Ok(())
}
