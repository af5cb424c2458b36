//! What TLS and a login cost: reads of one region with and without them, in turn.

use super::Plan;
use crate::{
    figures::median,
    load::{Keys, Load, Login, Operation, Protocol, Target, fill},
};
use anyhow::Context;
use serde::Serialize;
use sojourn_test_kit::cluster::{PASSWORD, SecuredRegion, Spec, USER};
use std::{path::Path, sync::Arc};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, RootCertStore,
        crypto::ring,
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

pub(super) fn run(plan: &Plan, tell: &mut dyn FnMut(&str)) -> anyhow::Result<Secured> {
    let secured = SecuredRegion::start(&Spec { place: plan.place.clone(), ..Spec::default() })?;

    let login = Login { user: USER, password: PASSWORD, tls: trusting(&secured.authority())? };
    let plain = Target::of(&secured.region);
    let by_user = Target { protocol: Protocol::Secured(login), ..plain.clone() };
    fill(&plain, 0..SESSIONS, VALUE_BYTES, CONNECTIONS).with_context(|| secured.region.tails())?;
    let reads = Load::new(Operation::Get, Keys::Uniform(0..SESSIONS), VALUE_BYTES, CONNECTIONS);
    let read = |target: &Target| reads.run(target, plan.turn(), || {}).with_context(|| secured.region.tails());
    let (mut without, mut with) = (Vec::new(), Vec::new());
    for _ in 0..plan.rounds {
        without.push(read(&plain)?.rate());
        with.push(read(&by_user)?.rate());
    }
    let (plain_per_s, secured_per_s) = (median(without), median(with));
    tell(&format!("sojourn: {secured_per_s:.0} reads/s by a user over TLS, {plain_per_s:.0} without either"));
    Ok(Secured { plain_per_s, secured_per_s })
}

/// Speaks TLS with those whom an authority certifies.
fn trusting(authority: &Path) -> anyhow::Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority)?)?;
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
    let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}
