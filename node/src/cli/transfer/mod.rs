//! Sessions in files: `sojourn export`, `import`, `backup` and `restore`.
//!
//! All of them go page by page, so they need little memory and can be repeated after a failure. What nodes refuse for a moment,
//! as during a change of leader, is asked again.

pub mod archive;
pub mod backup;
pub mod export;
pub mod import;
mod lines;
pub mod location;
mod outages;
mod overwrite;
mod private_file;
mod progress;
pub mod restore;
#[cfg(feature = "s3")]
mod s3;
#[cfg(feature = "s3")]
mod series;
mod tally;

use super::{
    client::{Client, Refused},
    output,
};
use futures::{StreamExt, TryStreamExt, stream};
use outages::Outages;
use sojourn_admin::{
    api::{
        AreaOfNode, ExportSessions, ExportedSessions, ImportSessions, Imported, MigrationList, PortableSession, Which,
    },
    operations,
};
use std::time::{Duration, Instant};

/// For how long a request is repeated that fails, and the pause between two attempts.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);

/// How long a request may fail before the reason is told. Most pass earlier.
const UNTOLD: Duration = Duration::from_secs(5);

/// How many pages are written at a time. While one waits for the disks, the next one is read and sent.
const PAGES_AT_ONCE: usize = 4;

/// Whether to say anything but errors.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct QuietArgs {
    /// Suppress progress and summary output
    #[arg(short, long)]
    quiet: bool,
}

impl QuietArgs {
    /// Says something to people, unless they want none of it.
    fn say(self, text: &str) {
        if !self.quiet {
            output::say(text);
        }
    }
}

/// Says, however quiet the command is, which areas a file lacks. `command` makes one for another area.
fn tell_of_areas(namespaces: &str, AreaOfNode { name, others }: &AreaOfNode, command: &str) {
    for (other, regions) in others {
        let regions = regions.join(" or ");
        output::say(&format!(
            "Warning: the sessions of {namespaces} are pinned to their areas, and the output contains only those of \
             {name}. Those of {other} are missing: run `sojourn {command} --area {other}` against a node in region \
             {regions}.\n"
        ));
    }
}

/// Says so, however quiet the command is, if sessions of these namespaces are in a store that they move from, and not here.
async fn tell_of_moves(client: &Client, is_meant: impl Fn(&str) -> bool) {
    // Who may export need not be allowed to see migrations.
    let Ok(MigrationList { migrations }) = client.call(operations::list_migrations()).await else { return };
    for status in migrations.iter().filter(|status| is_meant(&status.namespace) && !status.is_all_here()) {
        let (name, phase, url) =
            (&status.namespace, status.current_phase, status.store.get("url").map_or("", String::as_str));
        output::say(&format!(
            "Warning: {name} is in phase {phase} of a migration, and its sessions are in {url}. The output contains \
             only those copied so far.\n"
        ));
    }
}

/// Sends a request that may be repeated until it succeeds, or is refused for good.
async fn repeated<T>(ask: impl AsyncFn() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let (begun, mut is_told) = (Instant::now(), false);
    let may_pass = |error: &anyhow::Error| !error.downcast_ref::<Refused>().is_some_and(Refused::is_final);
    loop {
        match ask().await {
            Err(error) if may_pass(&error) && begun.elapsed() < PATIENCE => {
                if !is_told && begun.elapsed() > UNTOLD {
                    is_told = true;
                    output::say(&format!("Retrying: {error:#}\n"));
                }
                tokio::time::sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

/// How many sessions a namespace has. Also checks that there is such a namespace.
async fn count(client: &Client, namespace: &str) -> anyhow::Result<u64> {
    let which = Which { namespace: namespace.to_owned(), ..Which::default() };
    Ok(client.call(operations::count_sessions(&which)).await?.sessions)
}

/// Hands over the sessions of a namespace or user, page by page, with `sealed` as they are stored. The node has to be in `area`, if one is
/// given. With `outages`, sessions that have no primary are read from replicas. Returns the area of the sessions if they stay in it.
async fn export_all(
    client: &Client,
    namespace: &str,
    (sealed, area): (bool, Option<String>),
    user: Option<String>,
    mut outages: Option<&mut Outages>,
    mut take: impl FnMut(Vec<PortableSession>, Vec<String>) -> anyhow::Result<()>,
) -> anyhow::Result<Option<AreaOfNode>> {
    let mut request = ExportSessions {
        namespace: namespace.to_owned(),
        limit: None,
        from: None,
        sealed,
        area,
        user,
        replicas_of: Vec::new(),
    };
    let mut staying = None;
    loop {
        let page = async || match &outages {
            Some(outages) => outages.export(client, &request).await,
            None => client.call(operations::export_sessions(&request)).await,
        };
        let ExportedSessions { mut sessions, homes, indexing, next, area, omitted } = repeated(page).await?;
        outages.iter_mut().for_each(|outages| outages.omitted += omitted.unwrap_or(0));
        for region in indexing {
            output::say(&format!("Warning: {region} is still indexing sessions by user, so some may be missing.\n"));
        }
        sessions.iter_mut().for_each(|session| session.area = area.as_ref().map(|area| area.name.clone()));
        staying = area.or(staying);
        take(sessions, homes)?;
        match next {
            Some(next) => request.from = Some(next),
            None => return Ok(staying),
        }
    }
}

/// Says at once what would not pass by itself, such as an upgrade that has not ended. Returns what the node says of itself.
async fn check_importing(client: &Client) -> anyhow::Result<Imported> {
    let nothing = ImportSessions { namespace: "default".to_owned(), ..ImportSessions::default() };
    client.call(operations::import_sessions(&nothing)).await
}

/// Writes pages of sessions, `at_once` at a time, and hands over what became of each, in order, with what belongs to it.
async fn import_all<T>(
    client: &Client,
    at_once: usize,
    pages: impl Iterator<Item = anyhow::Result<(ImportSessions, T)>>,
    mut done: impl FnMut(T, &Imported) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let answers = stream::iter(pages).map(async |page| {
        let (request, about) = page?;
        let imported = match request.sessions.is_empty() {
            true => Imported::default(),
            false => repeated(async || client.call(operations::import_sessions(&request)).await).await?,
        };
        anyhow::Ok((about, imported))
    });
    let mut answers = std::pin::pin!(answers.buffered(at_once));
    while let Some((about, imported)) = answers.try_next().await? {
        done(about, &imported)?;
    }
    Ok(())
}
