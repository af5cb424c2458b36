//! A region to which clients speak TLS as a user. Those without either are let in as well, since they are on this machine.

use super::{Node, Region, Spec};
use crate::{client::admin::AGREED_MAX, http_get, run, wait_until};
use std::{path::PathBuf, process::Command};
use tempfile::TempDir;

/// The user, who may write the sessions of the default namespace.
pub const USER: &str = "shop";

/// The user's password.
pub const PASSWORD: &str = "correct-horse-battery";

/// A running region with a certificate for clients.
pub struct SecuredRegion {
    /// The region.
    pub region: Region,
    files: TempDir,
}

impl SecuredRegion {
    /// Starts a region, and creates the user.
    ///
    /// # Errors
    /// As [`Region::start`].
    pub fn start(options: &Spec) -> anyhow::Result<Self> {
        let program = options.binary()?;
        let files = tempfile::Builder::new().prefix("sojourn-certificates-").tempdir_in(&options.place)?;
        let certs = |arguments: &[&str]| {
            run(Command::new(&program).arg("certs").args(arguments).arg("--dir").arg(files.path()))
        };
        certs(&["init"])?;
        certs(&["server", "node", "--host", "localhost", "--host", "127.0.0.1"])?;
        let mut options = options.clone();
        for (key, name) in [("client_tls.certificate", "node.pem"), ("client_tls.key", "node.key")] {
            options.settings.push((key, files.path().join(name).display().to_string()));
        }
        let region = Region::start(&options)?;
        let first = region.first().http.to_string();
        let mut create = Command::new(&program);
        create.args(["user", "create", USER, "--grant", "default:write", "--password", "--node", &first]);
        run(create.env("SOJOURN_NEW_PASSWORD", PASSWORD))?;
        let knows = |node: &Node| http_get(node.http, "/v1/users").is_ok_and(|(_, users)| users.contains(USER));
        wait_until("all nodes to know the user", AGREED_MAX, || region.nodes().iter().all(knows))?;
        Ok(Self { region, files })
    }

    /// The certificate of the authority that clients have to trust, in PEM.
    pub fn authority(&self) -> PathBuf {
        self.files.path().join("authority.pem")
    }
}
