//! `sojourn backup`: writes all namespaces of a world to one file, and checks such files.

use super::{
    QuietArgs,
    archive::{Block, Reader, Totals, Writer, is_sealed, stays},
    count, export_all, location,
    outages::Outages,
    overwrite::OverwriteGuard,
    progress::Progress,
    repeated, tell_of_areas,
};
use crate::cli::{
    client::{Client, NodeArgs},
    machine::now_ms,
    output::{self, counted},
};
use clap::{Args, Subcommand};
use sojourn_admin::{
    api::{AreaOfNode, BackupHead, ListRevocations, Revocations},
    operations,
};
use sojourn_gateway::notation::{about, about_bytes};
use std::path::{Path, PathBuf};

/// Back up all namespaces, with their settings, password hashes, sessions and revocations, to a file
///
/// A backup is not a point-in-time snapshot: each session is captured at some moment while it runs. The file gets its
/// final name only when it is complete, and only its owner can read it. It contains credentials: anyone who has it can
/// use its sessions.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Backup file; `-` for standard output; or s3://BUCKET/PREFIX/, where it is named after its area and time
    #[arg(required = true)]
    file: Option<PathBuf>,
    /// For namespaces with data residency: the area to back up; the contacted node must be in it
    #[arg(long, value_name = "NAME")]
    area: Option<String>,
    /// With an S3 prefix: afterwards delete all but this many backups of the same cluster and area
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// Replace the file even if it is a backup of another cluster
    #[arg(long)]
    overwrite: bool,
    #[command(flatten)]
    quiet: QuietArgs,
    #[command(subcommand)]
    act: Option<Act>,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Check a backup for truncation and corruption, and show what it contains
    Verify {
        /// Backup files or S3 URLs
        #[arg(required = true)]
        file: Vec<PathBuf>,
    },
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: BackupArgs) -> anyhow::Result<()> {
    let BackupArgs { node, file, area, keep, overwrite, quiet, act } = args;
    match (act, file) {
        (Some(Act::Verify { file }), _) => verify_all(&file),
        (None, Some(file)) => {
            back_up(&Client::new(&node), (&file, keep.map(usize::from), overwrite), area, quiet).await
        }
        (None, None) => Ok(()),
    }
}

async fn back_up(
    client: &Client,
    (path, keep, is_forced): (&Path, Option<usize>, bool),
    area: Option<String>,
    quiet: QuietArgs,
) -> anyhow::Result<()> {
    let head = client.call(operations::get_backup_header()).await?;
    if let Some(mismatch) = area.as_ref().and_then(|wanted| AreaOfNode::mismatch(head.area.as_ref(), wanted)) {
        anyhow::bail!("{mismatch}");
    }
    let names: Vec<(String, bool)> =
        head.namespaces.iter().map(|namespace| (namespace.namespace.clone(), is_sealed(namespace))).collect();
    let mut expected = 0;
    for (name, _) in &names {
        expected += count(client, name).await?;
    }
    super::tell_of_moves(client, |_| true).await;
    let pinned = head.area.as_ref().filter(|_| head.namespaces.iter().any(stays));
    let guard = OverwriteGuard { cluster: head.cluster(), is_forced };
    let file = location::create(path, pinned.map_or("cluster", |area| &area.name), head.at, keep, guard)?;
    let mut archive = Writer::new(file, head)?;
    let (mut progress, mut done) = (Progress::new(quiet), 0);
    let mut outages = Outages::find(client).await;
    let (mut staying, mut own) = (Vec::new(), None);
    for (name, sealed) in &names {
        let of_area = export_all(client, name, (*sealed, area.clone()), None, Some(&mut outages), |sessions, homes| {
            let number = sessions.len() as u64;
            if number > 0 {
                archive.write(&Block::Sessions { namespace: name.clone(), sealed: *sealed, sessions, homes })?;
            }
            done += number;
            progress.add(number, Some(done as f64 / expected.max(1) as f64));
            Ok(())
        })
        .await?;
        if of_area.is_some() {
            staying.push(name.as_str());
            own = of_area;
        }
    }
    // Read last, so that they end the sessions that were read before their users were revoked.
    let mut request = Some(ListRevocations::default());
    while let Some(asked) = request {
        let page: Revocations = repeated(async || client.call(operations::list_revocations(&asked)).await).await?;
        if !page.revocations.is_empty() {
            archive.write(&Block::Revocations(page.revocations))?;
        }
        request = page.next.map(|next| ListRevocations { from: Some(next) });
    }
    let (file, Totals { sessions, .. }) = archive.end()?;
    let (name, bytes) = file.finish()?;
    let took = progress.finish(sessions);
    quiet.say(&format!(
        "Backed up {} from {} {took}: {} in {name}.\n",
        counted(sessions, "session"),
        counted(names.len() as u64, "namespace"),
        about_bytes(bytes)
    ));
    output::say(&outages.warnings());
    if let (Some(own), None) = (&own, area) {
        tell_of_areas(&staying.join(", "), own, "backup FILE");
    }
    Ok(())
}

/// A corrupt backup does not keep the others from being checked.
fn verify_all(paths: &[PathBuf]) -> anyhow::Result<()> {
    let errors = Vec::from_iter(paths.iter().filter_map(|path| verify(path).err()).map(|error| format!("{error:#}")));
    anyhow::ensure!(errors.is_empty(), errors.join("\n"));
    Ok(())
}

fn verify(path: &Path) -> anyhow::Result<()> {
    let (head, mut archive) = Reader::open(path)?;
    for block in archive.by_ref() {
        block.map_err(|error| error.context(format!("{} cannot be used", path.display())))?;
    }
    let Totals { sessions, revocations, .. } = archive.totals();
    let names: Vec<&str> = head.namespaces.iter().map(|namespace| &*namespace.namespace).collect();
    let staying = Vec::from_iter(head.namespaces.iter().filter(|known| stays(known)).map(|known| &*known.namespace));
    let area = head.area.as_ref().filter(|_| !staying.is_empty());
    let only =
        area.map(|area| format!(" For {}, it contains only the sessions of area {}.", staying.join(", "), area.name));
    output::print(&format!(
        "{} is complete: {}, {}, {}, namespaces {}.{}\n",
        path.display(),
        origin(&head),
        counted(sessions, "session"),
        counted(revocations, "revoked user"),
        names.join(", "),
        only.unwrap_or_default()
    ))
}

/// When and where a backup was begun, in words.
pub fn origin(head: &BackupHead) -> String {
    format!("started {} ago in region {}", about(now_ms().saturating_sub(head.at)), head.region)
}
