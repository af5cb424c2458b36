//! Connects to a store by its settings.

use crate::{SessionStore, StoreError, StoreSettings};
use std::{fs, sync::Arc};

/// The largest file with certificates or a secret.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Opens a store. Connections are made when they are first needed, so a store that is down is no error here.
///
/// # Errors
/// The settings name an unknown store or one whose driver is not in this build, or do not fit it.
pub async fn open(settings: &StoreSettings) -> Result<Arc<dyn SessionStore>, StoreError> {
    // Drivers read these whole.
    let is_large = |file: &str| fs::metadata(file).is_ok_and(|file| file.len() > FILE_BYTES_MAX);
    if let Some((name, _)) = settings.values().iter().find(|(name, file)| name.ends_with("_file") && is_large(file)) {
        return Err(StoreError::setting(name, "the file is larger than the limit of 1 MiB: check the path"));
    }
    // MongoDB's driver brings a second provider. The others then panic, unless the process has chosen one.
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, but nodes use it among themselves too")]
    let _chosen_already = rustls::crypto::ring::default_provider().install_default();
    match driver(&settings.scheme())? {
        #[cfg(feature = "redis")]
        "redis" => crate::redis::open(settings),
        #[cfg(feature = "sql")]
        "sql" => crate::sql::open(settings),
        #[cfg(feature = "mongodb")]
        "mongodb" => crate::mongo::open(settings).await,
        "file" => crate::files::open(settings),
        feature => Err(StoreError::setting(
            "url",
            format!("this build of sojourn has no driver for that store: build it with `--features {feature}`"),
        )),
    }
}

/// The driver for a URL scheme, by the name of its cargo feature. That for files is in every build.
fn driver(scheme: &str) -> Result<&'static str, StoreError> {
    match scheme {
        "redis" | "rediss" | "sojourn" | "sojourns" | "redis+sentinel" | "rediss+sentinel" | "redis+cluster"
        | "rediss+cluster" | "valkey" | "valkeys" => Ok("redis"),
        "postgres" | "postgresql" | "mysql" | "mariadb" | "sqlite" => Ok("sql"),
        "mongodb" | "mongodb+srv" => Ok("mongodb"),
        "file" => Ok("file"),
        other => Err(StoreError::setting(
            "url",
            format!("unsupported store type {other:?}: use redis, postgres, mysql, sqlite, mongodb or file"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::settings;

    /// `.ci/full` also runs this without the drivers.
    #[tokio::test]
    async fn a_missing_driver_is_reported_with_its_feature() {
        for (url, feature, is_built) in [
            ("redis://127.0.0.1:1", "redis", cfg!(feature = "redis")),
            ("postgres://127.0.0.1:1/shop", "sql", cfg!(feature = "sql")),
            ("mongodb://127.0.0.1:1/shop", "mongodb", cfg!(feature = "mongodb")),
        ] {
            let error = open(&settings(&[("url", url)]).expect("valid")).await.err().map(|error| error.to_string());
            let names_feature = error.as_ref().is_some_and(|error| error.contains(&format!("--features {feature}")));
            assert_eq!(names_feature, !is_built, "{url}: {error:?}");
        }
    }
}
