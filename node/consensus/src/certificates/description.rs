//! What a certificate says, for people who look at it, renew it, or have to be told before it ends.

use rustls::pki_types::{CertificateDer, pem::PemObject};
use x509_parser::{
    extensions::GeneralName,
    prelude::{FromDer, X509Certificate},
};

/// A certificate's contents, as far as they matter here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The common name.
    pub name: String,
    /// Who has certified it, as a whole name: `CN=` and the common name, if it has no other part.
    pub issuer: String,
    /// The host names and addresses for which it is good.
    pub hosts: Vec<String>,
    /// Whether servers may show it.
    pub is_for_servers: bool,
    /// Whether clients may show it.
    pub is_for_clients: bool,
    /// Whether it certifies others.
    pub is_authority: bool,
    /// When it ends, in seconds since the Unix epoch.
    pub ends_at_s: u64,
}

impl Description {
    /// Describes the first certificate in a PEM file; `None` if there is none.
    pub fn of_pem(pem: &[u8]) -> Option<Self> {
        Self::of_der(&CertificateDer::pem_slice_iter(pem).next()?.ok()?)
    }

    /// Describes the certificate with which a PEM file stops being of use: the first, or the one that ends last if the file lists
    /// authorities, of which some may be on their way out.
    pub fn that_counts(pem: &[u8]) -> Option<Self> {
        let first = Self::of_pem(pem)?;
        let all = CertificateDer::pem_slice_iter(pem).filter_map(|der| Self::of_der(&der.ok()?));
        if first.is_authority { all.max_by_key(|authority| authority.ends_at_s) } else { Some(first) }
    }

    fn of_der(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let names = certificate.subject_alternative_name().ok().flatten();
        let names = names.map(|names| &names.value.general_names);
        let usage = certificate.extended_key_usage().ok().flatten().map(|usage| usage.value);
        let common = certificate.subject().iter_common_name().next();
        Some(Self {
            name: common.and_then(|name| name.as_str().ok()).unwrap_or_default().to_owned(),
            issuer: certificate.issuer().to_string(),
            hosts: names.into_iter().flatten().filter_map(host).collect(),
            is_for_servers: usage.is_some_and(|usage| usage.server_auth),
            is_for_clients: usage.is_some_and(|usage| usage.client_auth),
            is_authority: certificate.is_ca(),
            ends_at_s: u64::try_from(certificate.validity().not_after.timestamp()).unwrap_or(0),
        })
    }
}

fn host(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match bytes.len() {
            4 => <[u8; 4]>::try_from(*bytes).ok().map(|bytes| std::net::Ipv4Addr::from(bytes).to_string()),
            _ => <[u8; 16]>::try_from(*bytes).ok().map(|bytes| std::net::Ipv6Addr::from(bytes).to_string()),
        },
        _ => None,
    }
}
