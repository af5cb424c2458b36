//! Reads the text that nodes answer under `/metrics`.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A figure with its labels.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Figure {
    name: String,
    labels: BTreeMap<String, String>,
    /// Its value.
    pub value: f64,
}

/// All figures of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Figures(Vec<Figure>);

/// The figures that the judge reads, and so those that nodes tell each other.
const JUDGED: [&str; 20] = [
    "sojourn_certificate_expires_seconds",
    "sojourn_controller_unhealthy_seconds",
    "sojourn_data_directory",
    "sojourn_dev_cluster",
    "sojourn_disk_bytes",
    "sojourn_disk_free_bytes",
    "sojourn_dns_failing",
    "sojourn_last_rebuild_timestamp_seconds",
    "sojourn_lease_remaining_seconds",
    "sojourn_link_packet_loss_ratio",
    "sojourn_link_relayed_seconds",
    "sojourn_link_small_packets_seconds",
    "sojourn_link_stalled_seconds",
    "sojourn_log_segments",
    "sojourn_memory_full",
    "sojourn_memory_limit_bytes",
    "sojourn_process_resident_memory_bytes",
    "sojourn_serving_in_isolation",
    "sojourn_storage_corrupt",
    "sojourn_stream_lag_seconds",
];

impl Figures {
    /// Reads only those that are judged.
    pub fn judged(text: &str) -> Self {
        let lines = text.lines().filter(|line| JUDGED.iter().any(|name| line.starts_with(name)));
        Self(lines.filter_map(Figure::parse).collect())
    }

    /// Reads them. Lines that are no figures are left out.
    pub fn parse(text: &str) -> Self {
        Self(text.lines().filter_map(Figure::parse).collect())
    }

    /// All figures of a name.
    pub fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Figure> {
        self.0.iter().filter(move |figure| figure.name == name)
    }

    /// The sum of all figures of a name; `None` if there is none.
    pub fn sum(&self, name: &str) -> Option<f64> {
        self.named(name).map(|figure| figure.value).reduce(|sum, value| sum + value)
    }
}

impl Figure {
    fn parse(line: &str) -> Option<Self> {
        let (name, rest) = line.split_at(line.find(['{', ' '])?);
        let mut labels = BTreeMap::new();
        let rest = match rest.strip_prefix('{') {
            Some(inside) => read_labels(inside, &mut labels)?,
            None => rest,
        };
        let value = rest.split_whitespace().next()?.parse().ok()?;
        // Comments begin with `#`.
        (!name.starts_with('#')).then(|| Self { name: name.to_owned(), labels, value })
    }

    /// The value of a label; empty if the figure does not have it.
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }
}

/// Reads `name="value",...}` and returns what follows.
fn read_labels<'a>(mut text: &'a str, labels: &mut BTreeMap<String, String>) -> Option<&'a str> {
    loop {
        text = text.trim_start_matches(',');
        if let Some(rest) = text.strip_prefix('}') {
            return Some(rest);
        }
        let (name, quoted) = text.split_once("=\"")?;
        let (value, rest) = read_value(quoted)?;
        labels.insert(name.to_owned(), value);
        text = rest;
    }
}

/// Reads a label's value up to its closing quote, and returns what follows.
fn read_value(text: &str) -> Option<(String, &str)> {
    let (mut value, mut letters) = (String::new(), text.char_indices());
    loop {
        match letters.next()? {
            (at, '"') => return Some((value, &text[at + 1..])),
            (_, '\\') => value.push(match letters.next()?.1 {
                'n' => '\n',
                letter => letter,
            }),
            (_, letter) => value.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_read_with_their_labels() {
        let figures = Figures::parse(
            "# HELP sojourn_ready Whether the node can serve sessions.\n\
             # TYPE sojourn_ready gauge\n\
             sojourn_ready 1\n\
             sojourn_sessions{namespace=\"a \\\"b\\\", c}\",shard=\"0\"} 3\n\
             sojourn_sessions{namespace=\"shop\",shard=\"1\"} 4.5\n\
             torn{a=\"b\n",
        );
        assert_eq!((figures.sum("sojourn_ready"), figures.sum("sojourn_sessions")), (Some(1.0), Some(7.5)));
        assert_eq!((figures.sum("sojourn_read"), figures.sum("torn")), (None, None));
        let first = figures.named("sojourn_sessions").next().expect("a figure");
        assert_eq!((first.label("namespace"), first.label("shard"), first.label("x")), ("a \"b\", c}", "0", ""));
    }
}
