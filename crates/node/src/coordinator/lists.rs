//! Lists of transactions: of the whole node, or of a scope.

use std::sync::Arc;

use handfast_wire as wire;

use super::{Coordinator, Rejected, troubles, view};
use crate::scope::Scope;

/// Most transactions that are read to count those of a scope.
const COUNTED_MAX: usize = 2_000;

impl Coordinator {
    /// A page of transactions, newest first.
    ///
    /// # Errors
    /// `WrongState` for an invalid filter.
    pub async fn list(&self, filter: wire::ListFilter) -> Result<wire::TransactionPage, Rejected> {
        self.list_within(filter, &Scope::ALL).await
    }

    pub(crate) async fn list_within(
        &self,
        filter: wire::ListFilter,
        scope: &Scope,
    ) -> Result<wire::TransactionPage, Rejected> {
        if troubles::is_selected_here(&filter) {
            return self.list_troubled(filter, scope.clone()).await;
        }
        let list = view::List::new(filter)?.within(scope);
        let (inner, asked) = (Arc::clone(&self.inner), list.clone());
        let voting = match list.begins_in_memory() {
            true => self.ask(move |partition| asked.voting(partition, &inner.runs)).await?,
            false => Vec::new(),
        };
        let (inner, asked) = (Arc::clone(&self.inner), list.clone());
        let mut page = self.read(move |reader| asked.page(reader, &inner.scans, voting)).await?;
        if page.transactions.iter().any(view::List::is_more_in_memory) {
            let told = move |partition: &mut _| {
                list.tell_live(partition, &mut page);
                page
            };
            page = self.ask(told).await?;
        }
        Ok(page)
    }

    /// The first transactions of a scope that a filter selects, and whether these are all.
    pub(crate) async fn lines_within(
        &self,
        filter: wire::ListFilter,
        scope: &Scope,
    ) -> Result<(Vec<wire::TransactionLine>, bool), Rejected> {
        const PAGE: u16 = 500;
        let (mut lines, mut after) = (Vec::new(), None);
        for _ in 0..COUNTED_MAX / usize::from(PAGE) {
            let filter = wire::ListFilter { limit: Some(PAGE.into()), after, ..filter.clone() };
            let page = self.list_within(filter, scope).await?;
            lines.extend(page.transactions);
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        Ok((lines, after.is_none()))
    }
}
