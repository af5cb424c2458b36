//! The runbooks and the manual pages they link to, built into the binary so that they work without internet access and match
//! the running release. They are served as Markdown; `assets/manual.js` renders them.

macro_rules! pages {
    ($($name:literal,)*) => {
        [$((concat!("/dashboard/docs/", $name), include_str!(concat!("../../../../docs/", $name))),)*]
    };
}

/// The URL path and the text of each page.
pub const PAGES: [(&str, &str); 42] = pages![
    "runbooks/README.md",
    "runbooks/areas.md",
    "runbooks/certificates.md",
    "runbooks/clients.md",
    "runbooks/clocks.md",
    "runbooks/controllers.md",
    "runbooks/corruption.md",
    "runbooks/deleted.md",
    "runbooks/disks.md",
    "runbooks/flood.md",
    "runbooks/lag.md",
    "runbooks/latency.md",
    "runbooks/leaders.md",
    "runbooks/links.md",
    "runbooks/logins.md",
    "runbooks/memory.md",
    "runbooks/migrations.md",
    "runbooks/nodes.md",
    "runbooks/overload.md",
    "runbooks/quorum.md",
    "runbooks/regions.md",
    "runbooks/replicas.md",
    "runbooks/session-size.md",
    "runbooks/unfinished.md",
    "operate/audit.md",
    "operate/backup.md",
    "reference/configuration.md",
    "operate/deploy.md",
    "operate/erasure.md",
    "guarantees.md",
    "reference/known-issues.md",
    "operate/migration.md",
    "reference/namespaces.md",
    "operate/operations.md",
    "operate/overload.md",
    "reference/redis.md",
    "operate/regions.md",
    "operate/residency.md",
    "operate/security.md",
    "operate/tracing.md",
    "operate/upgrade.md",
    "operate/zones.md",
];

/// Pages that version 0.6.0 served directly under `docs/`, with the folder that each is in now. Bookmarks still name them.
pub const MOVED: [(&str, &str); 16] = [
    ("audit.md", "operate"),
    ("backup.md", "operate"),
    ("configuration.md", "reference"),
    ("deploy.md", "operate"),
    ("erasure.md", "operate"),
    ("migration.md", "operate"),
    ("namespaces.md", "reference"),
    ("operations.md", "operate"),
    ("overload.md", "operate"),
    ("redis.md", "reference"),
    ("regions.md", "operate"),
    ("residency.md", "operate"),
    ("security.md", "operate"),
    ("tracing.md", "operate"),
    ("upgrade.md", "operate"),
    ("zones.md", "operate"),
];

#[cfg(test)]
mod tests {
    use super::{MOVED, PAGES};
    use std::fs;

    fn assert_served(name: &str) {
        let path = format!("/dashboard/docs/{name}");
        assert!(PAGES.iter().any(|(served, _)| *served == path), "add {name} to PAGES");
    }

    #[test]
    fn former_addresses_lead_to_pages_that_are_served() {
        for (name, folder) in MOVED {
            assert_served(&format!("{folder}/{name}"));
        }
    }

    #[test]
    fn every_runbook_and_every_page_it_links_to_is_served() {
        for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/runbooks")).expect("the runbooks") {
            let file = file.expect("a runbook");
            assert_served(&format!("runbooks/{}", file.file_name().to_string_lossy()));
            let text = fs::read_to_string(file.path()).expect("text");
            let links = text.split("](../").skip(1).filter_map(|rest| rest.split([')', '#']).next());
            // Files outside the manual are shown by their path.
            links.filter(|link| !link.starts_with("../")).for_each(assert_served);
        }
    }
}
