//! TLS for applications and operators: the certificate that a node shows them, and whether they need one, too.

use super::{BadFiles, certificates_in, explain, read, strange, watch};
use parking_lot::RwLock;
use rustls::{
    RootCertStore, ServerConfig,
    crypto::ring,
    pki_types::{PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
    version::{TLS12, TLS13},
};
use sojourn_storage::env::{Env, WatchedFiles};
use std::{fmt, path::PathBuf, sync::Arc};
use tokio_rustls::TlsAcceptor;

/// Which files to use, each in PEM format, and from which version of TLS on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientTlsOptions {
    /// The certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// The private key of that certificate.
    pub key: PathBuf,
    /// If set, clients need a certificate of one of these authorities.
    pub authority: Option<PathBuf>,
    /// Whether TLS 1.2 is accepted, too.
    pub accepts_tls12: bool,
}

/// What is spoken on a port: clients of HTTP choose its version during the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Redis.
    Redis,
    /// gRPC, over HTTP/2.
    Grpc,
    /// HTTP/1.1.
    Http,
}

/// The TLS configuration of a node's ports for clients. It is shared, and replaced as a whole when the files change.
pub struct ClientTls(RwLock<[TlsAcceptor; 3]>);

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientTls(..)")
    }
}

impl ClientTls {
    /// Reads the files, and reads them again whenever they change, for as long as the result is in use.
    ///
    /// # Errors
    /// The files cannot be used.
    pub fn open(env: &Env, options: &ClientTlsOptions) -> Result<Arc<Self>, BadFiles> {
        let files = [&options.certificate, &options.key, options.authority.as_ref().unwrap_or(&options.key)];
        let (watched, file) = (WatchedFiles::new(env, files.map(Clone::clone)), options.certificate.clone());
        let tls = Arc::new(Self(RwLock::new(load(env, options)?)));
        let (reloading, options) = (env.clone(), options.clone());
        let reload = move |tls: &Self| {
            *tls.0.write() = load(&reloading, &options)?;
            Ok(())
        };
        env.spawn("client-certificates", watch(Arc::downgrade(&tls), file, watched, reload));
        Ok(tls)
    }

    /// Secures connections that clients open.
    pub fn acceptor(&self, protocol: Protocol) -> TlsAcceptor {
        self.0.read()[protocol as usize].clone()
    }
}

fn load(env: &Env, options: &ClientTlsOptions) -> Result<[TlsAcceptor; 3], BadFiles> {
    const KEYS: [&str; 3] = ["client_tls.certificate", "client_tls.key", "client_tls.authority"];
    let ClientTlsOptions { certificate, key, authority, accepts_tls12 } = options;
    let chain = certificates_in(env, KEYS[0], certificate)?;
    let pem = read(env, KEYS[1], key)?;
    let private = PrivateKeyDer::from_pem_slice(&pem).map_err(|_| strange(KEYS[1], key, "private key"))?;
    let versions = if *accepts_tls12 { &[&TLS13, &TLS12][..] } else { &[&TLS13] };
    let provider = Arc::new(ring::default_provider());
    let mut roots = RootCertStore::empty();
    if let Some(file) = authority {
        for certificate in certificates_in(env, KEYS[2], file)? {
            roots.add(certificate).map_err(|_| strange(KEYS[2], file, "certificate"))?;
        }
    }
    let built = || {
        let config = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(versions)?;
        let config = if authority.is_some() {
            let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let clients = clients.build().map_err(|error| rustls::Error::General(error.to_string()))?;
            config.with_client_cert_verifier(clients)
        } else {
            config.with_no_client_auth()
        };
        config.with_single_cert(chain, private)
    };
    let config = built().map_err(|error| BadFiles::Useless {
        key: KEYS[0],
        file: certificate.display().to_string(),
        reason: explain(&error),
    })?;
    let speaking = |protocols: &[&[u8]]| {
        let mut config = config.clone();
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        TlsAcceptor::from(Arc::new(config))
    };
    Ok([speaking(&[]), speaking(&[b"h2"]), speaking(&[b"http/1.1"])])
}
