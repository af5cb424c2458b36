//! Writes log lines to standard error.

use super::moved_modules::with_moved_modules;
use std::{io::IsTerminal, sync::OnceLock};
use tracing_subscriber::{
    EnvFilter, Registry,
    filter::{LevelFilter, ParseError},
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text for people.
    Text,
    /// One JSON object per line, for programs.
    Json,
}

/// What is logged, and in which format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogOptions {
    /// The format of log lines.
    pub format: LogFormat,
    /// The minimum level, or levels by module, such as `info,sojourn_consensus::raft=debug`.
    pub level: String,
}

/// openraft logs warnings at every change of leader, although nodes are designed for that. The engine's own lines matter if
/// something is wrong. Two modules of openraft only say for each request that its group is stopped, as it is whenever a node stops.
const QUIET: &str =
    "openraft=error,openraft::raft::raft_inner=off,openraft::raft::stream_append=off,fjall=warn,lsm_tree=warn";

/// Whether this is a level, or levels by module.
pub fn are_levels(text: &str) -> bool {
    filter(text).is_ok()
}

/// The first part of `levels` that is neither a level nor a module, such as `info.`. It is valid as the name of a module that does
/// not exist, and released versions start with it.
pub fn misspelled_level(levels: &str) -> Option<&str> {
    let is_module = |word: &str| word.contains(['=', '[', '_']) || word.contains("::") || MODULES.contains(&word);
    levels
        .split(',')
        .map(str::trim)
        .find(|word| with_standard_level(word).parse::<LevelFilter>().is_err() && !is_module(word))
}

/// Translates `warning`, as Redis and syslog call the level `warn`.
fn with_standard_level(directive: &str) -> String {
    let (module, level) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
    if level.trim().eq_ignore_ascii_case("warning") { format!("{module}warn") } else { directive.to_owned() }
}

/// The modules whose names are single words.
const MODULES: [&str; 12] =
    ["audit", "axum", "fjall", "h2", "hyper", "mongodb", "openraft", "redis", "rustls", "sojourn", "sqlx", "tonic"];

/// With a misspelled level or a single word that is none, the other modules are logged as usual.
fn filter(levels: &str) -> Result<EnvFilter, ParseError> {
    let levels = &*Vec::from_iter(levels.split(',').map(with_standard_level)).join(",");
    let usual = if MODULES.contains(&levels) || misspelled_level(levels).is_some() { "info," } else { "" };
    // Later directives override earlier ones, so the user can still set a level for openraft.
    EnvFilter::try_new(format!("{QUIET},{usual}{}", with_moved_modules(&with_present_names(levels))))
}

/// Initialises logging. Must be called only once per process.
///
/// # Errors
/// The level is not valid.
pub fn init_logs(options: &LogOptions) -> anyhow::Result<()> {
    let (filter, levels) = reload::Layer::new(filter(&options.level)?);
    // If standard error is full or closed, log lines are lost. Reporting that on standard error would fail too, and
    // end the node.
    let lines = tracing_subscriber::fmt::layer().with_writer(std::io::stderr).log_internal_errors(false);
    let filtered = tracing_subscriber::registry().with(filter);
    match options.format {
        LogFormat::Text => filtered.with(lines.with_ansi(std::io::stderr().is_terminal())).try_init()?,
        LogFormat::Json => filtered.with(lines.json().flatten_event(true)).try_init()?,
    }
    LEVELS.get_or_init(|| levels);
    if let Some(word) = misspelled_level(&options.level) {
        tracing::warn!(word, "`log.level` is misspelled: use error, warn, info, debug or trace");
    }
    Ok(())
}

/// Changes what the process logs.
static LEVELS: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Logs by these levels from now on, if they are valid and logging is initialised.
pub fn set_levels(levels: &str) {
    if let (Some(handle), Ok(filter)) = (LEVELS.get(), filter(levels)) {
        // The subscriber lives as long as the process.
        let _gone = handle.reload(filter);
    }
}

/// Where modules are that the first release had in one crate: levels may be asked for by their names of then.
const MOVED: [(&str, &[&str]); 4] = [
    ("sojourn_storage", &["engine", "env", "log"]),
    ("sojourn_consensus", &["peers", "raft", "shard"]),
    ("sojourn_cluster", &["api", "region", "world"]),
    ("sojourn_gateway", &["gateway"]),
];

