//! Certificates that end soon.

use super::{
    kinds,
    remedy::word,
    thresholds::{Levels, Thresholds},
};
use crate::address::remote_host;
use sojourn_admin::{Seen, SeenNode};
use sojourn_gateway::{
    health::{Figure, Finding},
    notation::{about, show_duration},
};
use std::path::Path;

/// When each certificate of a node ends, as a Unix time.
const EXPIRES: &str = "sojourn_certificate_expires_seconds";

/// Where the manual keeps the key of the authority.
pub const AUTHORITY: &str = "/etc/sojourn/authority";

/// An authority's certificate has to be carried to all clients as well, so its end is told earlier.
const AUTHORITY_WARNED_MS: u64 = 30 * 86_400_000;

/// `sojourn certs renew` leaves certificates alone that are good for longer, unless it is told another time.
const RENEWED_MS: u64 = 30 * 86_400_000;

pub fn judge(seen: &Seen, thresholds: &Thresholds) -> Option<Vec<Finding>> {
    let all = || seen.nodes.iter().flat_map(|node| node.figures.named(EXPIRES).map(move |figure| (node, figure)));
    all().next()?;
    Some(all().filter_map(|(node, figure)| ending(seen, node, figure, thresholds.certificate)).collect())
}

fn ending(seen: &Seen, node: &SeenNode, figure: &Figure, levels: Levels) -> Option<Finding> {
    let left_ms = ((figure.value * 1_000.0) as u64).saturating_sub(seen.now_ms);
    let (warning, clients) = match is_authority(figure) {
        true => (levels.warning.max(AUTHORITY_WARNED_MS), " Distribute the renewed CA certificate to clients too."),
        false => (levels.warning, ""),
    };
    let severity = Levels { warning, ..levels }.worst(|level| left_ms < level)?;
    let certificate = figure.label("certificate");
    let ends = if left_ms == 0 { "has expired".to_owned() } else { format!("expires in {}", about(left_ms)) };
    let problem = format!("Certificate {certificate} on {} {ends}.{clients}", node.node);
    let within_ms = levels.warning.max(levels.critical);
    let remedy = renew(node, figure, seen.authority.as_deref().unwrap_or(AUTHORITY), within_ms);
    Some(kinds::CERTIFICATE.found(severity, &format!("{} {certificate}", node.node), problem, remedy))
}

fn is_authority(figure: &Figure) -> bool {
    figure.label("certificate").ends_with("authority")
}

/// Makes certificates anew where the authority's key is, for the same names, and carries this one to its node, which notices.
fn renew(node: &SeenNode, figure: &Figure, authority: &str, within_ms: u64) -> String {
    let within = if within_ms > RENEWED_MS { format!(" --within {}", show_duration(within_ms)) } else { String::new() };
    let file = Path::new(figure.label("file"));
    let Some((name, directory)) = file.file_stem().zip(file.parent()) else {
        // Nodes of an earlier build do not tell it.
        return format!("sojourn certs renew{within} --dir {}", word(authority));
    };
    let (name, directory) = (name.to_string_lossy(), directory.display().to_string());
    let Some(host) = remote_host(&node.http) else {
        return format!("sojourn certs renew{within} --dir {}", word(&directory));
    };
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let [certificate, key] = ["pem", "key"].map(|kind| word(&format!("{authority}/{name}.{kind}")));
    // The authority's key stays where it is.
    let files = if is_authority(figure) { certificate } else { format!("{certificate} {key}") };
    format!(
        "sojourn certs renew{within} --dir {} && \
         rsync --rsync-path='sudo rsync' --chown=root:sojourn --chmod=F640 {files} {}",
        word(authority),
        word(&format!("{host}:{directory}/"))
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{cli::written_commands, health::healthy};
    use sojourn_gateway::health::{Figures, Severity};

    #[test]
    fn certificates_are_renewed_before_they_end() {
        let mut seen = healthy::world();
        let now_s = seen.now_ms / 1_000;
        let ends = |name: &str, days: u64| {
            let ends_s = now_s + days * 86_400;
            format!("{EXPIRES}{{certificate=\"{name}\",file=\"/etc/sojourn/na-0-{name}.pem\"}} {ends_s}\n")
        };
        seen.nodes[0].figures = Figures::parse(&(ends("tls", 10) + &ends("client_tls", 2) + &ends("other", 200)));
        seen.nodes[1].figures = Figures::parse(&format!("{EXPIRES}{{certificate=\"tls\"}} 1e9\n"));
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        let said: Vec<_> = found.iter().map(|it| (it.severity, it.problem.as_str())).collect();
        let expected = [
            (Severity::Warning, "Certificate tls on na-0 expires in 10d."),
            (Severity::Critical, "Certificate client_tls on na-0 expires in 2d."),
            (Severity::Critical, "Certificate tls on na-1 has expired."),
        ];
        assert_eq!(said, expected);
        assert_eq!(
            found[0].remedy,
            "sojourn certs renew --dir certs && rsync --rsync-path='sudo rsync' --chown=root:sojourn --chmod=F640 \
             certs/na-0-tls.pem certs/na-0-tls.key 10.0.0.1:/etc/sojourn/"
        );
    }

    #[test]
    fn an_authority_is_told_of_a_month_before_and_keeps_its_key() {
        let mut seen = healthy::world();
        let ends_s = seen.now_ms / 1_000 + 29 * 86_400;
        let labels = r#"certificate="authority",file="/etc/sojourn/authority.pem""#;
        seen.nodes[0].figures = Figures::parse(&format!("{EXPIRES}{{{labels}}} {ends_s}\n"));
        let found = judge(&seen, &Thresholds::usual()).expect("known");
        assert!(found[0].remedy.ends_with("F640 certs/authority.pem 10.0.0.1:/etc/sojourn/"), "{found:?}");
    }

    #[test]
    fn on_this_machine_they_are_renewed_where_they_are_used() {
        let mut seen = healthy::world();
        seen.nodes[0].http = "127.0.0.1:7402".to_owned();
        let certificate = Levels { warning: 400 * 86_400_000, critical: 0 };
        let thresholds = Thresholds { certificate, ..Thresholds::usual() };
        let found = judge(&seen, &thresholds).expect("known");
        assert_eq!(found[0].remedy, "sojourn certs renew --within 400d --dir /etc/sojourn");
        written_commands::assert_taken(&found[0].remedy);
    }
}
