//! What callers and operators do.

use std::rc::Rc;

use handfast_core::{
    id::RunId,
    transaction::{self, Begin, Command, Input},
};

use super::{
    Branch, Death, Person, World,
    request::{Asker, request},
    run_number, text,
};
use crate::mutants::Outside;

impl World {
    pub(super) fn ask(&mut self, transaction: usize, person: Person, death: Option<Death>) {
        let coordinator = self.setup.transactions[transaction].coordinator;
        // Any run of the transaction names it.
        let run = RunId { epoch: 0, number: run_number(transaction, 0) };
        let request = request(Asker::Person, Branch { coordinator: 0, run, index: 0 });
        let (command, reason) = match person {
            Person::Begins => return self.begin(transaction, death),
            Person::CommitsLocally => {
                self.facts_mut(transaction).local = Some(true);
                return;
            }
            Person::Commits => {
                let voting = self.live(transaction).and_then(|live| live.voting.as_ref());
                if let Some(run) = voting.map(|voting| voting.run)
                    && !self.facts[transaction].asked.contains(&run)
                {
                    self.facts_mut(transaction).asked.push(run);
                }
                (Command::Commit, "it is ready")
            }
            Person::Aborts => {
                self.facts_mut(transaction).aborts += 1;
                (Command::Abort, "changed my mind")
            }
            Person::Resolves(branch, committed) => {
                let (branch, anyway) = (text::name(branch.index.into()), false);
                (Command::Resolve { branch, committed, anyway }, "looked")
            }
        };
        let input = Input::Command { request, command, reason: reason.into() };
        self.coordinate(Branch { coordinator, run, index: 0 }, input, death);
    }

    fn begin(&mut self, transaction: usize, death: Option<Death>) {
        let setup = Rc::clone(&self.setup);
        let spec = &setup.transactions[transaction];
        let attempt = self.facts[transaction].runs.len();
        let epoch = self.coordinator(spec.coordinator).epoch;
        let run = match setup.is_wrong(Outside::RunUsedAgain) {
            true => RunId { epoch: 1, number: run_number(transaction, 0) },
            false => RunId { epoch, number: run_number(transaction, attempt) },
        };
        let facts = self.facts_mut(transaction);
        facts.begins += 1;
        if !facts.runs.contains(&run) {
            facts.runs.push(run);
        }
        self.watch(run);
        let branches = spec.branches.iter().enumerate().map(|(at, branch)| transaction::Branch {
            name: text::name(at),
            resource: branch.at.to_string(),
            planned: spec.planned(at),
        });
        let begin = Begin {
            request: request(Asker::Caller, Branch { coordinator: 0, run, index: 0 }),
            run,
            fingerprint: String::new(),
            branches: branches.collect(),
            one_phase: spec.one_phase,
            timeout_ms: spec.timeout_ms,
            ack: spec.ack,
            hold: spec.hold,
            in_order: false,
            protocol: setup.protocol(spec.coordinator, run),
            terms: spec.terms(),
        };
        let branch = Branch { coordinator: spec.coordinator, run, index: 0 };
        self.coordinate(branch, Input::Begin(begin), death);
    }
}
