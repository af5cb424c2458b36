//! `sojourn export`: writes the sessions of a namespace as lines of JSON.

use super::{
    QuietArgs, count, export_all, private_file::PrivateFile, progress::Progress, tell_of_areas, tell_of_moves,
};
use crate::{
    cli::{
        client::{Client, NodeArgs},
        output::{self, counted},
    },
    health::remedy::word,
};
use clap::Args;
use sojourn_admin::api::PortableSession;
use sojourn_gateway::notation::printable;
use std::{io::Write, path::PathBuf};

/// Export the sessions of a namespace as JSON Lines
///
/// An export is not a point-in-time snapshot: each session is captured at some moment while it runs. Session ids are
/// credentials: anyone who has the file can use its sessions.
#[derive(Debug, Args)]
pub struct ExportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Namespace to export
    #[arg(short, long, value_name = "NAME", default_value = "default")]
    namespace: String,
    /// Export only the sessions of this user
    #[arg(long, value_name = "USER")]
    user: Option<String>,
    /// Output file, readable only by its owner [default: standard output]
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// For a namespace with data residency: the area to export; the contacted node must be in it
    #[arg(long, value_name = "NAME")]
    area: Option<String>,
    #[command(flatten)]
    quiet: QuietArgs,
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: ExportArgs) -> anyhow::Result<()> {
    let ExportArgs { node, namespace, user, to, area, quiet } = args;
    let client = Client::new(&node);
    let total = count(&client, &namespace).await?;
    tell_of_moves(&client, |name| name == namespace).await;
    let mut file = to.as_deref().map(PrivateFile::create).transpose()?;
    let (mut progress, mut exported) = (Progress::new(quiet), 0);
    let staying = export_all(&client, &namespace, (false, area.clone()), user.clone(), None, |sessions, _homes| {
        let lines = lines(&sessions)?;
        match &mut file {
            Some(file) => file.write_all(&lines)?,
            None => output::print(&String::from_utf8(lines)?)?,
        }
        exported += sessions.len() as u64;
        progress.add(sessions.len() as u64, Some(exported as f64 / total.max(1) as f64));
        Ok(())
    })
    .await?;
    file.map(PrivateFile::finish).transpose()?;
    let of_area = staying.as_ref().map(|area| format!(" in {}", area.name)).unwrap_or_default();
    quiet.say(&format!(
        "Exported {} of {namespace}{of_area} {}.\n",
        counted(exported, "session"),
        progress.finish(exported)
    ));
    if let (Some(staying), None) = (&staying, area) {
        let of_user = user.map(|user| format!(" --user {}", word(&user))).unwrap_or_default();
        tell_of_areas(&namespace, staying, &format!("export -n {namespace}{of_user}"));
    }
    Ok(())
}

fn lines(sessions: &[PortableSession]) -> anyhow::Result<Vec<u8>> {
    let mut lines = Vec::new();
    for session in sessions {
        lines.extend_from_slice(printable(&serde_json::to_string(session)?).as_bytes());
        lines.push(b'\n');
    }
    Ok(lines)
}
