//! How many connections each endpoint accepts. Each connection is an open file. The limits leave enough files for the
//! node's log, engine and peer connections: without those the node would have to stop, however many clients connect.

use anyhow::ensure;

/// Files that a node reserves for itself: the engine's tables, log segments, snapshots, and two connections in each
/// direction for each of a hundred other nodes. If the system's limit is low, half of all files.
const OWN_FILES: u64 = 1_024;

/// The lowest limit of open files with which a node starts.
const OPEN_FILES_MIN: u64 = 256;

/// The most client connections per protocol, and the most HTTP connections for administration, probes and metrics
/// together.
const CLIENTS_MAX: u64 = 20_000;
const HTTP_MAX: u64 = 1_024;

/// The most connections at a time, per endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// Redis clients.
    pub resp: usize,
    /// gRPC clients. Each connection carries many calls.
    pub grpc: usize,
    /// Probes, metrics and administration.
    pub http: usize,
}

impl ConnectionLimits {
    /// Divides the connections of a process that may open this many files.
    ///
    /// # Errors
    /// The limit is too low for a node.
    pub fn of(open_files_max: u64) -> anyhow::Result<Self> {
        ensure!(
            open_files_max >= OPEN_FILES_MIN,
            "the open file limit of {open_files_max} is too low: raise it to 4096 or more with `ulimit -n` or \
             `LimitNOFILE=`"
        );
        let left = open_files_max - OWN_FILES.min(open_files_max / 2);
        let http = (left / 16).min(HTTP_MAX);
        let grpc = ((left - http) / 4).min(CLIENTS_MAX);
        let resp = (left - http - grpc).min(CLIENTS_MAX);
        let [resp, grpc, http] = [resp, grpc, http].map(|share| usize::try_from(share).unwrap_or(usize::MAX));
        Ok(Self { resp, grpc, http })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_shares_together_leave_the_node_what_it_needs() {
        for open_files_max in [256, 1_000, 1_024, 4_096, 20_000, 65_536, 1 << 20, u64::MAX] {
            let ConnectionLimits { resp, grpc, http } = ConnectionLimits::of(open_files_max).expect("enough");
            let left = open_files_max - (resp + grpc + http) as u64;
            assert!(left >= OWN_FILES.min(open_files_max / 2), "{left} of {open_files_max}");
            assert!(resp >= grpc && grpc > http && http >= 8, "{resp} {grpc} {http} of {open_files_max}");
        }
        assert_eq!(
            ConnectionLimits::of(65_536).expect("enough"),
            ConnectionLimits { resp: 20_000, grpc: 15_872, http: 1_024 }
        );
        let few = ConnectionLimits::of(255).expect_err("too few").to_string();
        assert!(few.contains("open file limit of 255") && few.contains("LimitNOFILE"), "{few}");
    }
}
