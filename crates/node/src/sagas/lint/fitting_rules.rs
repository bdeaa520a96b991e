//! The rules of the node that is most willing to store a definition: each limit has its highest
//! value, and each resource has a kind that takes all of its branches.

use std::collections::BTreeMap;

use handfast_core::id::Cluster;
use handfast_node_base::{
    config::{
        BranchContent, Config,
        table::{self, Kind},
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::checks::Rules;
use handfast_node_features::events::EVENTS;
use handfast_saga::messages_of;
use handfast_wire::{Branch, BranchKind, SagaDefinition, SagaFinding, fence::Dialect};

use super::finding;

/// What a resource can be, as far as that decides which branches it takes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::sagas) enum ResourceKind {
    EventStore,
    Service,
    Broker,
    Database,
    Shard,
}

impl ResourceKind {
    /// The event store is first, so that `events` keeps its usual meaning if that fits.
    const ALL: [Self; 5] =
        [Self::EventStore, Self::Service, Self::Broker, Self::Database, Self::Shard];

    /// The kind for which a branch is written.
    pub(in crate::sagas) fn of(branch: &Branch) -> Self {
        let has_events = branch.events.is_some() || !branch.checks.is_empty();
        let publishes = messages_of(branch).any(|(_, message)| message.to.is_some());
        if branch.sql.is_some() || branch.statements().next().is_some() {
            Self::Database
        } else if branch.keys.is_some() {
            Self::Shard
        } else if has_events || branch.read.is_some() {
            Self::EventStore
        } else if publishes {
            Self::Broker
        } else {
            Self::Service
        }
    }

    fn noun(self) -> &'static str {
        match self {
            Self::EventStore => "the event store",
            Self::Service => "a service",
            Self::Broker => "a broker",
            Self::Database => "a database",
            Self::Shard => "a shard",
        }
    }

    fn add_to(self, rules: &mut Rules, name: &str) {
        let content = match self {
            Self::EventStore => BranchContent::Events,
            Self::Service | Self::Broker => BranchContent::Service,
            // The dialect matters only to a fence, which a saga cannot have.
            Self::Database => BranchContent::Sql(Dialect::Mysql),
            Self::Shard => BranchContent::Keys,
        };
        rules.resources.insert(name.into(), content);
        if self == Self::Broker {
            let has_replies = true;
            rules.brokers.insert(name.into(), has_replies);
        }
    }
}

/// The rules that fit a definition, or an error for each part of it that no node takes.
pub(super) fn of(definition: &SagaDefinition) -> Result<Rules, Vec<SagaFinding>> {
    let expanded = handfast_saga::expanded(definition).map_err(|fault| vec![fault.into()])?;
    let mut rules = with_highest_limits();
    let mut errors = Vec::from_iter(check_without_branches(&rules, &expanded).err().map(finding));
    // For each resource: its first branch, and the kinds that take all of its branches so far.
    let mut resources = BTreeMap::new();
    let undos =
        Vec::from_iter(expanded.branches.iter().filter_map(handfast_saga::signals::undo_of));
    for branch in expanded.branches.iter().filter(|branch| !branch.wait).chain(&undos) {
        if let Err(problem) = check_at(&rules, branch, ResourceKind::of(branch)) {
            errors.push(finding(problem));
            continue;
        }
        let (first, kinds) =
            resources.entry(&branch.resource).or_insert((branch, ResourceKind::ALL.to_vec()));
        let mut fitting = kinds.clone();
        fitting.retain(|kind| check_at(&rules, branch, *kind).is_ok());
        match fitting.is_empty() {
            true => errors.push(finding(two_kinds(first, branch))),
            false => *kinds = fitting,
        }
    }
    for (name, (_, kinds)) in resources {
        kinds[0].add_to(&mut rules, name);
    }
    if errors.is_empty() { Ok(rules) } else { Err(errors) }
}

/// Checks the saga's own fields. A node reports only the first error, and needs some branch.
fn check_without_branches(rules: &Rules, definition: &SagaDefinition) -> Result<(), Problem> {
    let wait = Branch {
        name: "wait".into(),
        kind: Some(BranchKind::Step),
        wait: true,
        delay_ms: Some(0),
        ..Branch::default()
    };
    let mut definition = definition.clone();
    definition.branches = vec![wait];
    rules.check_definition(&definition)
}

/// Checks a branch as a node would whose resource is of this kind.
fn check_at(rules: &Rules, branch: &Branch, kind: ResourceKind) -> Result<(), Problem> {
    let name = &branch.resource;
    if kind == ResourceKind::EventStore && name != EVENTS {
        let detail = format!("only the event store takes events, and `{name}` is not its name");
        let cure = format!("Write `resource: {EVENTS}`.");
        return Err(Problem::new(&codes::WRONG_WORK, detail).cure(cure).branch(&branch.name));
    }
    if name.is_empty() {
        let problem = Problem::new(&codes::UNKNOWN_RESOURCE, "it has no `resource`");
        return Err(problem.branch(&branch.name));
    }
    let mut rules = rules.clone();
    kind.add_to(&mut rules, name);
    let mut alone = SagaDefinition::default();
    alone.branches.push(branch.clone());
    rules.check_definition(&alone)
}

fn two_kinds(first: &Branch, branch: &Branch) -> Problem {
    let detail = format!(
        "it uses `{}` as {}, but {} uses it as {}",
        branch.resource,
        ResourceKind::of(branch).noun(),
        first.name,
        ResourceKind::of(first).noun()
    );
    let cure = "A resource has one kind: give one of the two branches another `resource`.";
    Problem::new(&codes::WRONG_WORK, detail).cure(cure).branch(&branch.name)
}

fn with_highest_limits() -> Rules {
    let config = Config::load(None, std::iter::empty(), &[]).expect("the defaults are valid");
    let mut rules = Rules::new(&config, &Cluster::new("test").expect("this is a name"));
    let highest_count = |setting| usize::try_from(highest(setting)).unwrap_or(usize::MAX);
    rules.timeout_ms_max = highest("transaction.timeout_ms_max");
    rules.limits.branches_max = highest_count("limits.branches_max");
    rules.limits.statements_max = highest_count("limits.statements_max");
    rules.limits.params_max = highest_count("limits.params_max");
    rules.limits.text_bytes_max = highest_count("limits.text_bytes_max");
    rules.limits.name_bytes_max = highest_count("limits.name_bytes_max");
    rules
}

fn highest(setting: &str) -> u64 {
    match table::find(setting).map(|setting| setting.kind) {
        Some(Kind::Number { max, .. }) => max,
        _ => unreachable!("`{setting}` is a setting with a range"),
    }
}
