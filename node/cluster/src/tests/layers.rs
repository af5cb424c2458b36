//! Keeps the top-level modules free of import cycles.

use std::{collections::BTreeSet, fs, path::Path};

/// Each module may import only those before it.
const LAYERS: &str = "controller backend geo drafting api health rpc shards routing host metadata status pipeline \
                      membership relocation replication control failover cleanup admin node";

/// The first segments of a path or a `use` tree.
fn roots(path: &str) -> Vec<&str> {
    fn word(text: &str) -> &str {
        text.trim_start().split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap_or_default()
    }
    let (mut found, mut depth) = (vec![word(path)], 0);
    for (at, letter) in path.char_indices() {
        depth += i32::from(letter == '{') - i32::from(letter == '}');
        match (depth, letter) {
            (0, _) => break,
            (1, '{' | ',') => found.push(word(&path[at + 1..])),
            _ => {}
        }
    }
    found
}

/// The top-level modules that the product code under `path` names. `depth` is that of its module.
fn imports(path: &Path, depth: usize) -> BTreeSet<String> {
    if path.file_stem().is_some_and(|name| name == "tests") {
        return BTreeSet::new();
    }
    if let Ok(entries) = fs::read_dir(path) {
        let paths = entries.map(|entry| entry.expect("an entry").path());
        return paths.flat_map(|path| imports(&path, depth + usize::from(!path.ends_with("mod.rs")))).collect();
    }
    let source = fs::read_to_string(path).expect("a source file");
    let lines = source.lines().take_while(|line| *line != "mod tests {");
    let code = String::from_iter(lines.filter(|line| !line.trim_start().starts_with("//")));
    let code = code.replace(&"super::".repeat(depth), "crate::");
    code.split("crate::").skip(1).flat_map(roots).filter(|root| !root.is_empty()).map(str::to_owned).collect()
}

#[test]
fn modules_import_only_lower_layers() {
    let layer =
        |name: &str| LAYERS.split(' ').position(|it| it == name).unwrap_or_else(|| panic!("{name} is no layer"));
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("src")).expect("the sources") {
        let path = entry.expect("an entry").path();
        let module = path.file_stem().expect("a name").to_string_lossy();
        for imported in imports(&path, 1) {
            assert!(layer(&imported) <= layer(&module), "`{module}` imports `{imported}`, which is above it");
        }
    }
}
