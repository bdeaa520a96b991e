//! Works out what a transaction needs before its branches can prepare: the rows that they will
//! probably lock, and a connection for each branch. The admission queue hands these out all at
//! once, so that no transaction holds some while it waits for others.
//!
//! A transaction that needs more connections at once than a resource can ever give is refused here,
//! because it could never prepare.

use handfast_core::{
    transaction::Index,
    vote::{Cause, Proof, Refusal},
    work::{Isolation, Param, Work},
};
use handfast_node_base::template;

use super::rows::{self, Row};
use crate::{resources::Resources, runs::ResourceIndex};

/// The rows and connections of one transaction.
#[derive(Clone, Default)]
pub(crate) struct Needs {
    /// Each row once, with a branch that locks it.
    pub(super) rows: Vec<(Row, Index)>,
    /// For each branch with statements whose rows are not known: hashes of these statements and
    /// their values, from which `hidden` learns hot rows.
    pub(super) features: Vec<(Index, Vec<u64>)>,
    pub(super) connections: Vec<Connection>,
    /// The number of branches that vote.
    pub(super) voters: usize,
    /// Whether the next user of a row must not start before this commit is applied. Above read
    /// committed, PostgreSQL refuses to change a row that was committed after the statement began.
    pub(super) keeps_rows: bool,
}

/// The connection of one branch.
#[derive(Clone, Copy)]
pub(super) struct Connection {
    pub(super) branch: Index,
    pub(super) resource: ResourceIndex,
    /// How many branches can work at the resource at once.
    pub(super) capacity: usize,
    /// Whether the branch keeps it after its vote, until the decision.
    pub(super) is_kept: bool,
}

/// The values that parameters may refer to: the input, and the outputs by the names of branches.
pub(super) type Values<'a> = (&'a str, &'a [(String, Proof)]);

impl Needs {
    /// The needs of these branches, each with its resource. `hold`: the transaction is held.
    ///
    /// # Errors
    /// They can never be met.
    pub(super) fn of<'a>(
        resources: &Resources,
        branches: impl Iterator<Item = (&'a str, &'a Work)> + Clone,
        values: Values,
        hold: bool,
    ) -> Result<Self, Refusal> {
        let mut needs =
            Self { connections: connections(resources, branches.clone())?, ..Self::default() };
        for (branch, (name, work)) in (0..).zip(branches) {
            if matches!(work, Work::Calls(_)) {
                continue;
            }
            needs.voters += 1;
            let (rows, features) = rows::of(name, filled(work, values).as_ref().unwrap_or(work));
            needs.rows.extend(rows.into_iter().map(|row| (row, branch)));
            needs.features.extend((!features.is_empty()).then_some((branch, features)));
            needs.keeps_rows |=
                matches!(work, Work::Sql(sql) if sql.isolation > Some(Isolation::ReadCommitted));
        }
        // A held transaction may be decided much later.
        needs.keeps_rows &= !hold;
        // A write sorts before a read of the same row, and so stays.
        needs.rows.sort_unstable();
        needs.rows.dedup_by_key(|(row, _)| row.id);
        Ok(needs)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.connections.is_empty()
    }
}

/// The connections that these branches need, sorted by resource.
///
/// # Errors
/// A resource has too few.
pub(super) fn connections<'a>(
    resources: &Resources,
    branches: impl Iterator<Item = (&'a str, &'a Work)>,
) -> Result<Vec<Connection>, Refusal> {
    let mut all = Vec::new();
    for (branch, (name, work)) in (0..).zip(branches) {
        if matches!(work, Work::Calls(_)) {
            continue;
        }
        let capacity = resources.get(name).and_then(|at| at.participant.capacity());
        let Some((capacity, resource)) = capacity.zip(resources.index_of(name)) else { continue };
        let (capacity, is_kept) = (capacity.branches, capacity.keeps_connections);
        all.push(Connection { branch, resource, capacity, is_kept });
        let here = all.iter().filter(|one| one.resource == resource).count();
        if is_kept && here > 1 {
            let room = resources[name].make_room(here);
            if here > room {
                return Err(too_many(name, room));
            }
            all.iter_mut()
                .filter(|one| one.resource == resource)
                .for_each(|one| one.capacity = room);
        }
    }
    all.sort_unstable_by_key(|one| one.resource);
    Ok(all)
}

/// The work with the values that it refers to; `None` if it refers to none, or one is missing.
fn filled(work: &Work, (input, outputs): Values) -> Option<Work> {
    let Work::Sql(sql) = work else { return None };
    let mut params = sql.statements.iter().flat_map(|statement| &statement.params);
    let mut sql = params.any(|param| matches!(param, Param::Output(_))).then(|| sql.clone())?;
    template::fill(&mut sql, input, outputs, false).ok()?;
    Some(Work::Sql(sql))
}

fn too_many(resource: &str, most: usize) -> Refusal {
    let message = format!(
        "one transaction can have at most {most} branches at `{resource}`, because each keeps a \
         connection until the decision: use fewer branches, or raise \
         `resources.{resource}.connections_max` and the server's max_connections and \
         max_user_connections"
    );
    Refusal { code: "too_many_branches".into(), message, cause: Cause::Request }
}
