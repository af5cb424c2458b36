//! `sojourn restore`: writes the sessions of a backup into a world.

use super::{
    PAGES_AT_ONCE, QuietArgs,
    archive::{Block, Reader, Totals, stays},
    backup::origin,
    check_importing, import_all,
    progress::Progress,
    tally::Tally,
};
use crate::cli::{
    client::{Client, NodeArgs},
    output::{self, counted},
};
use anyhow::{Context, bail, ensure};
use clap::Args;
use sojourn_admin::{
    api::{
        AreaOfNode, BackupHead, Change, Create, ImportSessions, Imported, Namespace, Namespaces, PortableSession, Text,
    },
    operations,
};
use sojourn_core::policy::{Consistency, Policy};
use sojourn_gateway::notation::{SETTINGS, Setting};
use std::{
    collections::BTreeMap,
    io::{BufRead, IsTerminal, stdin},
    path::{Path, PathBuf},
};

/// Restore a backup into this cluster, which may have different regions and nodes
///
/// Existing sessions are not overwritten, and without --undelete, ids that this cluster has deleted stay deleted. So a
/// restore is safe to repeat. Missing namespaces are created.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Backup file or S3 URL, written by `sojourn backup`
    file: PathBuf,
    /// Restore only this namespace
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    /// Accept without a prompt that sessions deleted after the backup come back, unless this cluster has a record of
    /// the deletion
    #[arg(long)]
    accept_revived: bool,
    /// Also restore ids that this cluster has deleted, as after an accidental FLUSHALL. This undoes all logouts since
    /// the backup, except those by `sojourn session revoke`
    #[arg(long)]
    undelete: bool,
    /// Restore sessions even if they leave their data residency area; recorded in the audit log
    #[arg(long)]
    leave_area: bool,
    #[command(flatten)]
    quiet: QuietArgs,
}

/// The highest revocation epoch of each user in the backup, by namespace.
type Epochs = BTreeMap<(String, Text), u64>;

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: RestoreArgs) -> anyhow::Result<()> {
    let RestoreArgs { node, file, namespace, accept_revived, undelete, leave_area, quiet } = args;
    let client = Client::new(&node);
    // The whole file is checked first: a damaged one must not be restored by half.
    let (head, epochs, totals) = check(&file)?;
    let wanted = |name: &str| namespace.as_deref().is_none_or(|only| only == name);
    let mut namespaces: Vec<Create> =
        head.namespaces.iter().filter(|known| wanted(&known.namespace)).cloned().collect();
    ensure!(!namespaces.is_empty(), "the backup has no such namespace; `sojourn backup verify` lists its namespaces");
    let Imported { area: here, keeps_homes, .. } = check_importing(&client).await?;
    if !leave_area {
        check_area(&head, &namespaces, here.as_ref())?;
    } else if here.is_none() {
        for namespace in namespaces.iter_mut().filter(|namespace| stays(namespace)) {
            namespace.settings.retain(|name, _| !["stay", "abroad"].contains(&name.as_str()));
            output::say(&format!(
                "Warning: this cluster has no areas, so {} will be stored in every region.\n",
                namespace.namespace
            ));
        }
    }
    if !accept_revived {
        confirm(&origin(&head), undelete)?;
    }
    let kept = create_missing(&client, namespaces).await?;

    let (mut tally, mut progress, mut left_out) = (Tally::default(), Progress::new(quiet), 0);
    let (_, archive) = Reader::open(&file)?;
    let mut done = 0;
    let pages = archive.filter_map(|block| match block {
        Ok(Block::Sessions { namespace, sealed, sessions, homes }) if wanted(&namespace) => {
            let number = sessions.len() as u64;
            // Nodes of earlier releases reject a request with homes.
            let ids = sessions.iter().filter(|_| keeps_homes).map(|session| session.id.clone());
            let home_of = BTreeMap::from_iter(ids.zip(homes));
            let sessions = not_revoked(&epochs, &namespace, sessions);
            let homes = sessions.iter().map_while(|session| home_of.get(&session.id).cloned()).collect();
            left_out += number - sessions.len() as u64;
            Some(Ok((
                ImportSessions { namespace, replace: false, undelete, sealed, leave_area, sessions, homes },
                number,
            )))
        }
        Ok(_other) => None,
        Err(error) => Some(Err(error)),
    });
    import_all(&client, PAGES_AT_ONCE, pages, |number, imported| {
        tally.add(imported);
        done += number;
        progress.add(number, Some(done as f64 / totals.sessions.max(1) as f64));
        Ok(())
    })
    .await?;
    let mut summary = format!(
        "Restored {} {}.\n{}",
        counted(tally.written, "session"),
        progress.finish(tally.written),
        tally.summary()
    );
    if left_out > 0 {
        summary.push_str(&format!("  {left_out} skipped: the user was logged out during the backup\n"));
    }
    for name in kept {
        summary.push_str(&format!("  namespace {name} keeps its current settings, which differ from the backup's\n"));
    }
    quiet.say(&summary);
    if tally.deleted > 0 {
        let advice = format!(
            "this cluster has deleted {} of the backup. If that was an accident, such as FLUSHALL, restore with --undelete",
            counted(tally.deleted, "session")
        );
        // Some logouts since the backup are usual.
        ensure!(tally.written + tally.present > 0, "nothing was restored: {advice}");
        output::say(&format!("Note: {advice}.\n"));
    }
    match tally.rejected() {
        0 => Ok(()),
        count if quiet.quiet => bail!("{} rejected; run without --quiet to see the reasons", counted(count, "session")),
        count => bail!("{} rejected", counted(count, "session")),
    }
}

