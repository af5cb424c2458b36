//! `sojourn import`: creates sessions from lines of JSON.

use super::{
    PAGES_AT_ONCE, QuietArgs, check_importing, count, import_all,
    lines::{Origin, Pages, other_form, without_column},
    private_file,
    progress::Progress,
    tally::Tally,
};
use crate::cli::{
    client::{Client, NodeArgs},
    output::counted,
};
use anyhow::{Context, bail};
use clap::Args;
use sojourn_admin::api::{ImportSessions, Imported};
use std::{
    fs::File,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
};

const LINES: &str = r#"Input format (only `id` and either `value` or `fields` are required):
  {"id":"sess:1","value":"{\"user\":7}","ttl":1800,"user":"7"}
  {"id":"cart:1","type":"hash","fields":{"a":"1"},"ends_at":"2030-01-31T12:00:00Z"}"#;

/// Import sessions from JSON Lines, as written by `sojourn export`
///
/// Existing sessions are not overwritten, and destroyed ids stay destroyed. An import is therefore idempotent: run it
/// again to resume after an interruption. Rejected lines are written to a separate file, and the exit code is then 1.
#[derive(Debug, Args)]
#[command(after_help = LINES)]
pub struct ImportArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Input file; `-` for standard input
    file: PathBuf,
    /// Namespace to import into
    #[arg(short, long, value_name = "NAME", default_value = "default")]
    namespace: String,
    /// Overwrite existing sessions, even those that have changed since the export
    #[arg(long)]
    replace: bool,
    /// Import sessions even if they leave their data residency area; recorded in the audit log
    #[arg(long)]
    leave_area: bool,
    /// File for rejected lines and the reasons [default: FILE.rejected]
    #[arg(long, value_name = "FILE")]
    rejects: Option<PathBuf>,
    #[command(flatten)]
    quiet: QuietArgs,
}

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: ImportArgs) -> anyhow::Result<()> {
    let ImportArgs { node, file, namespace, replace, leave_area, rejects, quiet } = args;
    let client = Client::new(&node);
    count(&client, &namespace).await?;
    let (mut input, total) = open(&file)?;
    let begin = input.fill_buf().with_context(|| format!("cannot read {}", file.display()))?;
    if let Some(form) = other_form(begin, &file.display().to_string(), &namespace) {
        bail!("{form}");
    }
    let mut rejects = Rejects { path: rejects.unwrap_or_else(|| beside(&file)), file: None };
    let (mut tally, mut progress) = (Tally::default(), Progress::new(quiet));
    // If an id comes twice, the later line counts: so pages that overwrite each other are written in order.
    let at_once = if replace { 1 } else { PAGES_AT_ONCE };
    let pages = Pages::new(input, &namespace, replace);
    let pages = pages.map(|page| page.map(|(request, origin)| (ImportSessions { leave_area, ..request }, origin)));
    check_importing(&client).await?;
    import_all(&client, at_once, pages, |origin, imported| {
        tally.add(imported);
        origin.unreadable.iter().for_each(|(_, reason)| tally.reject(without_column(reason)));
        rejects.add(&origin, imported)?;
        progress.add(origin.lines.len() as u64, total.map(|total| origin.read_bytes as f64 / total.max(1) as f64));
        Ok(())
    })
    .await?;
    let took = progress.finish(tally.written);
    quiet.say(&format!("Imported {} into {namespace} {took}.\n{}", counted(tally.written, "session"), tally.summary()));
    match tally.rejected() + tally.over() {
        0 => Ok(()),
        count => bail!(
            "{} rejected: see {} for the line numbers and reasons",
            counted(count, "line"),
            rejects.path.display()
        ),
    }
}

/// Opens the file, and says how large it is if that is known.
fn open(path: &Path) -> anyhow::Result<(Box<dyn BufRead>, Option<u64>)> {
    if path.as_os_str() == "-" {
        return Ok((Box::new(BufReader::new(std::io::stdin())), None));
    }
    let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    let total = file.metadata().ok().filter(std::fs::Metadata::is_file).map(|metadata| metadata.len());
    Ok((Box::new(BufReader::new(file)), total))
}

/// The name of the file for what is not accepted, if none was given.
fn beside(path: &Path) -> PathBuf {
    let mut name = if path.as_os_str() == "-" { "import".into() } else { path.as_os_str().to_owned() };
    name.push(".rejected");
    name.into()
}

/// The list of lines that were not accepted. There is no such file without such lines.
struct Rejects {
    path: PathBuf,
    file: Option<File>,
}

impl Rejects {
    fn add(&mut self, origin: &Origin, imported: &Imported) -> anyhow::Result<()> {
        let refused = imported.rejected.iter().filter_map(|one| Some((*origin.lines.get(one.at)?, &*one.reason)));
        let unreadable = origin.unreadable.iter().map(|(line, reason)| (*line, &**reason));
        let mut lines: Vec<(u64, &str)> = refused.chain(unreadable).collect();
        lines.sort_unstable();
        for (line, reason) in lines {
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(private_file::open(&self.path)?),
            };
            writeln!(file, "{}", serde_json::json!({ "line": line, "reason": reason }))?;
        }
        Ok(())
    }
}
