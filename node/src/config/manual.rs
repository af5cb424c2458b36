//! The manual lists what the table of keys has: `docs/reference/configuration.md` has a row for each key.

use super::KEYS;
use std::{env, fs, path::Path};

/// What the rows follow.
const HEAD: &str = "| key | value | default | meaning |\n| --- | --- | --- | --- |\n";

fn rows() -> Vec<String> {
    let rows = KEYS.iter().map(|key| {
        let default = key.default.map(|default| format!("`{default}`")).unwrap_or_default();
        let form = key.form.to_string();
        let form = form.split(", such as").next().unwrap_or_default();
        format!("| `{}` | {form} | {default} | {} |", key.name, key.help)
    });
    rows.collect()
}

#[test]
fn the_manual_has_all_keys() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/configuration.md");
    let page = fs::read_to_string(&file).expect("the page");
    let (before, rest) = page.split_once(HEAD).expect("a table of keys");
    let (told, after) = rest.split_once("\n\n").expect("text after the table");
    let wanted = rows();
    if env::var_os("RECORD").is_some() {
        let page = [before, HEAD, &wanted.join("\n"), "\n\n", after].concat();
        return fs::write(&file, page).expect("written");
    }
    let told: Vec<&str> = told.lines().collect();
    let changed: Vec<&str> = wanted.iter().map(String::as_str).filter(|row| !told.contains(row)).collect();
    assert!(
        told == wanted,
        "the table of keys in docs/reference/configuration.md needs other rows:\n{}\n\nto write it: RECORD=1 cargo test --workspace --lib \
         manual",
        changed.join("\n")
    );
}
