//! A saga without its types, and the definition that all SDKs make of it.

use std::{
    any::type_name,
    sync::{Arc, atomic::AtomicBool},
};

use futures_util::future::BoxFuture;
use serde_json::json;

use super::{Failure, attempt::Attempt, database::SharedBarrierTable, held::LEASES_MAX};
use crate::{
    Error, Value, edition,
    wire::{
        Branch, BranchKind, Call, Isolation, OnExhausted, SagaDefinition, StepLimit, StepOptions,
    },
};

const NAME_BYTES_MAX: usize = 64;
const QUEUE_CONCURRENCY_MAX: u32 = 10_000;

/// A running function. Its output is JSON.
pub(super) type Running<'f> = BoxFuture<'f, Result<String, Failure>>;

#[derive(Clone)]
pub(super) struct Declaration {
    /// The definition without its branches.
    pub settings: SagaDefinition,
    /// The resource of its workers.
    pub resource: String,
    pub branches: Vec<DeclaredBranch>,
}

#[derive(Clone)]
pub(super) struct DeclaredBranch {
    /// With functions, it lacks its resource and its calls.
    pub branch: Branch,
    pub functions: Option<StepFunctions>,
}

/// The functions of a step or delivery, and the options that are no fields of a branch.
#[derive(Clone)]
pub(super) struct StepFunctions {
    pub act: Function,
    pub undo: Option<Function>,
    pub needs: Vec<Need>,
    /// `None` if the functions do not run behind the barrier.
    pub barrier_table: Option<SharedBarrierTable>,
    /// `None` for the default of the database.
    pub isolation: Option<Isolation>,
    pub timeout_ms: Option<u64>,
    pub undo_timeout_ms: Option<u64>,
    pub concurrency: Option<usize>,
    pub limit: Option<StepLimit>,
    pub on_exhausted: Option<OnExhausted>,
    /// Whether an output that cannot be read from its own JSON has been logged.
    pub has_warned: Arc<AtomicBool>,
}

#[derive(Clone)]
pub(super) struct Function {
    pub start: Arc<dyn Fn(Arc<Attempt>) -> Running<'static> + Send + Sync>,
    type_name: &'static str,
}

/// An output that a function takes.
#[derive(Clone)]
pub(super) struct Need {
    pub name: &'static str,
    /// Checks that the output, if there is one, has its type.
    pub check: fn(&str) -> Result<(), String>,
}

impl Function {
    /// `start` calls a copy of the user's function `F`.
    pub fn new<F: Clone + Send + Sync + 'static>(
        function: F,
        start: impl Fn(F, Arc<Attempt>) -> Running<'static> + Send + Sync + 'static,
    ) -> Self {
        let start = Arc::new(move |attempt| start(function.clone(), attempt));
        Self { start, type_name: type_name::<F>() }
    }

    /// The name for operators. A closure has none.
    pub fn name(&self) -> Option<&'static str> {
        let name = self.type_name.rsplit("::").next()?;
        let is_identifier = name.chars().all(|c| c.is_alphanumeric() || c == '_');
        (is_identifier && name != "undo").then_some(name)
    }
}

impl Declaration {
    /// Such as `order@1`.
    pub fn label(&self) -> String {
        format!("{}@{}", self.settings.name, self.settings.version)
    }

    pub fn functions(&self) -> impl Iterator<Item = (&Branch, &StepFunctions)> {
        self.branches.iter().filter_map(|it| Some((&it.branch, it.functions.as_ref()?)))
    }

    /// Whether the branch at this index is a step that can be the first function of a run.
    pub fn may_be_first_function(&self, at: usize) -> bool {
        let is_step = |branch: &Branch| branch.kind == Some(BranchKind::Step) && !branch.wait;
        let is_always_done = |DeclaredBranch { branch, functions }: &DeclaredBranch| {
            let may_be_skipped = branch.only_if.is_some() || branch.for_each.is_some();
            functions.is_some() && is_step(branch) && !may_be_skipped && branch.on_refusal.is_none()
        };
        let is_in_order = self.branches[..=at].iter().all(|it| it.branch.after.is_none());
        let follows_function = is_in_order && self.branches[..at].iter().any(is_always_done);
        is_step(&self.branches[at].branch) && !follows_function
    }

