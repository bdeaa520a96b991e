//! A model fails if a production machine makes a record that does not fit.

use handfast_core::transaction::{Record, Saved, Transaction};
use handfast_sim::mutants::Functions;

#[test]
#[should_panic(expected = "Finished does not fit")]
fn a_misfit_fails_the_model() {
    Functions::<Transaction>::RIGHT.apply_checked(&mut Saved::default(), &Record::Finished);
}
