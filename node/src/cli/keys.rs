//! `sojourn keys`: the keys that encrypt sessions.

use super::{
    certs,
    client::{Client, NodeArgs},
    machine::{now_ms, random},
    output::{self, counted, joined, table},
    watch::Shown,
};
use anyhow::{Context, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use clap::{Args, Subcommand};
use sojourn_admin::{
    api::{SealingKey, SealingKeys},
    operations,
};
use sojourn_cluster::pipeline::encode::{
    Keys,
    key_ring::{KEY_BYTES, is_name},
};
use sojourn_gateway::audit::rfc3339;
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

const EXAMPLES: &str = "\
Examples:
  sojourn keys new /etc/sojourn/keys          # copy the file to every node and set `sealing.keys`
  sojourn namespace set shop --encrypt true   # also encrypts existing sessions
  sojourn keys show                           # which nodes have each key, and which sessions need it";

/// Manage the keys for encryption at rest.
///
/// If you lose a key, you lose the sessions that it encrypts. Keep a copy of the key file separate from the nodes and
/// the backups.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct KeysArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(subcommand)]
    act: Act,
}

#[derive(Debug, Subcommand)]
enum Act {
    /// Generate a key and add it at the top of a key file, creating the file if needed
    ///
    /// The new key becomes the active encryption key once every node in every region has it. Older keys still decrypt
    /// the data that they encrypted.
    New {
        /// Key file
        file: PathBuf,
        /// Key name: 1 to 32 letters, digits or any of `_ - .` [default: the current date]
        #[arg(long)]
        name: Option<String>,
    },
    /// Show which nodes have each key, and how many sessions depend on it
    Show(Shown),
}

/// The mode of a file that is made.
const MODE: u32 = 0o600;

/// Runs the command.
///
/// # Errors
/// What went wrong, and what to do about it.
pub async fn run(args: KeysArgs) -> anyhow::Result<()> {
    match args.act {
        Act::New { file, name } => {
            let name = add(&file, name)?;
            output::print(&format!(
                "Added the key {name} to {}. Copy the file to every node; the nodes reload it, and encrypt with the \
                 new key once all of them have it.\n",
                file.display()
            ))
        }
        Act::Show(how) => {
            let client = Client::new(&args.node);
            how.run(&client, async |client: &Client| client.call(operations::list_keys()).await, shown).await
        }
    }
}

/// Puts a new key in front of those in a file. Returns its name.
///
/// # Errors
/// The file cannot be read or written, or is no key ring.
pub fn add(file: &Path, name: Option<String>) -> anyhow::Result<String> {
    let shown = file.display();
    let (text, mode) = match fs::metadata(file) {
        Ok(metadata) => {
            let text = crate::small_file::read_text(file).with_context(|| format!("cannot read {shown}"))?;
            (text, metadata.mode() & 0o777)
        }
        Err(_missing) => (String::new(), MODE),
    };
    let present = if text.trim().is_empty() {
        Keys::default()
    } else {
        Keys::parse(&text).with_context(|| format!("{shown} is not a valid key file and was left unchanged"))?
    };
    let today = || rfc3339(now_ms()).split('T').next().unwrap_or_default().to_owned();
    let name = name.unwrap_or_else(|| free(&present, &today()));
    ensure!(is_name(&name), "{name:?} is not a valid key name: use 1 to 32 letters, digits, `_`, `-` and `.`");
    ensure!(present.get(&name).is_none(), "{shown} already has a key named {name}");
    let secret = random::<KEY_BYTES>()?;
    certs::write(file, mode, &format!("{name} {}\n{text}", STANDARD.encode(secret)))?;
    Ok(name)
}

/// This name, with a number if there is such a key already.
fn free(keys: &Keys, name: &str) -> String {
    let numbered = (2..).map(|number: u32| format!("{name}-{number}"));
    let mut names = std::iter::once(name.to_owned()).chain(numbered);
    names.find(|name| keys.get(name).is_none()).unwrap_or_default()
}

fn shown(SealingKeys { keys, waiting, is_done }: &SealingKeys) -> String {
    if keys.is_empty() {
        return "No node has an encryption key. Create one with `sojourn keys new FILE`, and set `sealing.keys` to \
                that file on every node.\n"
            .to_owned();
    }
    let columns = ["KEY", "ENCRYPTS", ">SESSIONS", "NODES"];
    let row = |SealingKey { key, seals, sessions, missing_at, differs_at }: &SealingKey| {
        let nodes = match (missing_at.is_empty(), differs_at.is_empty()) {
            (true, true) => "all".to_owned(),
            (false, true) => format!("missing on {}", missing_at.join(", ")),
            (_, false) => format!("a different key has this name on {}", differs_at.join(", ")),
        };
        vec![key.clone(), joined(seals, ", "), sessions.to_string(), nodes]
    };
    let mut text = table(&columns, keys.iter().map(row));
    if *waiting > 0 {
        text.push_str(&format!(
            "\n{} could not be re-encrypted yet; the nodes keep retrying.\n",
            counted(*waiting, "session")
        ));
    }
    text.push_str(match is_done {
        true => {
            "\nRe-encryption is complete. You can remove a key that encrypts no namespace and that no session or \
             backup needs.\n"
        }
        false => "\nCounting and re-encryption are still in progress: keep all keys until they complete.\n",
    });
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn new_keys_come_first_and_the_others_stay() {
        let directory = tempfile::tempdir().expect("a directory");
        let file = directory.path().join("keys");
        let first = add(&file, None).expect("made");
        let text = || fs::read_to_string(&file).expect("a file");
        let before = text();
        assert_eq!(fs::metadata(&file).expect("there").permissions().mode() & 0o777, MODE);
        assert_eq!(add(&file, None).expect("added"), format!("{first}-2"));
        fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).expect("its own file");
        assert_eq!(add(&file, Some("mine".to_owned())).expect("added"), "mine");
        assert_eq!(fs::metadata(&file).expect("there").permissions().mode() & 0o777, 0o640);
        let names: Vec<String> =
            Keys::parse(&text()).expect("a ring").marks().into_iter().map(|key| key.name).collect();
        assert_eq!(names, ["mine".to_owned(), format!("{first}-2"), first]);
        assert!(text().ends_with(&before));
        assert!(add(&file, Some("mine".to_owned())).is_err() && add(&file, Some("a/b".to_owned())).is_err());
        fs::write(&file, "something else").expect("written");
        assert!(add(&file, None).is_err());
        assert_eq!(text(), "something else");
    }

    #[test]
    fn a_table_says_which_keys_are_needed() {
        let key = SealingKey {
            key: "2027-01-31".to_owned(),
            seals: vec!["shop".to_owned()],
            sessions: 12,
            missing_at: vec!["na-2".to_owned()],
            differs_at: Vec::new(),
        };
        let text = shown(&SealingKeys { keys: vec![key], waiting: 3, is_done: false });
        for part in ["2027-01-31", "shop", "12", "missing on na-2", "3 sessions", "keep all keys"] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