    /// Whether the function at this index, or else its saga, says `on_exhausted: abort`.
    pub fn says_abort(&self, at: usize) -> bool {
        let of_step = self.branches[at].functions.as_ref().and_then(|it| it.on_exhausted);
        let of_saga = self.settings.defaults.as_ref().and_then(|it| it.on_exhausted);
        of_step.or(of_saga) == Some(OnExhausted::Abort)
    }

    /// The function of a wait is its undo, and goes to the declared wait of that name.
    pub fn add(
        &mut self,
        branch: Branch,
        act: Function,
        barrier_table: Option<SharedBarrierTable>,
    ) -> &mut DeclaredBranch {
        let functions = StepFunctions {
            act,
            undo: None,
            needs: Vec::new(),
            barrier_table,
            isolation: None,
            timeout_ms: None,
            undo_timeout_ms: None,
            concurrency: None,
            limit: None,
            on_exhausted: None,
            has_warned: Arc::default(),
        };
        let is_its_wait = |it: &DeclaredBranch| {
            branch.wait && it.branch.wait && it.branch.name == branch.name && it.functions.is_none()
        };
        let at = self.branches.iter().position(is_its_wait).unwrap_or_else(|| {
            self.branches.push(DeclaredBranch { branch, functions: None });
            self.branches.len() - 1
        });
        self.branches[at].functions = Some(functions);
        &mut self.branches[at]
    }

    pub fn validate(&self) -> Result<(), Error> {
        self.check().map_err(|why| Error::Setup(format!("saga {}: {why}", self.label())))
    }

    pub fn definition(&self) -> Result<SagaDefinition, Error> {
        self.validate()?;
        let mut definition = self.settings.clone();
        for DeclaredBranch { branch, functions } in &self.branches {
            let Some(functions) = functions else {
                definition.branches.push(branch.clone());
                continue;
            };
            definition.branches.push(self.branch_with_calls(branch.clone(), functions));
            let options = StepOptions {
                on_exhausted: functions.on_exhausted,
                limit: functions.limit.clone(),
            };
            if options != StepOptions::default() {
                let defaults = definition.defaults.get_or_insert_default();
                defaults.steps.insert(branch.name.clone(), options);
            }
        }
        Ok(definition)
    }

    /// Finds the mistakes that the node could not see or explain.
    pub fn check(&self) -> Result<(), String> {
        check_name(&self.settings.name)?;
        self.settings.edition.map_or(Ok(()), edition::check)?;
        if self.settings.version == 0 {
            return Err("its version must be 1 or more".into());
        }
        let concurrency = self.settings.queue.as_ref().and_then(|queue| queue.concurrency);
        if concurrency.is_some_and(|runs| !(1..=QUEUE_CONCURRENCY_MAX).contains(&runs)) {
            return Err(format!(
                "it needs a `queue_concurrency` from 1 to {QUEUE_CONCURRENCY_MAX}"
            ));
        }
        for (at, DeclaredBranch { branch, functions }) in self.branches.iter().enumerate() {
            let earlier = &self.branches[..at];
            check_name(&branch.name)?;
            if earlier.iter().any(|other| other.branch.name == branch.name) {
                return Err(format!("two branches are named `{}`", branch.name));
            }
            if let Some(functions) = functions {
                let checked = functions.check(branch, earlier);
                checked.map_err(|why| format!("`{}` {why}", branch.name))?;
            }
        }
        Ok(())
    }

