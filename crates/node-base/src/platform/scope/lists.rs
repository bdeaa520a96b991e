//! Limits a list that is ordered by name, such as that of locks or streams, to the token's
//! prefixes. A token may have several prefixes, so one list becomes several range reads, which are
//! joined into one page. The names of other teams are then never read.

use super::Scope;
use crate::problem::Problem;

impl Scope {
    /// The prefixes to list for the parameter `prefix`, as [`Scope::within`].
    ///
    /// # Errors
    /// No name in scope begins with it.
    pub fn ranges(&self, prefix: &str) -> Result<Vec<String>, Problem> {
        let ranges = self.within(prefix);
        if ranges.is_empty() {
            self.check_name("prefix", prefix)?;
        }
        Ok(ranges)
    }

    /// One page of a list by name. `read` gets a prefix and a limit, and returns the entries and
    /// its own cursor for the next page.
    pub async fn page<T, F: Future<Output = Result<(Vec<T>, Option<String>), Problem>>>(
        &self,
        (prefix, limit): (&str, usize),
        name: fn(&T) -> &str,
        read: impl Fn(String, usize) -> F,
    ) -> Result<(Vec<T>, Option<String>), Problem> {
        let mut all: Vec<T> = Vec::new();
        for range in self.ranges(prefix)? {
            if all.len() >= limit {
                let next = all.last().map(|last| name(last).to_owned());
                return Ok((all, next));
            }
            let (found, next) = read(range, limit - all.len()).await?;
            all.extend(found);
            if next.is_some() {
                return Ok((all, next));
            }
        }
        Ok((all, None))
    }
}
