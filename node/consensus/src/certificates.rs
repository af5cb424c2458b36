//! TLS between nodes: this node's certificate, and the authorities whose certificates it accepts.
//!
//! All certificates are issued for one name, [`NODE_NAME`], regardless of where a node listens: whoever has one is a
//! node of this world. Both ends check the name, since an authority may also certify others, such as applications. The
//! files are read again when they change. If the new ones are invalid, that is logged and the
//! old ones stay in use.
//!
//! Either all connections between nodes use TLS or none do, including those within a region: they all arrive at one
//! port, and if that port accepted some callers without TLS, it would have to accept everybody.

mod client_tls;
mod description;

pub use client_tls::{ClientTls, ClientTlsOptions, Protocol};
pub use description::Description;

use parking_lot::RwLock;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, RootCertStore, ServerConfig,
    SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{CryptoProvider, aws_lc_rs, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::{
        ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    version::TLS13,
};
use sojourn_storage::env::{Env, WatchedFiles};
use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The host name for which all nodes' certificates are issued.
pub const NODE_NAME: &str = "node.sojourn";

/// The largest file in bytes; enough for a chain of certificates.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// What to do about an expired certificate; part of the messages below.
pub const RENEW: &str = "renew it, for example with `sojourn certs node`; nodes reload certificates without a restart";

/// The paths of the files, each in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// The node's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The private key of that certificate.
    pub key: PathBuf,
    /// The certificates of the authorities whose nodes are accepted.
    pub authority: PathBuf,
}

/// Why the files cannot be used, and what to do about it.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadFiles(String);

/// The TLS configuration of a node. It is shared, and replaced as a whole when the files change.
pub struct Certificates(Arc<RwLock<Ends>>);

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates(..)")
    }
}

/// TLS for outgoing (`calling`) and incoming (`called`) connections.
struct Ends {
    calling: TlsConnector,
    called: TlsAcceptor,
}

impl Certificates {
    /// Reads the files, and reads them again whenever they change, for as long as the result is in use.
    ///
    /// # Errors
    /// The files cannot be used.
    pub fn open(env: &Env, files: &Files) -> Result<Arc<Self>, BadFiles> {
        let (paths, files) = ([&files.certificate, &files.key, &files.authority], files.clone());
        Ok(Arc::new(Self(keep_loaded(env, "certificates", paths, move |env| load(env, &files))?)))
    }

    /// Secures connections that this node opens.
    pub fn connector(&self) -> TlsConnector {
        self.0.read().calling.clone()
    }

    /// Secures connections that this node accepts.
    pub fn acceptor(&self) -> TlsAcceptor {
        self.0.read().called.clone()
    }
}

/// The host name that every node's certificate has to be valid for.
pub fn node_name() -> ServerName<'static> {
    // The name is a valid host name, which a test checks, so the fallback is never used.
    ServerName::try_from(NODE_NAME).unwrap_or(ServerName::IpAddress(std::net::Ipv4Addr::UNSPECIFIED.into()))
}

/// Accepts callers whose certificate passes and is for [`NODE_NAME`].
#[derive(Debug)]
struct NodeVerifier(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for NodeVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.0.verify_client_cert(own, between, now)?;
        verify_server_name(&ParsedCertificate::try_from(own)?, &node_name())?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

/// Why a certificate was refused, this node's or the other's; `None` if the error is not about TLS.
pub fn refusal(error: &io::Error) -> Option<String> {
    let tls = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    Some(explain(tls))
}

fn explain(error: &rustls::Error) -> String {
    use rustls::AlertDescription::{BadCertificate, CertificateExpired, CertificateRequired, UnknownCA};
    match error {
        rustls::Error::InvalidCertificate(reason) => match reason {
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                format!("its certificate has expired: {RENEW}")
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "its certificate is not valid yet: check the clocks of both nodes, or wait".to_owned()
            }
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "its certificate is not signed by the CA in `tls.authority`: issue the certificates of all nodes in \
                 the cluster from one CA"
                    .to_owned()
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                format!(
                    "its certificate is not valid for the name {NODE_NAME}, which every node certificate must include"
                )
            }
            other => format!("its certificate failed verification: {other}"),
        },
        rustls::Error::AlertReceived(CertificateExpired) => {
            format!("this node's certificate (`tls.certificate`) has expired: {RENEW}")
        }
        rustls::Error::AlertReceived(alert @ (UnknownCA | BadCertificate | CertificateRequired)) => format!(
            "it rejected this node's certificate, `tls.certificate` ({alert:?}): issue the certificates of all nodes \
             in the cluster from one CA, for the name {NODE_NAME}"
        ),
        other => format!("TLS handshake failed: {other}"),
    }
}

