//! The space on the file system of a data directory, as metrics.

use handfast_storage::Storage;
use prometheus_client::{metrics::gauge::ConstGauge, registry::Registry};

/// Adds nothing for a storage that has no directory, or if the system does not tell.
pub(super) async fn register(storage: &dyn Storage, registry: &mut Registry) {
    let Some(directory) = storage.directory().map(std::path::Path::to_owned) else { return };
    let asked = tokio::task::spawn_blocking(move || rustix::fs::statvfs(directory));
    let Ok(Ok(space)) = asked.await else { return };
    for (name, help, blocks) in [
        ("disk_free_bytes", "The space that the data directory can still use", space.f_bavail),
        ("disk_size_bytes", "The size of the data directory's file system", space.f_blocks),
    ] {
        registry.register(name, help, ConstGauge::new(blocks as f64 * space.f_frsize as f64));
    }
}