    fn branch_with_calls(&self, mut branch: Branch, functions: &StepFunctions) -> Branch {
        let SagaDefinition { name, version, .. } = &self.settings;
        let call = Call::from(format!("RUN /{name}/{version}/{}", branch.name).as_str());
        let mut body = body_of(&branch, &functions.needs);
        branch.resource.clone_from(&self.resource);
        branch.act = Some(call.clone().body(body.clone()));
        if functions.timeout_ms.is_some() {
            branch.retry.get_or_insert_default().call_ms = functions.timeout_ms;
        }
        if branch.wait {
            branch.undo = branch.act.take();
            branch.undo_retry = branch.retry.take().or(branch.undo_retry);
        }
        if functions.undo.is_none() {
            return branch;
        }
        if functions.barrier_table.is_none() {
            // No barrier keeps the output, so the node sends it.
            body["output"] = output_template(&branch.name, true);
        }
        branch.undo = Some(call.body(body));
        let own_ms = functions.undo_timeout_ms.or(branch.undo_retry.and_then(|it| it.call_ms));
        if let Some(ms) = own_ms.or(functions.timeout_ms) {
            branch.undo_retry.get_or_insert_default().call_ms = Some(ms);
        }
        branch
    }
}

impl StepFunctions {
    fn check(&self, branch: &Branch, earlier: &[DeclaredBranch]) -> Result<(), String> {
        if branch.wait && branch.signal_names().is_empty() {
            return Err("is no wait for a signal: declare that before its `undo_signal`".into());
        }
        if branch.wait && branch.id.as_ref().is_none_or(String::is_empty) {
            return Err("needs an `id` for its undo, such as `data.charge`".into());
        }
        let has_output = |name| {
            if branch.wait {
                return name == branch.name;
            }
            let mut branches = earlier.iter().map(|declared| &declared.branch);
            branches.any(|other| other.name == name && other.kind != Some(BranchKind::Deliver))
        };
        if let Some(need) = self.needs.iter().find(|need| !has_output(need.name)) {
            return Err(format!("needs the output of `{}`, which is no earlier step", need.name));
        }
        if self.concurrency.is_some_and(|calls| !(1..=LEASES_MAX).contains(&calls)) {
            return Err(format!("needs a `concurrency` from 1 to {LEASES_MAX}"));
        }
        let timeouts = [(self.timeout_ms, branch.retry), (self.undo_timeout_ms, branch.undo_retry)];
        if timeouts.iter().any(|(own, retry)| own.and(retry.and_then(|it| it.call_ms)).is_some()) {
            return Err("has a timeout twice: remove `call_ms` from its retries".into());
        }
        if self.undo.is_some() && branch.no_return {
            return Err("is the point of no return, so its undo would never run: remove it".into());
        }
        if self.undo.is_none() && self.undo_timeout_ms.is_some() {
            return Err("has no undo: remove its `undo_timeout`".into());
        }
        if self.isolation.is_some() && self.barrier_table.is_none() {
            return Err("runs in no transaction: remove its `isolation`".into());
        }
        if self.on_exhausted.is_some() && (branch.wait || branch.kind != Some(BranchKind::Step)) {
            return Err("is no step: remove its `on_exhausted`".into());
        }
        Ok(())
    }
}

fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let fits = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed);
    match fits && name != "." && name != ".." {
        true => Ok(()),
        false => Err(format!("the name `{name}` must be 1 to 64 letters, digits and . _ -")),
    }
}

fn body_of(branch: &Branch, needs: &[Need]) -> Value {
    let mut body = json!({ "input": "{{input}}" });
    for need in needs {
        body["outputs"][need.name] = output_template(need.name, branch.is_on_abort());
    }
    if branch.for_each.is_some() {
        body["item"] = "{{item}}".into();
        body["index"] = "{{index}}".into();
    }
    if branch.is_on_abort() {
        body["reason"] = "{{reason}}".into();
    }
    body
}

fn output_template(branch: &str, may_be_absent: bool) -> Value {
    let mark = if may_be_absent { "?" } else { "" };
    match branch.contains('.') {
        true => format!("{{{{outputs[\"{branch}\"]{mark}}}}}").into(),
        false => format!("{{{{{branch}{mark}}}}}").into(),
    }
}
