//! What TLS and a login cost: reads of one region with and without them, in turn.

use super::Plan;
use crate::{
    figures::in_turn,
    load::{Keys, Load, Login, Operation, Protocol, Target, fill},
};
use anyhow::Context;
use serde::Serialize;
use sojourn_test_kit::cluster::{PASSWORD, SecuredRegion, USER};
use std::{path::Path, sync::Arc};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        pki_types::{CertificateDer, pem::PemObject},
    },
};

const CONNECTIONS: usize = 64;
const VALUE_BYTES: usize = 1024;
const SESSIONS: u64 = 5_000;

/// Reads a second, medians of all turns.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Secured {
    /// Without TLS and without a login.
    pub plain_per_s: f64,
    /// By a user over TLS.
    pub secured_per_s: f64,
}

pub(super) fn run(plan: &Plan) -> anyhow::Result<Secured> {
    let secured = SecuredRegion::start(&plan.region())?;

    let login = Login { user: USER, password: PASSWORD, tls: trusting(&secured.authority())? };
    let plain = Target::of(&secured.region);
    let by_user = Target { protocol: Protocol::Secured(login), ..plain.clone() };
    fill(&plain, 0..SESSIONS, VALUE_BYTES, CONNECTIONS).with_context(|| secured.region.tails())?;
    let reads = Load::new(Operation::Get, Keys::Uniform(0..SESSIONS), VALUE_BYTES, CONNECTIONS);
    let rates = in_turn(plan.rounds, &[plain, by_user], |_, target| {
        Ok([reads.run(target, plan.turn(), || {}).with_context(|| secured.region.tails())?.rate()])
    })?;
    Ok(Secured { plain_per_s: rates[0][0], secured_per_s: rates[1][0] })
}

/// Speaks TLS with those whom an authority certifies.
fn trusting(authority: &Path) -> anyhow::Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority)?)?;
    let config = ClientConfig::builder_with_provider(Arc::new(sojourn_consensus::certificates::crypto_provider()));
    let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}
