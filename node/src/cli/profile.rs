//! Where a command's nodes are and who asks them: from flags, the environment, or a file with the worlds that somebody
//! looks after, so that `--world prod` is all there is to type.

use super::password;
use crate::address::remote_host;
use crate::small_file;
use anyhow::{Context, bail, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};
use tokio_rustls::rustls::{
    ClientConfig, ConfigBuilder, RootCertStore,
    client::WantsClientCert,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

/// Where help lists these flags, apart from those of each command.
pub const HEADING: &str = "Connection options";

/// Names a world and whoever asks.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct WhoArgs {
    /// Cluster ("world") to connect to: a profile with nodes and credentials in `~/.config/sojourn/worlds.toml`
    #[arg(long, global = true, value_name = "NAME", env = "SOJOURN_WORLD", hide_env_values = true, help_heading = HEADING)]
    world: Option<String>,
    /// User to authenticate as; the password is read from SOJOURN_PASSWORD or a prompt, a token from SOJOURN_TOKEN
    #[arg(id = "as", long = "as", global = true, value_name = "USER", env = "SOJOURN_USER", hide_env_values = true,
          help_heading = HEADING)]
    user: Option<String>,
    /// CA certificate (PEM) for verifying the nodes [default: the system trust store]
    #[arg(long = "ca-cert", visible_alias = "authority", global = true, value_name = "FILE", env = "SOJOURN_AUTHORITY",
          hide_env_values = true, help_heading = HEADING)]
    authority: Option<PathBuf>,
}

/// A world of the file.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Profile {
    /// The HTTP addresses of some nodes.
    nodes: Vec<String>,
    authority: Option<PathBuf>,
    /// What the person shows to nodes that demand certificates.
    certificate: Option<PathBuf>,
    /// Its private key.
    key: Option<PathBuf>,
    user: Option<String>,
    /// A file that holds the user's password.
    password_file: Option<PathBuf>,
    /// A file that holds a token.
    token_file: Option<PathBuf>,
}

/// How to ask.
#[derive(Clone, Default)]
pub struct Access {
    /// The nodes, if the file names them.
    pub nodes: Option<Vec<String>>,
    /// The `Authorization` header.
    pub authorization: Option<String>,
    /// Whether to speak TLS where an address does not say so.
    pub is_secure: bool,
    authority: Option<PathBuf>,
    /// A certificate and its key.
    identity: Option<(PathBuf, PathBuf)>,
    /// Cached on first use: to read the machine's authorities takes longer than a request.
    tls: OnceLock<ClientConfig>,
}

impl WhoArgs {
    /// The flags that say the same once more, with their values.
    pub fn flags(&self) -> impl Iterator<Item = (&'static str, String)> {
        let authority = self.authority.as_ref().map(|file| file.display().to_string());
        let flags = [("--world", self.world.clone()), ("--as", self.user.clone()), ("--ca-cert", authority)];
        flags.into_iter().filter_map(|(flag, value)| Some((flag, value?)))
    }

    /// Reads the file and the credentials.
    ///
    /// # Errors
    /// The world is not in the file, or a file cannot be read.
    pub fn access(&self) -> anyhow::Result<Access> {
        let (profile, directory) = match &self.world {
            Some(world) => profile(world)?,
            None => (Profile::default(), PathBuf::new()),
        };
        let user = self.user.clone().or(profile.user);
        let secret = |file: &Option<PathBuf>| file.as_ref().map(|file| read_secret(&directory.join(file))).transpose();
        let token = std::env::var("SOJOURN_TOKEN").ok();
        let token = if token.is_some() || self.user.is_some() { token } else { secret(&profile.token_file)? };
        let authorization = match (token, user) {
            (Some(token), _) => Some(format!("Bearer {token}")),
            (None, Some(user)) => {
                let password = match std::env::var("SOJOURN_PASSWORD") {
                    Ok(password) => password,
                    Err(_) => match secret(&profile.password_file)? {
                        Some(password) => password,
                        None => password::ask_for(&user)?,
                    },
                };
                Some(format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
            }
            (None, None) => None,
        };
        let authority = self.authority.clone().or(profile.authority.map(|file| directory.join(file)));
        let identity = match (profile.certificate, profile.key) {
            (Some(certificate), Some(key)) => Some((directory.join(certificate), directory.join(key))),
            (None, None) => None,
            _ => bail!("a profile needs both `certificate` and `key`, or neither"),
        };
        let nodes = self.world.is_some().then_some(profile.nodes);
        let is_secure = nodes.is_some() || authority.is_some();
        Ok(Access { nodes, authorization, is_secure, authority, identity, tls: OnceLock::new() })
    }
}

impl Access {
    /// Speaks TLS with nodes that this authority certifies, without a login.
    pub fn trusting(authority: &Path) -> Self {
        Self { is_secure: true, authority: Some(authority.to_owned()), ..Self::default() }
    }

