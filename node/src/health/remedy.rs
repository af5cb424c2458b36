//! Commands that can be pasted into a shell. They do without `|`, which Nagios takes for the beginning of numbers.
//!
//! `sojourn dev` has commands for what goes wrong in its cluster. Other nodes are reached by `ssh`, unless they are on the loopback.

use crate::address::remote_host;
use rustix::process::geteuid;
use sojourn_admin::{Seen, SeenNode, SeenRegion, api::Member};
use std::path::Path;

/// Where `sojourn dev` keeps a world unless it is told otherwise.
pub const DEV_DATA_DIR: &str = ".data/dev";

/// `sojourn` with these arguments, for the region that was looked at.
pub fn sojourn(arguments: &str, region: &SeenRegion) -> String {
    let command = format!("sojourn {arguments} --node {}{}", word(&region.asked), region.who);
    #[cfg(test)]
    crate::cli::written_commands::assert_taken(&command);
    command
}

/// `sojourn dev` with these arguments, for the world that was seen. That keeps each node in a directory of its name.
fn dev(arguments: &str, seen: &Seen) -> String {
    let above = |node: &SeenNode| {
        let own = Path::new(node.figures.named("sojourn_data_directory").next()?.label("path"));
        own.parent().filter(|_| own.ends_with(&node.node)).map(Path::to_owned)
    };
    match seen.nodes.iter().find_map(above).filter(|data_dir| !data_dir.ends_with(DEV_DATA_DIR)) {
        Some(data_dir) => format!("sojourn dev {arguments} --data-dir {}", word(&data_dir.to_string_lossy())),
        None => format!("sojourn dev {arguments}"),
    }
}

fn is_dev(seen: &Seen) -> bool {
    seen.nodes.iter().any(|node| node.figures.named("sojourn_dev_cluster").next().is_some())
}

/// Starts a node.
pub fn start(member: &Member, seen: &Seen) -> String {
    match remote_host(&member.addresses.http) {
        None if is_dev(seen) => dev(&format!("start {}", word(&member.node)), seen),
        None => on_machine(&member.addresses.http, "sudo systemctl start sojourn"),
        Some(host) => format!("ssh {} sudo systemctl start sojourn", word(host)),
    }
}

/// Sets the clock of a node's machine, whichever of the usual services looks after it.
pub fn set_clock(member: &Member, seen: &Seen) -> String {
    let Member { node, addresses, .. } = member;
    match is_dev(seen) {
        true => dev(&format!("clock {}", word(node)), seen),
        false => {
            on_machine(&addresses.http, "if ! sudo chronyc makestep; then sudo systemctl restart systemd-timesyncd; fi")
        }
    }
}

/// Starts the nodes of a region of which none answers; in a world elsewhere, looks at it.
pub fn start_region(name: &str, seen: &Seen, asked: &SeenRegion) -> String {
    if seen.is_from_within {
        // A node cannot tell a region that is down from one that is cut off.
        return sojourn("doctor", asked);
    }
    dev_or_look(&format!("start {}", word(name)), seen, asked)
}

/// Lets regions that run reach each other; in a world elsewhere, shows whether they do.
pub fn connect_regions(seen: &Seen, asked: &SeenRegion) -> String {
    dev_or_look("wan heal", seen, asked)
}

/// Lets changes of one region reach another one as quickly as they can; in a world elsewhere, shows whether both are heard.
pub fn hurry(from: &str, to: &str, seen: &Seen, asked: &SeenRegion) -> String {
    dev_or_look(&format!("wan heal {}-{} --fully", word(from), word(to)), seen, asked)
}

fn dev_or_look(arguments: &str, seen: &Seen, asked: &SeenRegion) -> String {
    match is_dev(seen) {
        true => dev(arguments, seen),
        false => sojourn("region status --watch", asked),
    }
}