/// Makes something of files, and makes it anew whenever they change, for as long as it is in use. The first file has the
/// certificate.
fn keep_loaded<T: Send + Sync + 'static>(
    env: &Env,
    task: &'static str,
    files: [&PathBuf; 3],
    load: impl Fn(&Env) -> Result<T, BadFiles> + Send + 'static,
) -> Result<Arc<RwLock<T>>, BadFiles> {
    let mut watched = WatchedFiles::new(env, files.map(Clone::clone));
    let loaded = Arc::new(RwLock::new(load(env)?));
    let (in_use, file, machine) = (Arc::downgrade(&loaded), files[0].clone(), env.clone());
    env.spawn(task, async move {
        while in_use.strong_count() > 0 {
            let Some(current) = watched.look().await.then(|| in_use.upgrade()).flatten() else { continue };
            match load(&machine).map(|new| *current.write() = new) {
                Ok(()) => tracing::info!(file = %file.display(), "reloaded this node's certificate"),
                Err(error) => tracing::error!(%error, "cannot reload this node's certificate; keeping the loaded one"),
            }
        }
    });
    Ok(loaded)
}

fn load(env: &Env, files: &Files) -> Result<Ends, BadFiles> {
    let chain = certificates_in(env, "tls.certificate", &files.certificate)?;
    let key = private_key_in(env, "tls.key", &files.key)?;
    let roots = authorities_in(env, "tls.authority", &files.authority)?;
    let now = UnixTime::since_unix_epoch(Duration::from_millis(env.clock.wall_ms()));
    ends((chain, key), roots, now).map_err(|error| {
        let (file, reason) = (files.certificate.display(), explain(&error));
        BadFiles(format!("other nodes would reject the certificate `tls.certificate` ({file}): {reason}"))
    })
}

/// Builds both configurations, after checking that other nodes would accept the certificate.
fn ends(
    (chain, key): (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>),
    roots: RootCertStore,
    now: UnixTime,
) -> Result<Ends, rustls::Error> {
    let (provider, roots) = (Arc::new(crypto_provider()), Arc::new(roots));
    let bad = |error: rustls::server::VerifierBuilderError| rustls::Error::General(error.to_string());
    let callers = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build().map_err(bad)?;
    let callers = Arc::new(NodeVerifier(callers));
    let called = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone()).build().map_err(bad)?;
    let (own, between) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    callers.verify_client_cert(own, between, now)?;
    called.verify_server_cert(own, between, &node_name(), &[], now)?;
    let calling = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])?
        .with_root_certificates(roots)
        .with_client_auth_cert(chain.clone(), key.clone_key())?;
    let called = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(callers)
        .with_single_cert(chain, key)?;
    Ok(Ends { calling: TlsConnector::from(Arc::new(calling)), called: TlsAcceptor::from(Arc::new(called)) })
}

/// `key` is the key of the configuration that names the file, here and below.
fn certificates_in(env: &Env, key: &'static str, file: &Path) -> Result<Vec<CertificateDer<'static>>, BadFiles> {
    let bytes = read(env, key, file)?;
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| strange(key, file, "certificate"))
}

fn private_key_in(env: &Env, key: &'static str, file: &Path) -> Result<PrivateKeyDer<'static>, BadFiles> {
    PrivateKeyDer::from_pem_slice(&read(env, key, file)?).map_err(|_| strange(key, file, "private key"))
}

fn authorities_in(env: &Env, key: &'static str, file: &Path) -> Result<RootCertStore, BadFiles> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates_in(env, key, file)? {
        roots.add(certificate).map_err(|_| strange(key, file, "certificate"))?;
    }
    Ok(roots)
}

fn read(env: &Env, key: &'static str, file: &Path) -> Result<Vec<u8>, BadFiles> {
    env.disk.read(file, FILE_BYTES_MAX).map_err(|error| unreadable(key, file, &error))
}

fn unreadable(key: &'static str, file: &Path, error: &io::Error) -> BadFiles {
    let file = file.display();
    let reason = match error.kind() {
        io::ErrorKind::PermissionDenied => {
            format!("permission denied; to give the service access, run `chgrp sojourn {file}` and `chmod 640 {file}`")
        }
        _ => error.to_string(),
    };
    BadFiles(format!("cannot read `{key}` ({file}): {reason}"))
}

fn strange(key: &'static str, file: &Path, what: &'static str) -> BadFiles {
    BadFiles(format!("`{key}` ({}) contains no {what} in PEM format: correct the file or the setting", file.display()))
}

/// The cryptography of TLS connections, except those of MongoDB's driver, which brings its own.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but sessions are encrypted with it too, and it builds quickly"
)]
pub fn crypto_provider() -> CryptoProvider {
    // A rustls server picks P-384 whenever it is offered, and aws-lc computes that in a third of ring's time. After a partition all
    // connections are opened at once, and requests wait for that.
    let kx_groups = vec![aws_lc_rs::kx_group::SECP384R1, ring::kx_group::X25519, ring::kx_group::SECP256R1];
    CryptoProvider { kx_groups, ..ring::default_provider() }
}

#[cfg(test)]
pub mod samples;
#[cfg(test)]
mod tests;
