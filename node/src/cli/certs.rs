//! `sojourn certs`: creates a certificate authority for the nodes of a world, and their certificates.

use super::{
    flags::duration,
    machine::now_ms,
    output::{Format, counted, table},
};
use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType,
};
use serde::Serialize;
use sojourn_consensus::certificates::{Description, NODE_NAME};
use std::{
    fs::{self, OpenOptions, Permissions},
    io::Write,
    net::IpAddr,
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// Create and renew TLS certificates for nodes and clients.
///
/// Run `sojourn certs init` once to create a certificate authority (CA). Then run `sojourn certs node NAME` for each
/// node. Copy NAME.pem, NAME.key and the CA certificate authority.pem to the node, and set `tls.certificate`, `tls.key`
/// and `tls.authority` to their paths. Do not keep the CA key authority.key on a node: anyone who has it can issue node
/// certificates.
#[derive(Debug, Args)]
pub struct CertsArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Create a certificate authority (CA): authority.pem and authority.key
    Init(OutputDirectory),
    /// Issue a certificate for mutual TLS between nodes: NAME.pem and NAME.key; overwrites existing files
    Node {
        /// Base name of the files, such as na-1
        name: String,
        #[command(flatten)]
        place: OutputDirectory,
    },
    /// Issue a server certificate for client connections: NAME.pem and NAME.key; overwrites existing files
    ///
    /// Set `client_tls.certificate` and `client_tls.key` to their paths, and give authority.pem to the clients.
    Server {
        /// Base name of the files, such as na-1-clients
        name: String,
        /// Host name or IP address that clients use to reach the node; repeatable
        #[arg(long, required = true, value_name = "NAME")]
        host: Vec<String>,
        #[command(flatten)]
        place: OutputDirectory,
    },
    /// Issue a client certificate: NAME.pem and NAME.key; overwrites existing files
    ///
    /// Clients need one if `client_tls.authority` is set to authority.pem (mutual TLS).
    Client {
        /// Base name of the files, such as shop
        name: String,
        #[command(flatten)]
        place: OutputDirectory,
    },
    /// Show the purpose and expiry date of certificates
    Show {
        /// Certificate files [default: all in --dir]
        files: Vec<PathBuf>,
        /// Certificate directory
        #[arg(long, default_value = "certs")]
        dir: PathBuf,
        /// Output format
        #[arg(short, long, value_enum, default_value_t)]
        output: Format,
    },
    /// Renew certificates that expire soon, keeping their names; nodes reload them without a restart
    ///
    /// Certificates that `sojourn certs` did not issue are listed and left unchanged. Run this daily on the machine
    /// that has the CA key, and copy the renewed files to the nodes.
    Renew {
        /// Renew certificates that expire within this time
        #[arg(long, value_name = "DURATION", default_value = "30d", value_parser = duration)]
        within: u64,
        /// Renew all certificates, for example after replacing the CA
        #[arg(long)]
        all: bool,
        #[command(flatten)]
        place: OutputDirectory,
    },
}

#[derive(Debug, Args)]
struct OutputDirectory {
    /// Certificate directory
    #[arg(long, default_value = "certs")]
    dir: PathBuf,
    /// Validity period in days
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=36_500))]
    days: u32,
}

/// The subject of the authority's certificate.
const AUTHORITY_NAME: &str = "Sojourn authority";

/// Certificates are valid from this long before their creation, in case the clock of a node is behind.
const BACKDATED: Duration = Duration::from_secs(3_600);

const DAY: Duration = Duration::from_secs(86_400);

/// Only the owner may read a file with a key that is made.
const KEY_MODE: u32 = 0o600;
const CERTIFICATE_MODE: u32 = 0o644;

/// Runs the command.
///
/// # Errors
/// There is no authority, or there is one already, or a file cannot be written.
pub fn run(args: &CertsArgs) -> anyhow::Result<()> {
    match &args.command {
        Command::Init(place) => init(place),
        Command::Node { name, place } => {
            let both = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            certify(name, &[NODE_NAME.to_owned()], both, place)
        }
        Command::Server { name, host, place } => {
            if let Some(other) = host.iter().find(|host| !is_host(host)) {
                bail!("{other:?} is not a host name or IP address: omit `https://` and the port");
            }
            ensure!(
                host.iter().all(|host| host != NODE_NAME),
                "{NODE_NAME} is reserved for connections between nodes: pass the host names that clients use to reach \
                 the node"
            );
            certify(name, host, vec![ExtendedKeyUsagePurpose::ServerAuth], place)
        }
        Command::Client { name, place } => certify(name, &[], vec![ExtendedKeyUsagePurpose::ClientAuth], place),
        Command::Show { files, dir, output } => {
            show(if files.is_empty() { pem_files(dir)? } else { files.clone() }, *output)
        }
        Command::Renew { within, all, place } => renew((*within, *all), place),
    }
}

