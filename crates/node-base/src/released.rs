//! The released methods that take the first forms of the wire's types. **Add nothing to this
//! module.**

use handfast_wire as wire;

use crate::{
    platform::scope::{Hide, Scope},
    problem::Problem,
};

impl Scope {
    /// Checks a transaction.
    ///
    /// # Errors
    /// The first resource or name outside the scope.
    pub fn check_begin(&self, wanted: &wire::BeginTransaction) -> Result<(), Problem> {
        self.check_request(&wanted.clone().into())
    }
}

impl Hide for wire::Transaction {
    fn hide(&mut self, scope: &Scope) {
        let mut view = wire::TransactionView::from(self.clone());
        view.hide(scope);
        *self = view.into();
    }
}

impl Hide for wire::TransactionPage {
    fn hide(&mut self, scope: &Scope) {
        self.transactions.iter_mut().for_each(|line| line.stuck_at.hide(scope));
    }
}

impl Hide for wire::DetailedPage {
    fn hide(&mut self, scope: &Scope) {
        for line in &mut self.transactions {
            line.base.stuck_at.hide(scope);
            line.extra.steps.hide(scope);
        }
    }
}

impl Hide for wire::TransactionDetails {
    fn hide(&mut self, scope: &Scope) {
        self.step_failures.hide(scope);
    }
}