/// Starts another node for a region, on a machine that has yet to be named.
pub fn join(region: &SeenRegion) -> String {
    let running = region.status.members.iter().find(|member| member.state == "ready");
    let peers = running.map_or("HOST:PORT", |member| member.addresses.peers.as_str());
    let line = format!("sudo systemctl set-environment SOJOURN_JOIN={} && sudo systemctl start sojourn", word(peers));
    format!("ssh NEW_NODE {}", word(&line))
}

/// Shows what a node that runs waits for. It tells that on its own machine without TLS, too.
pub fn what_it_waits_for(http: &str) -> String {
    let port = http.rsplit_once(':').map_or("7402", |(_, port)| port);
    match remote_host(http) {
        None => format!("curl http://{}/readyz", word(http)),
        Some(host) => format!("ssh {} curl -s http://127.0.0.1:{}/readyz", word(host), word(port)),
    }
}

/// A line of commands for the machine of the node with this HTTP address.
pub fn on_machine(http: &str, line: &str) -> String {
    match remote_host(http) {
        Some(host) => format!("ssh {} {}", word(host), word(line)),
        // Containers often have no `sudo`, and root needs none.
        None if geteuid().is_root() => line.replace("sudo ", ""),
        None => line.to_owned(),
    }
}

/// A text as one word of a shell. Operators choose names freely.
pub fn word(text: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-_.:/".contains(letter);
    if !text.is_empty() && text.chars().all(is_plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::healthy;
    use sojourn_gateway::health::Figures;

    #[test]
    fn names_cannot_become_commands() {
        assert_eq!(word("na-1.example.com:7402"), "na-1.example.com:7402");
        assert_eq!(word("a; it's"), r"'a; it'\''s'");
        assert_eq!(word(""), "''");
    }

    #[test]
    fn other_machines_are_reached_by_ssh() {
        let line = "sudo du '/a b'";
        assert_eq!(on_machine("10.0.0.1:7402", line), r"ssh 10.0.0.1 'sudo du '\''/a b'\'''");
        assert!(on_machine("127.0.0.1:7402", line).ends_with("du '/a b'"));
        assert_eq!((remote_host("[::1]:7402"), remote_host("[fd00::1]:7402")), (None, Some("fd00::1")));
        assert_eq!(remote_host("https://na-1.example.com:7402"), Some("na-1.example.com"));
    }

    #[test]
    fn who_asked_with_a_login_asks_with_it_again() {
        let mut region = healthy::world().regions.remove(0);
        region.who = " --world prod --as ada".to_owned();
        assert_eq!(sojourn("top", &region), "sojourn top --node 10.0.0.1:7402 --world prod --as ada");
    }

    #[test]
    fn a_world_on_this_machine_is_mended_by_its_own_commands() {
        let mut seen = healthy::world();
        let mut region = seen.regions.remove(0);
        region.asked = "127.0.0.1:7402".to_owned();
        let look = start_region("eu", &seen, &region);
        assert!(look.starts_with("sojourn region status "), "a node was asked on its own machine");
        for member in &mut region.status.members {
            member.addresses.http = "127.0.0.1:7412".to_owned();
        }
        let member = &region.status.members[1];
        for command in [start(member, &seen), set_clock(member, &seen), connect_regions(&seen, &region)] {
            assert!(!command.contains("sojourn dev"), "the loopback alone is no sign of it: {command}");
        }
        healthy::run_by_dev(&mut seen);
        assert_eq!(
            [start(member, &seen), set_clock(member, &seen)],
            ["sojourn dev start na-1", "sojourn dev clock na-1"]
        );
        assert_eq!(hurry("eu", "na", &seen, &region), "sojourn dev wan heal eu-na --fully");
        seen.nodes[0].figures = Figures::parse("sojourn_dev_cluster 1\nsojourn_data_directory{path=\"/tmp/w/na-0\"} 1");
        assert_eq!(connect_regions(&seen, &region), "sojourn dev wan heal --data-dir /tmp/w");
        for command in [start(member, &seen), start_region("eu", &seen, &region), connect_regions(&seen, &region)] {
            crate::cli::written_commands::assert_taken(&command);
        }
    }
}