/// Whether clients can reach a machine by this: an address, or a name, perhaps with `*` for its first part.
fn is_host(text: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty() && part.chars().all(|letter| letter.is_ascii_alphanumeric() || "-_".contains(letter))
    };
    text.parse::<IpAddr>().is_ok() || text.strip_prefix("*.").unwrap_or(text).split('.').all(is_part)
}

/// The certificates in a directory, by name.
fn pem_files(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
    let mut files: Vec<PathBuf> = entries.map(|entry| Ok(entry?.path())).collect::<std::io::Result<_>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "pem"));
    files.sort();
    Ok(files)
}

fn describe(file: &Path) -> anyhow::Result<Description> {
    let pem = crate::small_file::read(file).with_context(|| format!("cannot read {}", file.display()))?;
    Description::of_pem(&pem).with_context(|| format!("{} contains no PEM certificate", file.display()))
}

/// The days until a certificate ends; negative once it has.
fn days_left(certificate: &Description) -> i64 {
    let now = now_ms() / 1_000;
    (certificate.ends_at_s.cast_signed() - now.cast_signed()).div_euclid(DAY.as_secs().cast_signed())
}

/// A certificate in a file.
#[derive(Debug, Serialize)]
struct Shown {
    file: String,
    /// What it is for: `authority`, `node`, `server`, `client` or `-`.
    purpose: &'static str,
    names: Vec<String>,
    days_left: i64,
}

fn show(files: Vec<PathBuf>, output: Format) -> anyhow::Result<()> {
    let read = |file: PathBuf| {
        let certificate = describe(&file)?;
        let purpose = match (certificate.is_authority, certificate.is_for_servers, certificate.is_for_clients) {
            (true, ..) => "authority",
            _ if certificate.hosts == [NODE_NAME] => "node",
            (_, true, _) => "server",
            (_, false, true) => "client",
            (_, false, false) => "-",
        };
        let days_left = days_left(&certificate);
        let names = if certificate.hosts.is_empty() { vec![certificate.name] } else { certificate.hosts };
        Ok(Shown { file: file.display().to_string(), purpose, names, days_left })
    };
    let all: Vec<Shown> = files.into_iter().map(read).collect::<anyhow::Result<_>>()?;
    output.print(&all, |all| {
        let columns = ["FILE", "PURPOSE", "NAMES", ">DAYS LEFT"];
        let row = |Shown { file, purpose, names, days_left }: &Shown| {
            vec![file.clone(), (*purpose).to_owned(), names.join(", "), days_left.to_string()]
        };
        table(&columns, all.iter().map(row))
    })
}

fn renew((within_ms, all): (u64, bool), place: &OutputDirectory) -> anyhow::Result<()> {
    let within = within_ms.div_ceil(1_000 * DAY.as_secs());
    let mut left = 0;
    for file in pem_files(&place.dir)? {
        let certificate = describe(&file)?;
        let name = file.file_stem().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
        let ends_soon = days_left(&certificate) < within.cast_signed();
        match (certificate.is_authority, ends_soon || all && !certificate.is_authority) {
            (true, true) if name == "authority" && certificate.name == AUTHORITY_NAME => renew_authority(&file, place)?,
            (true, true) => tell(&format!(
                "{} is near or past its expiry (days left: {}). `docs/operate/security.md` describes how to replace the CA \
                 without downtime",
                file.display(),
                days_left(&certificate)
            ))?,
            (false, true) if certificate.issuer != format!("CN={AUTHORITY_NAME}") => {
                tell(&format!(
                    "{} was not renewed: it was issued by another CA ({})",
                    file.display(),
                    certificate.issuer
                ))?;
            }
            (false, true) => {
                let purposes = [
                    (certificate.is_for_servers, ExtendedKeyUsagePurpose::ServerAuth),
                    (certificate.is_for_clients, ExtendedKeyUsagePurpose::ClientAuth),
                ];
                let purposes = purposes.into_iter().filter(|(is_for, _)| *is_for).map(|(_, purpose)| purpose);
                certify(&name, &certificate.hosts, purposes.collect(), place)?;
            }
            (_, false) => left += 1,
        }
    }
    // Of all, only the authority's stays, and what was named.
    if all || left == 0 {
        return Ok(());
    }
    let (are, stay) = if left == 1 { ("certificate is", "was") } else { ("certificates are", "were") };
    tell(&format!("{left} {are} valid for at least {} and {stay} not renewed", counted(within, "day")))
}

