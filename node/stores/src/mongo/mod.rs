//! Sessions of connect-mongo in MongoDB.

mod error;
mod form;
pub mod object;
mod store;

use crate::{
    SessionStore, StoreError, StoreSettings,
    blocking::Threads,
    limiter::Limiter,
    settings::{OF_SECRETS, OF_SERVERS},
};
use form::Forms;
use mongodb::{
    Client,
    options::{ClientOptions, Tls},
};
use std::{sync::Arc, time::Duration};
use store::MongoStore;

/// Those of the library and the driver.
const COLLECTION: &str = "sessions";
const DATABASE: &str = "test";

/// Opens the store. Only a `mongodb+srv` URL needs the network here, to look up the servers' names.
pub async fn open(settings: &StoreSettings) -> Result<Arc<dyn SessionStore>, StoreError> {
    settings.accept_only(&[OF_SERVERS, OF_SECRETS, &["library", "table", "stringify"]])?;
    let timeout = settings.timeout()?;
    let forms = Arc::new(Forms::new(settings)?);
    let options = client_options(settings, timeout).await?;
    let database = options.default_database.clone().unwrap_or_else(|| DATABASE.to_owned());
    let client = Client::with_options(options).map_err(|error| StoreError::setting("url", error.to_string()))?;
    let sessions = client.database(&database).collection(settings.get("table").unwrap_or(COLLECTION));
    let (limiter, threads) = (Limiter::new(settings.connections()?, timeout), Threads::new(timeout));
    Ok(Arc::new(MongoStore { sessions, forms, limiter, threads }))
}

async fn client_options(settings: &StoreSettings, timeout: Duration) -> Result<ClientOptions, StoreError> {
    let mut options = ClientOptions::parse(settings.url()).await.map_err(|error| match error::of(error) {
        StoreError::Failed(reason) => StoreError::setting("url", reason),
        away => away,
    })?;
    if let Some(password) = settings.password()? {
        let user = options.credential.as_mut();
        let user = user.ok_or_else(|| {
            StoreError::setting("url", "a password is set but the URL has no user: use mongodb://USER@HOST/")
        })?;
        user.password = Some(password);
    }
    if let Some(file) = settings.get("ca_file") {
        let mut tls = match options.tls.take() {
            Some(Tls::Enabled(tls)) => tls,
            Some(Tls::Disabled) | None => Default::default(),
        };
        tls.ca_file_path = Some(file.into());
        options.tls = Some(Tls::Enabled(tls));
    }
    options.max_pool_size = Some(settings.connections()?);
    options.connect_timeout = Some(timeout);
    options.server_selection_timeout = Some(timeout);
    Ok(options)
}
