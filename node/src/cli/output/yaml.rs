//! JSON values as YAML.

use serde_json::Value;

/// The value as a document, which begins with `---`, so that several can follow each other.
pub fn document(value: &Value) -> anyhow::Result<String> {
    // Each text stays on one line, where `grep` finds it.
    let options = serde_saphyr::ser_options! { compact_list_indent: false, prefer_block_scalars: false };
    Ok(format!("---\n{}", serde_saphyr::to_string_with_options(value, options)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::{
        io::Write,
        process::{Command, Stdio},
    };

    #[test]
    fn a_document_is_as_people_write_it() {
        let value = json!({"members": [{"id": 1, "node": "na-1", "leads": ["0"]}], "none": [], "is": "no"});
        let expected = "\
---
is: \"no\"
members:
  - id: 1
    leads:
      - \"0\"
    node: na-1
none: []
";
        assert_eq!(document(&value).expect("YAML"), expected);
    }

    /// What readers might take for something else, or stumble over.
    const TEXTS: [&str; 58] = [
        "no",
        "Yes",
        "ON",
        "Null",
        "~",
        "",
        "1:30",
        "2027-01-31",
        "0x1f",
        "1e3",
        "12e03",
        "1_000",
        "+1",
        ".5",
        "-.inf",
        ".nan",
        "NaN",
        "inf",
        "abc",
        "a/b.c",
        "na-1",
        "127.0.0.1:7402",
        "a b",
        " a",
        "a ",
        "- x",
        "#c",
        "a: b",
        "a #b",
        "<<",
        "=",
        "{a}",
        "[b]",
        "*a",
        "&a",
        "!t",
        "%d",
        "@x",
        "`x",
        "|",
        ">",
        "? a",
        ":",
        ",",
        "---",
        "...",
        "\\",
        "\"",
        "'",
        "a\nb",
        "\ta\r\n",
        "\u{85}",
        "\u{2028}x",
        "\u{feff}",
        "\0",
        "\u{7f}",
        "\u{e9}",
        "\u{1f600}",
    ];

    /// Numbers that look drawn, the same each time.
    struct Random(u64);

    impl Random {
        fn below(&mut self, count: usize) -> usize {
            self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (self.0 >> 33) as usize % count
        }

        fn text(&mut self) -> String {
            let [one, other] = [(); 2].map(|()| TEXTS[self.below(TEXTS.len())]);
            match self.below(20) {
                0 => "long ".repeat(300),
                1..10 => format!("{one}{other}"),
                _ => one.to_owned(),
            }
        }

        fn value(&mut self, depth: usize) -> Value {
            match self.below(if depth == 0 { 6 } else { 12 }) {
                0 => [Value::Null, Value::Bool(true), Value::Bool(false)][self.below(3)].clone(),
                1 => [json!(0), json!(-7), json!(u64::MAX), json!(1.5), json!(1e-7), json!(-2e300)][self.below(6)]
                    .clone(),
                2..6 => self.text().into(),
                6..9 => (0..self.below(4)).map(|_| self.value(depth - 1)).collect::<Vec<_>>().into(),
                _ => Value::Object((0..self.below(4)).map(|_| (self.text(), self.value(depth - 1))).collect()),
            }
        }
    }

    /// Reads pairs of a document and what it should be.
    const READER: &str = "
import json, sys, yaml
for text, value in json.load(sys.stdin):
    same = lambda one, other: json.dumps(one, sort_keys=True) == json.dumps(other, sort_keys=True)
    assert same(yaml.safe_load(text), value), (text, value)
";

    #[test]
    fn a_reader_of_yaml_finds_what_was_meant() {
        let has_yaml = |python: &&str| {
            let asked = Command::new(python).args(["-c", "import yaml"]).stderr(Stdio::null()).status();
            asked.is_ok_and(|status| status.success())
        };
        let Some(python) = ["python3", "/usr/bin/python3"].into_iter().find(has_yaml) else {
            assert!(std::env::var_os("CI").is_none(), "Python has no module yaml: install python3-yaml");
            return;
        };
        let mut random = Random(1);
        let values = (0..500).map(|_| random.value(3));
        let documents: Vec<(String, Value)> = values.map(|value| (document(&value).expect("YAML"), value)).collect();
        let mut reader = Command::new(python).args(["-c", READER]).stdin(Stdio::piped()).spawn().expect("it runs");
        let asked = serde_json::to_vec(&documents).expect("JSON");
        reader.stdin.take().expect("a pipe").write_all(&asked).expect("written");
        assert!(reader.wait().expect("it ends").success());
    }
}