fn init(OutputDirectory { dir, days }: &OutputDirectory) -> anyhow::Result<()> {
    let (certificate, key) = (dir.join("authority.pem"), dir.join("authority.key"));
    for file in [&certificate, &key] {
        ensure!(
            !file.exists(),
            "{} already exists: a new CA would not accept the certificates that this one issued; move the file away \
             first",
            file.display()
        );
    }
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let authority = CertifiedIssuer::self_signed(authority_params(*days), new_key()?)?;
    write(&key, KEY_MODE, &authority.key().serialize_pem())?;
    write(&certificate, CERTIFICATE_MODE, &authority.pem())?;
    tell(&format!(
        "Created {} and {}, valid for {}",
        certificate.display(),
        key.display(),
        counted(u64::from(*days), "day")
    ))
}

/// Certifies the authority's key anew. With the same name and key, whoever trusts either certificate trusts all that the authority
/// has certified, so the new one can be handed out at leisure until the old one ends.
fn renew_authority(file: &Path, OutputDirectory { dir, days }: &OutputDirectory) -> anyhow::Result<()> {
    let renewed = authority_params(*days).self_signed(&authority_key(dir)?)?.pem();
    let before = crate::small_file::read_text(file).with_context(|| format!("cannot read {}", file.display()))?;
    let others = before.split_once("-----END CERTIFICATE-----").map_or("", |(_, others)| others.trim_start());
    write(file, CERTIFICATE_MODE, &(renewed + others))?;
    tell(&format!(
        "Renewed {}, valid for {}: distribute it to all clients, then to all nodes",
        file.display(),
        counted(u64::from(*days), "day")
    ))
}

fn authority_params(days: u32) -> CertificateParams {
    let mut params = params(AUTHORITY_NAME, days);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

fn authority_key(dir: &Path) -> anyhow::Result<KeyPair> {
    let file = dir.join("authority.key");
    let pem = crate::small_file::read_text(&file).with_context(|| {
        format!("cannot read {}: create a CA with `sojourn certs init --dir {}`", file.display(), dir.display())
    })?;
    KeyPair::from_pem(&pem).with_context(|| format!("{} contains no private key", file.display()))
}

/// Makes a certificate for these hosts and purposes.
fn certify(
    name: &str,
    hosts: &[String],
    purposes: Vec<ExtendedKeyUsagePurpose>,
    OutputDirectory { dir, days }: &OutputDirectory,
) -> anyhow::Result<()> {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.".contains(letter);
    ensure!(
        !name.is_empty() && name.chars().all(plain) && !name.starts_with('.') && name != "authority",
        "{name:?} is not a valid certificate name: use letters, digits, `-`, `_` and `.`, such as na-1; `authority` \
         is reserved"
    );
    // A signature needs only the authority's name and key, so its certificate is not read.
    let authority = Issuer::new(authority_params(*days), authority_key(dir)?);
    let mut params = params(name, *days);
    let named = |host: &String| match host.parse() {
        Ok(address) => Ok(SanType::IpAddress(address)),
        Err(_) => Ok(SanType::DnsName(
            host.as_str().try_into().with_context(|| format!("{host:?} is not a valid host name"))?,
        )),
    };
    params.subject_alt_names = hosts.iter().map(named).collect::<anyhow::Result<_>>()?;
    params.extended_key_usages = purposes;
    // Clients that trust two authorities of the same name tell them apart by this.
    params.use_authority_key_identifier_extension = true;
    let key = new_key()?;
    let certificate = params.signed_by(&key, &authority)?;
    let (certificate_file, key_file) = (dir.join(format!("{name}.pem")), dir.join(format!("{name}.key")));
    write(&key_file, KEY_MODE, &key.serialize_pem())?;
    write(&certificate_file, CERTIFICATE_MODE, &certificate.pem())?;
    tell(&format!(
        "Created {} and {}, valid for {}",
        certificate_file.display(),
        key_file.display(),
        counted(u64::from(*days), "day")
    ))
}

/// The parameters of a certificate that is valid from now on.
fn params(name: &str, days: u32) -> CertificateParams {
    let now = SystemTime::now();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = (now - BACKDATED).into();
    params.not_after = (now + DAY * days).into();
    params
}

/// The mode of a file's group that may read it.
const GROUP_READS: u32 = 0o040;

/// Replaces a file atomically, so that a node that reads it at the same time sees the old or the new content. Its owner and its
/// group can go on reading it: one of both is the node's.
pub(super) fn write(file: &Path, mode: u32, text: &str) -> anyhow::Result<()> {
    let mut new = file.as_os_str().to_owned();
    new.push(".new");
    let written = (|| {
        let mut out = OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&new)?;
        if let Ok(before) = fs::metadata(file) {
            std::os::unix::fs::fchown(&out, Some(before.uid()), Some(before.gid()))?;
            // The mode at the opening is without what the umask of this shell takes away.
            out.set_permissions(Permissions::from_mode(mode | (before.mode() & GROUP_READS)))?;
        }
        out.write_all(text.as_bytes())?;
        out.sync_all()?;
        fs::rename(&new, file)
    })();
    written.with_context(|| format!("cannot write {}", file.display()))
}

