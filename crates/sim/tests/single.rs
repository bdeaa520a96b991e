//! Checks one machine in every schedule, and with known mistakes. The numbers are tables in
//! docs/internals/proof.md.

use std::{collections::BTreeSet, fmt::Display, fmt::Write as _, ops::ControlFlow, time::Instant};

use handfast_core::machine::Output;
use handfast_sim::{
    explore::{self, Explored, Options, Progress, Verdict},
    single::{ActionOf, Check, Subject, Timed},
};

use crate::{
    bound::{Bound, long_row},
    page,
};

fn run<C: Subject>(
    case: C,
    watch: impl FnMut(&Progress) -> ControlFlow<()>,
) -> Explored<ActionOf<C>> {
    let options = Options { states_max: 1_000_000, settles: false };
    explore::explore(&Check::new(case), options, watch)
}

/// Checks that every case, with its name, holds. Writes the table `{machine} configurations`.
pub fn all_hold<C>(machine: &str, cases: impl IntoIterator<Item = (&'static str, C)>)
where
    C: Subject<Message: Display, Deed: Display>,
{
    let mut table = String::from("\n| configuration | states | depth |\n|---|---:|---:|\n");
    let title = format!("{machine} configurations");
    for (name, case) in cases {
        let (begun, mut bound) = (Instant::now(), Bound::of(&format!("{machine}: {name}")));
        let Explored { progress, verdict } = run(case, |progress| bound.watch(progress));
        println!("{name}: {progress:?}, {:?}", begun.elapsed());
        let row = match verdict {
            Verdict::Holds => format!("| {name} | {} | {} |", progress.distinct, progress.depth),
            Verdict::NotFinished if bound.has_ended_it() => long_row(&title, name),
            Verdict::NotFinished => panic!("not finished"),
            Verdict::Violated(found) => {
                let lines = found.actions.iter().map(|action| format!("> {action}\n"));
                panic!("{name}: {}\n{}", found.violation, lines.collect::<String>());
            }
        };
        bound.compare();
        let _ = writeln!(table, "{row}");
    }
    page::table(&title, &table);
}

/// Checks that something is found in every mutant, and by each of the invariants. Writes the table
/// `{machine} mutants`.
pub fn all_are_found<C, const N: usize>(
    machine: &str,
    invariants: [&'static str; N],
    mutants: impl IntoIterator<Item = (&'static str, C)>,
) where
    C: Subject<Message: Display, Deed: Display>,
{
    let mut table =
        String::from("\n| mutant | caught by | states | steps |\n|---|---|---:|---:|\n");
    let (mut survivors, mut idle) = (Vec::new(), BTreeSet::from(invariants));
    for (name, case) in mutants {
        let Explored { progress, verdict } = run(case, |_| ControlFlow::Continue(()));
        let Verdict::Violated(found) = verdict else {
            survivors.push(name);
            continue;
        };
        idle.remove(found.violation.invariant);
        println!("{name} {}", found.violation);
        found.actions.iter().for_each(|action| println!("  > {action}"));
        let (invariant, steps) = (found.violation.invariant, found.actions.len());
        let _ = writeln!(table, "| {name} | {invariant} | {} | {steps} |", progress.distinct);
    }
    assert!(survivors.is_empty(), "nothing found {survivors:?}");
    assert!(idle.is_empty(), "these found nothing: {idle:?}");
    page::table(&format!("{machine} mutants"), &table);
}

/// What came of a step of the production machine, to be changed.
pub struct Own<M: Timed> {
    pub records: Vec<M::Record>,
    pub effects: Vec<M::Effect>,
    pub is_forced: bool,
}

impl<M: Timed> Own<M> {
    pub fn of(saved: &M::Saved, live: &mut M::Live, input: M::Input) -> Self {
        let mut own = Output::<M>::new();
        M::step(saved, live, input, &mut own);
        let (records, effects, is_forced) = own.into_parts();
        Self { records, effects, is_forced }
    }

    pub fn put(self, out: &mut Output<M>) {
        for record in self.records {
            if self.is_forced { out.force(record) } else { out.note(record) }
        }
        self.effects.into_iter().for_each(|effect| out.effect(effect));
    }
}

/// A step whose output is changed.
pub fn changed<M: Timed>(
    saved: &M::Saved,
    live: &mut M::Live,
    input: M::Input,
    out: &mut Output<M>,
    change: impl FnOnce(&mut Own<M>),
) {
    let mut own = Own::of(saved, live, input);
    change(&mut own);
    own.put(out);
}