/// Levels by module, with the present names of modules. A name of then stands for the whole part of the program that it was in.
fn with_present_names(levels: &str) -> String {
    let present = levels.split(',').map(|directive| {
        let Some(rest) = directive.trim().strip_prefix("sojourn_node") else { return directive.to_owned() };
        let (module, level) = rest.split_at(rest.find('=').unwrap_or(rest.len()));
        let part = module.trim_start_matches("::").split("::").next().unwrap_or_default();
        let crates = MOVED.iter().filter(|(_, parts)| part.is_empty() || parts.contains(&part));
        let moved = crates.map(|(name, _)| match part {
            "" | "gateway" => format!("{name}{level}"),
            part => format!("{name}::{part}{level}"),
        });
        let own = MOVED.iter().all(|(_, parts)| !parts.contains(&part)).then(|| directive.to_owned());
        moved.chain(own).collect::<Vec<_>>().join(",")
    });
    let present = present.collect::<Vec<_>>().join(",");
    present.split(',').map(with_endpoint_crates).collect::<Vec<_>>().join(",")
}

/// Modules of `sojourn_gateway` in released builds, and the crates that they are now.
const ENDPOINTS: [(&str, &str); 3] = [("resp", "sojourn_resp"), ("grpc", "sojourn_grpc"), ("http", "sojourn_admin")];

/// Makes a directive for `sojourn_gateway` or one of its former modules apply to the same code as in released builds.
fn with_endpoint_crates(directive: &str) -> String {
    let Some(rest) = directive.trim().strip_prefix("sojourn_gateway") else { return directive.to_owned() };
    let Some(module) = rest.strip_prefix("::") else {
        return format!("{directive},{}", ENDPOINTS.map(|(_, name)| format!("{name}{rest}")).join(","));
    };
    let moved = ENDPOINTS.iter().find_map(|(former, name)| Some(format!("{name}{}", module.strip_prefix(former)?)));
    moved.unwrap_or_else(|| directive.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_level_hides_nothing() {
        for level in ["info", "DEBUG", "off", "warn,sojourn_consensus::raft=debug", "sojourn_consensus::raft"] {
            assert!(are_levels(level) && misspelled_level(level).is_none(), "{level}");
        }
        assert!(!are_levels("info,sojourn_consensus=debgu"));
        for misspelled in ["inof", "info.", "inof,sojourn_consensus=debug"] {
            assert!(misspelled_level(misspelled).is_some());
            let most = filter(misspelled).expect("taken for a module").to_string();
            assert!(most.split(',').any(|directive| directive == "info"), "{most}");
        }
        assert!(!filter("warn").expect("a level").to_string().contains("info"));
    }

    #[test]
    fn levels_are_understood_by_the_names_of_the_first_release() {
        let present = |levels| with_present_names(levels);
        assert_eq!(present("info"), "info");
        assert_eq!(present("info,sojourn_node::raft=debug"), "info,sojourn_consensus::raft=debug");
        assert_eq!(present("sojourn_node::region::forward=trace"), "sojourn_cluster::region=trace");
        assert_eq!(present("sojourn_node::gateway::resp=warn,hyper=info"), format!("{},hyper=info", gateway("warn")));
        assert_eq!(present("sojourn_node::cli=debug"), "sojourn_node::cli=debug");
        let all = format!(
            "sojourn_storage=debug,sojourn_consensus=debug,sojourn_cluster=debug,{},sojourn_node=debug",
            gateway("debug")
        );
        assert_eq!(present("sojourn_node=debug"), all);
        assert!(EnvFilter::try_new(all).is_ok());
    }

    #[test]
    fn levels_for_the_gateway_apply_to_the_endpoint_crates() {
        assert_eq!(with_present_names("sojourn_gateway=debug"), gateway("debug"));
        assert_eq!(with_present_names("info,sojourn_gateway::resp::batch=trace"), "info,sojourn_resp::batch=trace");
        assert_eq!(with_present_names("sojourn_gateway::grpc"), "sojourn_grpc");
        assert_eq!(with_present_names("sojourn_gateway::http=warn"), "sojourn_admin=warn");
        assert_eq!(with_present_names("sojourn_gateway::audit=warn"), "sojourn_gateway::audit=warn");
    }

    fn gateway(level: &str) -> String {
        format!("sojourn_gateway={level},sojourn_resp={level},sojourn_grpc={level},sojourn_admin={level}")
    }

    #[test]
    fn warning_means_warn() {
        let [long, short] =
            ["warning,h2=WARNING", "warn,h2=warn"].map(|levels| filter(levels).expect("valid").to_string());
        assert_eq!((long, misspelled_level("warning")), (short, None));
    }
}
