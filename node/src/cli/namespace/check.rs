//! The output of `sojourn namespace check`.

use super::framework::flags;
use crate::cli::output::table;
use sojourn_admin::api::{KeyGroup, NamespaceCheck};

pub fn page(check: &NamespaceCheck) -> String {
    let NamespaceCheck { namespace, complete, groups, framework, suggested, applied, advice } = check;
    if groups.is_empty() {
        return format!("Namespace {namespace} has no keys. Connect the application, log in, and repeat this check.\n");
    }
    let columns = ["PATTERN", "SESSIONS", ">KEYS", ">READ", ">WITH USER", ">UNREADABLE", "FORMAT"];
    let mut page = table(&columns, groups.iter().map(row));
    if !complete {
        page += "The namespace has more keys than these.\n";
    }
    if let Some(framework) = framework {
        page += &format!("\nFramework: {framework}\n");
    }
    if *applied {
        page += "\nThe namespace has the settings that these sessions need.\n";
    } else if !suggested.is_empty() {
        page += "\nIf all sessions, and no other keys, are marked above, run:\n\n";
        page += &format!("    sojourn namespace set {namespace} {}\n", flags(suggested));
    }
    if !advice.is_empty() {
        page += "\nIn the application:\n";
        page.extend(advice.iter().map(|text| format!("- {text}\n")));
    }
    page
}

fn row(group: &KeyGroup) -> Vec<String> {
    let KeyGroup { pattern, sessions, keys, read, formats, with_user, unreadable } = group;
    let mut row = vec![pattern.clone(), if *sessions { "yes" } else { "no" }.to_owned()];
    row.extend([keys, read, with_user, unreadable].map(u64::to_string));
    row.push(formats.join(", "));
    row
}
