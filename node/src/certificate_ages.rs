//! When this node's certificates end, as a metric: alerts say so weeks before.

use crate::{config::NodeConfig, small_file};
use prometheus::{GaugeVec, Opts, Registry};
use sojourn_consensus::certificates::Description;
use std::{
    path::{PathBuf, absolute},
    time::Duration,
};

/// How often the files are looked at: as often as by those who use them.
const LOOK_EVERY: Duration = Duration::from_secs(3);

/// The files with the certificates that the node shows and trusts, by the names that the metric gives them.
fn files(NodeConfig { tls, client_tls, .. }: &NodeConfig) -> Vec<(&'static str, PathBuf)> {
    let authority = tls.as_ref().map(|files| &files.authority);
    let of_clients = client_tls.as_ref().and_then(|options| options.authority.as_ref());
    let files = [
        ("tls", tls.as_ref().map(|files| &files.certificate)),
        ("client_tls", client_tls.as_ref().map(|options| &options.certificate)),
        ("authority", authority),
        ("client_authority", of_clients.filter(|_| of_clients != authority)),
    ];
    files.into_iter().filter_map(|(name, file)| Some((name, file?.clone()))).collect()
}

/// Registers the metric, and keeps it up to date until the task is cancelled.
///
/// # Errors
/// There is such a metric already.
pub fn measure(config: &NodeConfig, registry: &Registry) -> anyhow::Result<()> {
    let options = Opts::new(
        "certificate_expires_seconds",
        "Expiry time of a certificate of this node, in seconds since the Unix epoch.",
    );
    let ends = GaugeVec::new(options, &["certificate", "file"])?;
    registry.register(Box::new(ends.clone()))?;
    let files = files(config);
    if !files.is_empty() {
        tokio::spawn(async move {
            loop {
                for (name, file) in &files {
                    // An unreadable file is reported by those who use it.
                    let pem = small_file::read(file).unwrap_or_default();
                    if let Some(certificate) = Description::that_counts(&pem) {
                        let file = absolute(file).unwrap_or_else(|_| file.clone()).display().to_string();
                        ends.with_label_values(&[*name, file.as_str()]).set(certificate.ends_at_s as f64);
                    }
                }
                tokio::time::sleep(LOOK_EVERY).await;
            }
        });
    }
    Ok(())
}
