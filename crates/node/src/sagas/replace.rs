//! In development, a changed definition replaces its version.

use handfast_wire as wire;

use super::Definitions;

/// The maximum number of open runs that the warning names.
const GIDS_MAX: usize = 10;

impl Definitions {
    /// From now on, a changed definition replaces its version. Never call it in a cluster, whose
    /// shares read each version only once.
    pub fn allow_replacing(&self) {
        self.sagas.allow_replacing();
    }

    /// Whether [`Definitions::allow_replacing`] was called.
    pub fn allows_replacing(&self) -> bool {
        self.sagas.allows_replacing()
    }

    /// Logs that this definition has replaced another, and returns the warning for its sender.
    pub(super) async fn report_replacement(&self, new: &wire::SagaDefinition) -> wire::SagaFinding {
        let saga = format!("{}@{}", new.name, new.version);
        tracing::warn!(saga, "a changed definition has replaced its version");
        let filter = wire::ListFilter {
            saga: Some(saga.clone()),
            state: Some("open".into()),
            ..Default::default()
        };
        let page = self.transactions.coordinator().api().lines_within(filter, &self.scope).await;
        let runs = page.map_or_else(|_| "its open runs are not known".into(), |it| open_runs(&it));
        wire::SagaFinding {
            level: wire::FindingLevel::Warning,
            code: "replaced".into(),
            branch: None,
            message: format!("`{saga}` was replaced; {runs}"),
            better: "if this version is deployed already, raise it before the next deploy".into(),
        }
    }
}

fn open_runs(page: &wire::TransactionPage) -> String {
    let count = page.transactions.len();
    let gids = page.transactions.iter().take(GIDS_MAX).map(|run| run.gid.as_str());
    let gids = Vec::from_iter(gids.chain((count > GIDS_MAX).then_some("…"))).join(", ");
    let at_least = if page.next.is_some() { "at least " } else { "" };
    match count {
        0 => "it has no open runs".into(),
        1 => format!("1 open run keeps the old plan, and calls the new code: {gids}"),
        _ => {
            format!("{at_least}{count} open runs keep the old plan, and call the new code: {gids}")
        }
    }
}