fn tell(line: &str) -> anyhow::Result<()> {
    Ok(writeln!(std::io::stdout(), "{line}")?)
}

/// Not rcgen's default, P-384. ring computes that so slowly that the handshakes after a partition stall a node's other requests.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_consensus::certificates::{Certificates, Files};
    use sojourn_storage::env::RealEnv;

    #[tokio::test]
    async fn what_is_made_is_taken_by_nodes_and_never_replaced_by_another_authority() {
        let directory = tempfile::tempdir().expect("a directory");
        let place = || OutputDirectory { dir: directory.path().join("certs"), days: 30 };
        let node = |name: &str| run(&CertsArgs { command: Command::Node { name: name.to_owned(), place: place() } });
        let error = node("na-1").expect_err("there is no authority").to_string();
        assert!(error.contains("certs init"), "{error}");
        let init = || run(&CertsArgs { command: Command::Init(place()) });
        init().expect("made");
        assert!(init().expect_err("it exists").to_string().contains("authority.pem"));
        assert!(node("../x").is_err() && node("authority").is_err());
        assert!(["na-1", "*.sessions.example.com", "10.0.0.1", "fd00::1"].into_iter().all(is_host));
        assert!(!["", "https://na-1", "na-1:7401", "na-1.", "*", "a b"].into_iter().any(is_host));
        for _again in 0..2 {
            node("na-1").expect("made");
        }
        let file = |name: &str| directory.path().join("certs").join(name);
        let files = Files { certificate: file("na-1.pem"), key: file("na-1.key"), authority: file("authority.pem") };
        Certificates::open(&RealEnv::current(), &files).expect("taken");
        for name in ["authority.key", "na-1.key"] {
            let key = KeyPair::from_pem(&fs::read_to_string(file(name)).expect("a file")).expect("a key");
            assert_eq!(key.algorithm(), &PKCS_ECDSA_P256_SHA256);
        }
        let renew = |within: u64, all: bool| {
            run(&CertsArgs { command: Command::Renew { within: within * 86_400_000, all, place: place() } })
        };
        let key = || fs::read(&files.key).expect("a key");
        let (before, first_authority) = (key(), file("first-authority.crt"));
        fs::copy(&files.authority, &first_authority).expect("a copy");
        renew(20, false).expect("nothing to do");
        assert_eq!(key(), before, "it is good for 30 days");
        for (within, all) in [(40, false), (20, true)] {
            let before = key();
            renew(within, all).expect("made anew");
            assert_ne!(key(), before);
        }
        Certificates::open(&RealEnv::current(), &files).expect("taken, too");
        assert_ne!(
            fs::read(&files.authority).ok(),
            fs::read(&first_authority).ok(),
            "the authority ended soon as well"
        );
        let unaware = Files { authority: first_authority, ..files.clone() };
        Certificates::open(&RealEnv::current(), &unaware).expect("taken by who still has the first one");
        let mode = || fs::metadata(&files.key).expect("a key").mode() & 0o777;
        assert_eq!(mode(), KEY_MODE);
        fs::set_permissions(&files.key, Permissions::from_mode(0o640)).expect("a key for the node's group");
        renew(20, true).expect("made anew");
        assert_eq!(mode(), 0o640);

        let other = Issuer::new(params("Another authority", 1), KeyPair::generate().expect("a key"));
        let certified = params("web", 1).signed_by(&KeyPair::generate().expect("a key"), &other).expect("signed");
        fs::write(file("web.pem"), certified.pem()).expect("written");
        for all in [false, true] {
            renew(20, all).expect("without it");
            assert_eq!(fs::read_to_string(file("web.pem")).expect("there"), certified.pem());
        }
    }
}
