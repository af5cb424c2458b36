//! Schemas of the response types that `sojourn-gateway` defines.

use super::schemas::*;
use std::collections::BTreeMap;

mirrors! {
    /// The load from one address on one namespace.
    struct CallerLoad for sojourn_gateway::health::CallerLoad {
        /// Client address.
        address: String,
        /// The authenticated user.
        user: Option<String>,
        /// Namespace name.
        namespace: String,
        /// Open Redis connections.
        connections: u64,
        /// Request rate.
        per_s: f64,
        /// Rate of requests that may create a session.
        saves_per_s: f64,
    }

    /// Requests that failed in the last 10 s.
    #[schemars(rename = "FailedRequests")]
    struct Failed for sojourn_gateway::health::Failed {
        /// How many.
        count: u64,
        /// What was unavailable for the latest one.
        cause: FailedRequestsCause,
        /// The same as text.
        why: String,
    }

    /// Authentication failures in the last minute.
    #[schemars(rename = "FailedLogins")]
    struct Guesses for sojourn_gateway::access::Guesses {
        /// How many.
        count: u64,
        /// The address (for IPv6, the network) with the most failures.
        most_from: String,
        /// Failures from there.
        most: u64,
    }

    /// The latest save rejected as too large in the last five minutes.
    #[schemars(rename = "OversizedSave")]
    struct RefusedSave for sojourn_gateway::health::RefusedSave {
        /// Namespace name.
        namespace: String,
        /// The session's user, if known.
        user: Option<String>,
        /// The size that the session would have had.
        bytes: u64,
        /// Its largest named fields.
        largest: Vec<FieldSize>,
    }

    /// Recent client errors at one node.
    #[schemars(rename = "ClientErrors")]
    struct Troubles for sojourn_gateway::health::Troubles {
        failed: Option<Failed>,
        guesses: Option<Guesses>,
        refused_save: Option<RefusedSave>,
        /// Requests per second that waited for another region in the last minute, by reason.
        region_waits_per_s: BTreeMap<String, f64>,
    }

    /// Time spent waiting.
    struct Wait for sojourn_gateway::slow_operations::Wait {
        /// See docs/tracing.md.
        reason: WaitReason,
        /// The node that waited or was waited for; its id if the name is unknown.
        node: String,
        /// That node's region, if it is another one.
        #[serde(default, skip_serializing_if = "omitted")]
        region: String,
        /// Duration.
        ms: u64,
    }

    /// A slow operation.
    struct SlowOperation for sojourn_gateway::slow_operations::SlowOperation {
        /// When it finished.
        at: UnixMs,
        /// Duration.
        took_ms: u64,
        protocol: SlowOperationProtocol,
        /// The command, method or path.
        operation: String,
        /// Its namespace, if any.
        namespace: Option<String>,
        /// `#` and the keyed hash of the session id.
        session: Option<String>,
        /// Client address.
        client: Option<String>,
        /// Longest first. The remaining time was spent at this node.
        waits: Vec<Wait>,
        /// Trace id, if it was traced.
        #[serde(default, skip_serializing_if = "omitted")]
        trace: String,
    }

    struct Finding for sojourn_gateway::health::Finding {
        /// `critical`: sessions are unavailable, or will be within hours. `warning`: fix it before the next failure.
        severity: FindingSeverity,
        /// Machine-readable name, such as `node_down` or `no_leader`.
        kind: String,
        /// What is affected, such as a node or region.
        about: String,
        /// The problem, in one sentence.
        #[serde(rename = "what")]
        problem: String,
        /// The command that fixes it, or the first step.
        #[serde(rename = "mend")]
        remedy: String,
        /// The page of the manual with details.
        runbook: String,
        #[serde(skip)]
        is_certain: bool,
    }

    /// A failing health check.
    #[schemars(rename = "Finding")]
    struct Alert for sojourn_gateway::health::Alert {
        #[serde(flatten)]
        finding: Finding,
        /// When it began.
        began_at: UnixMs,
        /// When it ended.
        #[serde(default, skip_serializing_if = "omitted")]
        ended_at: UnixMs,
    }

    /// An audit log entry.
    #[schemars(rename = "AuditLine")]
    struct Line for sojourn_gateway::audit::Line {
        /// When it was written, as text.
        time: String,
        /// When it was written.
        at: UnixMs,
        /// Sequence number, from 1 without gaps on each node.
        seq: u64,
        /// The node that wrote it.
        node: String,
        /// User name; `local` for a caller without a login, `node` for the node itself.
        who: String,
        /// The caller's role; empty if authentication failed.
        role: String,
        /// Client address.
        from: String,
        /// Stable action name, such as `session.revoke`.
        action: String,
        /// What was affected, by kind. Sessions and their users appear as keyed hashes.
        target: BTreeMap<String, String>,
        /// `begun` is normally followed by a line with the result. `failed` may have been applied in part.
        outcome: AuditLineOutcome,
        /// Why it was refused or failed.
        #[serde(default, skip_serializing_if = "omitted")]
        reason: String,
        /// Occurrences in the preceding 10 s, if more than one.
        #[serde(default, skip_serializing_if = "omitted")]
        count: u64,
        /// `seq` of the matching `begun` line.
        #[serde(default, skip_serializing_if = "omitted")]
        begun: u64,
        /// SHA-256 of the previous line, including its line feed.
        before: String,
    }

    struct Report for sojourn_gateway::audit::Report {
        /// Number of valid lines.
        lines: u64,
        /// `seq` of the first line; 0 if there is none.
        first: u64,
        /// When that line was written; empty if there is none.
        since: String,
        /// `seq` of the last valid line.
        last: u64,
        /// SHA-256 of that line. Store it elsewhere to detect a rewritten log later.
        hash: String,
        /// Whether the first line is the first ever, or follows lines that the log itself removed.
        is_begin_known: bool,
        /// The first invalid line and what is wrong with it.
        #[serde(default, skip_serializing_if = "omitted")]
        flaw: String,
    }
}
