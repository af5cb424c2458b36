//! TLS for applications and operators: the certificate that a node shows them, and whether they need one, too.

use super::{BadFiles, authorities_in, certificates_in, explain, keep_loaded, private_key_in};
use parking_lot::RwLock;
use rustls::{
    ServerConfig,
    server::WebPkiClientVerifier,
    version::{TLS12, TLS13},
};
use sojourn_storage::env::Env;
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
pub struct ClientTls(Arc<RwLock<[TlsAcceptor; 3]>>);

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
        let options = options.clone();
        Ok(Arc::new(Self(keep_loaded(env, "client-certificates", files, move |env| load(env, &options))?)))
    }

    /// Secures connections that clients open.
    pub fn acceptor(&self, protocol: Protocol) -> TlsAcceptor {
        self.0.read()[protocol as usize].clone()
    }
}

fn load(env: &Env, options: &ClientTlsOptions) -> Result<[TlsAcceptor; 3], BadFiles> {
    let ClientTlsOptions { certificate, key, authority, accepts_tls12 } = options;
    let chain = certificates_in(env, "client_tls.certificate", certificate)?;
    let private = private_key_in(env, "client_tls.key", key)?;
    let roots = authority.as_ref().map(|file| authorities_in(env, "client_tls.authority", file)).transpose()?;
    let versions = if *accepts_tls12 { &[&TLS13, &TLS12][..] } else { &[&TLS13] };
    let provider = Arc::new(super::crypto_provider());
    let built = || {
        let config = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(versions)?;
        let config = if let Some(roots) = roots {
            let clients = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let clients = clients.build().map_err(|error| rustls::Error::General(error.to_string()))?;
            config.with_client_cert_verifier(clients)
        } else {
            config.with_no_client_auth()
        };
        config.with_single_cert(chain, private)
    };
    let config = built().map_err(|error| {
        BadFiles(format!("`client_tls.certificate` ({}) cannot be used: {}", certificate.display(), explain(&error)))
    })?;
    let speaking = |protocols: &[&[u8]]| {
        let mut config = config.clone();
        config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
        TlsAcceptor::from(Arc::new(config))
    };
    Ok([speaking(&[]), speaking(&[b"h2"]), speaking(&[b"http/1.1"])])
}