    /// Whether to speak TLS with a node, and its address. A login goes to other machines in no other way, unless somebody typed
    /// `http://`.
    pub fn way_to<'a>(&self, node: &'a str) -> (bool, &'a str) {
        match (node.strip_prefix("https://"), node.strip_prefix("http://")) {
            (Some(address), _) => (true, address.trim_end_matches('/')),
            (_, Some(address)) => (false, address.trim_end_matches('/')),
            (None, None) => {
                let is_secured = self.authorization.is_some() || self.authority.is_some();
                (self.is_secure || is_secured && remote_host(node).is_some(), node)
            }
        }
    }

    /// The TLS configuration.
    ///
    /// # Errors
    /// The authority's certificate cannot be read.
    pub fn tls(&self) -> anyhow::Result<&ClientConfig> {
        if let Some(tls) = self.tls.get() {
            return Ok(tls);
        }
        let mut roots = RootCertStore::empty();
        match &self.authority {
            Some(file) => {
                let cannot = || format!("cannot read the CA certificate {}", file.display());
                for certificate in CertificateDer::pem_slice_iter(&small_file::read(file).with_context(cannot)?) {
                    roots.add(certificate.with_context(cannot)?)?;
                }
                ensure!(!roots.is_empty(), "{} contains no PEM certificate", file.display());
            }
            None => drop(roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs)),
        }
        let config = trusting(roots)?;
        let config = match &self.identity {
            None => config.with_no_client_auth(),
            Some((certificate, key)) => {
                let cannot = |file: &Path| format!("cannot read {}", file.display());
                let read = |file: &Path| small_file::read(file).with_context(|| cannot(file));
                let chain = CertificateDer::pem_slice_iter(&read(certificate)?).collect::<Result<Vec<_>, _>>();
                let chain = chain.with_context(|| cannot(certificate))?;
                let key = PrivateKeyDer::from_pem_slice(&read(key)?).with_context(|| cannot(key))?;
                config.with_client_auth_cert(chain, key)?
            }
        };
        Ok(self.tls.get_or_init(|| config))
    }
}

/// The file's place: `SOJOURN_WORLDS`, else under the person's configuration.
fn place() -> PathBuf {
    let variable = |name: &str| std::env::var_os(name).map(PathBuf::from);
    let home = || variable("HOME").unwrap_or_default().join(".config");
    variable("SOJOURN_WORLDS")
        .unwrap_or_else(|| variable("XDG_CONFIG_HOME").unwrap_or_else(home).join("sojourn/worlds.toml"))
}

fn profile(world: &str) -> anyhow::Result<(Profile, PathBuf)> {
    let file = place();
    let text = small_file::read_text(&file).with_context(|| {
        format!(
            "cannot read {}, which should define the profile {world}, for example:\n  [{world}]\n  nodes = \
             [\"10.0.0.1:7402\"]",
            file.display()
        )
    })?;
    let mut worlds: BTreeMap<String, Profile> =
        toml::from_str(&text).with_context(|| format!("{} is not a valid profile file", file.display()))?;
    let known = worlds.keys().cloned().collect::<Vec<_>>().join(", ");
    let Some(profile) = worlds.remove(world) else {
        bail!("{} has no profile {world}; it has {known}", file.display())
    };
    ensure!(!profile.nodes.is_empty(), "the profile {world} in {} has no `nodes`", file.display());
    Ok((profile, file.parent().unwrap_or(Path::new("")).to_owned()))
}

/// Reads a secret that others on this machine cannot read.
fn read_secret(file: &Path) -> anyhow::Result<String> {
    let cannot = || format!("cannot read {}", file.display());
    let mode = std::fs::metadata(file).with_context(cannot)?.mode();
    ensure!(mode & 0o077 == 0, "the secret in {0} is accessible to other users: run chmod 600 {0}", file.display());
    Ok(small_file::read_text(file).with_context(cannot)?.trim().to_owned())
}

/// Begins the TLS configuration of a client.
pub fn trusting(roots: RootCertStore) -> anyhow::Result<ConfigBuilder<ClientConfig, WantsClientCert>> {
    let builder = ClientConfig::builder_with_provider(sojourn_consensus::certificates::crypto_provider().into());
    Ok(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_go_to_other_machines_over_tls() {
        let of = |authorization: Option<&str>, node: &'static str| {
            let access = Access { authorization: authorization.map(str::to_owned), ..Access::default() };
            access.way_to(node)
        };
        assert_eq!(of(None, "10.0.0.1:7402"), (false, "10.0.0.1:7402"));
        assert_eq!(of(Some("Bearer x"), "10.0.0.1:7402"), (true, "10.0.0.1:7402"));
        assert_eq!(of(Some("Bearer x"), "127.0.0.1:7402"), (false, "127.0.0.1:7402"));
        assert_eq!(of(Some("Bearer x"), "http://10.0.0.1:7402/"), (false, "10.0.0.1:7402"));
        assert_eq!(of(None, "https://na-1:7402"), (true, "na-1:7402"));
        let access = Access { authority: Some("authority.pem".into()), ..Access::default() };
        assert_eq!((access.way_to("10.0.0.1:7402").0, access.way_to("127.0.0.1:7402").0), (true, false));
    }
}