/// Reads a backup from start to end.
fn check(path: &Path) -> anyhow::Result<(BackupHead, Epochs, Totals)> {
    let (head, mut archive) = Reader::open(path)?;
    let mut epochs = Epochs::new();
    for block in archive.by_ref() {
        let block = block.with_context(|| format!("{} cannot be used, and nothing was restored", path.display()))?;
        if let Block::Revocations(revocations) = block {
            epochs.extend(revocations.into_iter().map(|one| ((one.namespace, one.user), one.revocation_epoch)));
        }
    }
    Ok((head, epochs, archive.totals()))
}

/// Checks that sessions which stay in the area of the backup would not leave it through a node in the area `here`.
fn check_area(head: &BackupHead, namespaces: &[Create], here: Option<&AreaOfNode>) -> anyhow::Result<()> {
    let staying = Vec::from_iter(namespaces.iter().filter(|known| stays(known)).map(|known| &*known.namespace));
    let Some(AreaOfNode { name, .. }) = head.area.as_ref().filter(|_| !staying.is_empty()) else { return Ok(()) };
    let Some(why) = AreaOfNode::mismatch(here, name) else { return Ok(()) };
    bail!(
        "nothing was restored: the sessions of {} are pinned to area {name}, but {why}\n  if they may leave that \
         area, add --leave-area",
        staying.join(", ")
    )
}

/// The sessions whose users were not revoked after they had been read.
fn not_revoked(epochs: &Epochs, namespace: &str, mut sessions: Vec<PortableSession>) -> Vec<PortableSession> {
    if !epochs.is_empty() {
        sessions.retain(|session| {
            let user = session.user.clone().map(|user| (namespace.to_owned(), user));
            let epoch = user.and_then(|user| epochs.get(&user));
            epoch.is_none_or(|epoch| session.revocation_epoch.unwrap_or_default() >= *epoch)
        });
    }
    sessions
}

/// Asks whether to go on.
fn confirm(origin: &str, undelete: bool) -> anyhow::Result<()> {
    let unless = match undelete {
        true => {
            ", including those of users who have logged out. Only user revocations hold, which this cluster keeps for at least a day"
        }
        false => {
            " unless this cluster still has a record of the deletion. It keeps deleted ids for at least five minutes, and \
             user revocations for at least a day"
        }
    };
    let warning = format!("The backup was {origin}. Sessions deleted since then will come back{unless}.");
    ensure!(stdin().is_terminal(), "{warning}\n  add --accept-revived to restore it anyway");
    output::say(&format!("{warning}\nRestore it? [y/N] "));
    let mut answer = String::new();
    stdin().lock().read_line(&mut answer)?;
    ensure!(matches!(answer.trim(), "y" | "Y" | "yes"), "nothing was restored");
    Ok(())
}

const CONSISTENCY: &str = "consistency";

