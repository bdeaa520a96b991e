//! Finds where a definition uses the gid, which changes when a run is restarted.

use handfast_wire::SagaDefinition;

use crate::template::{GID, of_input, placeholders, uses_in_definition_among};

/// The places that use the gid, such as `charge.do` and `locks`. Labels are not among them, since a
/// restart keeps their texts.
pub fn gid_uses(definition: &SagaDefinition) -> Vec<String> {
    let branches = &definition.branches;
    let is_name_of_branch = branches.iter().any(|branch| branch.name == GID);
    let mut places = Vec::new();
    for branch in branches {
        let uses = uses_in_definition_among(branch, branches).unwrap_or_default();
        let in_calls = uses.iter().filter(|used| used.name.root == GID && !is_name_of_branch);
        let at_begin = of_input(branch).into_iter().filter(|(_, text)| uses_gid(text));
        for field in in_calls.map(|used| used.field).chain(at_begin.map(|(field, _)| field)) {
            let place = format!("{}.{field}", branch.name);
            if !places.contains(&place) {
                places.push(place);
            }
        }
    }
    if definition.locks.iter().any(|lock| uses_gid(lock)) {
        places.push("locks".into());
    }
    if definition.queue.iter().flat_map(|queue| &queue.key).any(|key| uses_gid(key)) {
        places.push("queue.key".into());
    }
    places
}

fn uses_gid(template: &str) -> bool {
    placeholders(template).any(|placeholder| placeholder.roots().iter().any(|root| root == GID))
}
