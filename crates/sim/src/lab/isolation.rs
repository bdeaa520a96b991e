//! Phantoms under two-phase locking: with locks on the keys that a scan finds, and on its range.

use handfast_core::shard::Shard;

use super::{
    Experiment, Options, Table,
    chart::{Bar, bars},
    percent,
};
use crate::{
    explore::Model as _,
    mutants::Functions,
    random::Random,
    scans::{Action, FOUND_KEYS_ONLY, Scans},
};

type Race = fn(Functions<Shard>) -> Scans;

const RACES: [(&str, Race); 2] = [
    ("the same query twice", Scans::same_query_twice),
    ("at most one rich account", Scans::one_rich_account),
];

#[derive(Default)]
struct Count {
    both: usize,
    phantoms: usize,
}

pub(super) fn run(options: &Options) -> Experiment {
    let head = vec!["race", "locked", "both commit", "one or both abort", "phantoms", "rate"];
    let (mut table, mut picture) = (Table { head, rows: Vec::new() }, Vec::new());
    for (race, model) in RACES {
        for (locked, shard) in
            [("the keys found", FOUND_KEYS_ONLY), ("the range", Functions::RIGHT)]
        {
            let Count { both, phantoms } = trials(options, &model(shard));
            let numbers = [both, options.trials - both, phantoms].map(|number| number.to_string());
            let names = [race, locked].map(String::from);
            let rate = percent(phantoms, options.trials);
            table.rows.push(names.into_iter().chain(numbers).chain([rate]).collect());
            let shown = format!("{phantoms} of {}", options.trials);
            let label = format!("{race}; locks on {locked}");
            picture.push(Bar { label, value: phantoms as f64, shown });
        }
    }
    let text = format!(
        "Two shards hold accounts, and two transactions race, {} times for each line; their \
         messages arrive in a random order. In the first race, one transaction scans both shards \
         twice for balances above 1,000, while the other opens an account with 2,000 on the second \
         shard. In the second race, each finds no such account on either shard, and then opens \
         one. Every lock is held until the decision. But an account that does not exist yet has no \
         lock: if only the keys found are locked, the second scan finds more than the first, and \
         both transactions open the only rich account. No serial order explains that, and it is \
         counted as a phantom. A shard locks the whole range of a scan, with its gaps, so the \
         insert waits, or one of the two aborts. Seed {}.",
        options.trials, options.seed
    );
    let title = "Locks on rows do not keep out phantoms";
    let picture = bars("Races with a phantom", &picture);
    Experiment { name: "isolation", title, text, table, picture }
}

fn trials(options: &Options, model: &Scans) -> Count {
    let (mut random, mut count) = (Random::new(options.seed), Count::default());
    for _ in 0..options.trials {
        let mut state = model.init().remove(0);
        loop {
            // Messages are much faster than the timeout of a lock.
            let (timeouts, messages): (Vec<_>, Vec<_>) =
                model.actions(&state).into_iter().partition(|it| matches!(it, Action::TimeOut(..)));
            let possible = if messages.is_empty() { timeouts } else { messages };
            if possible.is_empty() {
                break;
            }
            state = model.next(&state, random.pick(&possible));
        }
        count.both += usize::from(state.committed() == 2);
        count.phantoms += usize::from(model.check_state(&state).is_err());
    }
    count
}