/// Creates the namespaces that this world lacks. Returns the names of those that keep other settings than the backup's.
async fn create_missing(client: &Client, namespaces: Vec<Create>) -> anyhow::Result<Vec<String>> {
    let Namespaces { namespaces: known } = client.call(operations::list_namespaces()).await?;
    let mut kept = Vec::new();
    for mut wanted in namespaces {
        let name = wanted.namespace.clone();
        // A backup leaves out `bounded`, and the namespace would get the cluster's default instead.
        if known.iter().any(|known| known.settings.contains_key(CONSISTENCY)) {
            wanted.settings.entry(CONSISTENCY.to_owned()).or_insert_with(|| "bounded".to_owned());
        }
        match known.iter().find(|known| known.namespace == name) {
            None => {
                let created = client.call(operations::create_namespace(&wanted)).await;
                created.with_context(|| {
                    format!(
                        "cannot create namespace {name} with the backup's settings; create it with other settings, \
                         then restore again"
                    )
                })?;
            }
            Some(known) if is_untouched(known) => {
                let Create { settings, password_hash, .. } = wanted;
                client.call(operations::change_namespace(&name, &Change { settings, password_hash })).await?;
            }
            Some(known) if differs(known, &wanted) => kept.push(name),
            Some(_same) => {}
        }
    }
    Ok(kept)
}

fn differs(known: &Namespace, wanted: &Create) -> bool {
    // A backup leaves out some settings that are as usual, and an earlier one knew fewer.
    let is_same = |setting: &Setting| {
        let stated = wanted.settings.get(setting.name).cloned().unwrap_or_else(|| (setting.show)(&Policy::default()));
        known.settings.get(setting.name).is_none_or(|value| *value == stated)
    };
    !SETTINGS.iter().all(is_same) || known.has_password != wanted.password_hash.is_some()
}

/// Whether nobody has changed a namespace since it was created, as `default` in a world that was just founded.
fn is_untouched(namespace: &Namespace) -> bool {
    let founded = [Policy::default(), Policy { consistency: Consistency::Strong, travel: true, ..Policy::default() }];
    let is_usual = |setting: &Setting| {
        // A node of an earlier release has fewer settings.
        let value = namespace.settings.get(setting.name);
        value.is_none_or(|value| founded.iter().any(|policy| *value == (setting.show)(policy)))
    };
    // The number for SELECT is not a matter of taste: `default` has one from the start.
    !namespace.has_password && SETTINGS.iter().all(|setting| setting.name == "db" || is_usual(setting))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::region::{DEFAULT_NAMESPACE, RegionState};

    #[test]
    fn users_who_were_revoked_during_the_backup_stay_logged_out() {
        let lines = [
            r#"{"id":"a","value":"v","user":"7","revocation_epoch":1}"#,
            r#"{"id":"b","value":"v","user":"7","revocation_epoch":2}"#,
            r#"{"id":"c","value":"v","user":"8"}"#,
            r#"{"id":"d","value":"v"}"#,
        ];
        let sessions = || lines.map(|line| serde_json::from_str(line).expect("a session")).to_vec();
        let epochs = Epochs::from([(("shop".to_owned(), b"7".as_slice().into()), 2)]);
        let ids = |namespace: &str| {
            let left = not_revoked(&epochs, namespace, sessions());
            left.iter().map(|session| String::from_utf8_lossy(&session.id.0).into_owned()).collect::<String>()
        };
        assert_eq!((ids("shop").as_str(), ids("other").as_str()), ("bcd", "abcd"));
    }

    #[test]
    fn only_namespaces_as_founded_take_the_settings_of_a_backup() {
        let mut namespace = RegionState::default().namespaces[&DEFAULT_NAMESPACE].clone();
        assert!(is_untouched(&Namespace::from(&namespace)));
        (namespace.policy.consistency, namespace.policy.travel) = (Consistency::Strong, true);
        assert!(is_untouched(&Namespace::from(&namespace)));
        namespace.policy.ack_regions = 1;
        assert!(!is_untouched(&Namespace::from(&namespace)));
        namespace.policy = Policy { password_hash: "hash".to_owned(), ..Policy::default() };
        assert!(!is_untouched(&Namespace::from(&namespace)));
    }
}
