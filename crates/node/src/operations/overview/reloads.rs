//! Whether the running configuration is the one in the files.

use prometheus_client::{metrics::gauge::ConstGauge, registry::Registry};

/// How the last reload has ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct LastReload {
    /// It was refused, and the configuration from before it runs.
    pub has_failed: bool,
    /// How many changed settings take effect only at a restart.
    pub restart_needed: usize,
}

impl LastReload {
    /// Adds its metrics.
    pub fn register(self, registry: &mut Registry) {
        let help = "1 while the last reload of the configuration was refused";
        registry.register(
            "config_reload_failed",
            help,
            ConstGauge::new(u64::from(self.has_failed)),
        );
        let help = "Changed settings that take effect only at a restart";
        let count = ConstGauge::new(self.restart_needed as u64);
        registry.register("config_restart_needed", help, count);
    }

    /// For the overview. It names no setting, because every reader sees it.
    pub(super) fn line(self) -> Option<String> {
        let what = match self {
            Self { has_failed: true, .. } => "it was refused, and the old one runs".into(),
            Self { restart_needed: 0, .. } => return None,
            Self { restart_needed, .. } => {
                format!("settings wait for a restart ({restart_needed})")
            }
        };
        Some(format!("the changed configuration: {what}; `handfast config reload` tells more"))
    }
}
