//! Every operation of the HTTP API, declared once. Routing, the role check, auditing, the client's typed calls and
//! `docs/openapi.json` all follow from this table.
//!
//! ```text
//! /// Summary. Further description.
//! name(path: what_it_names, query: Type, body: Type) -> Response | further status codes
//!     = METHOD "path", ROLE, audit action, handler;
//! ```
//!
//! Each argument is optional. A role implies the statuses 401 and 403, and a body 400 and 422. The name in camel case is the
//! OpenAPI operation id.
//!
//! Viewers see the cluster's state but no session contents. Operators run the cluster. Admins manage users, export and import
//! data, and do what cannot be undone.

use super::{audit, stats, *};
use crate::{
    api::{audit::*, stats::*, *},
    dashboard, metrics,
    operation::{action::*, *},
    probes,
};

declare! {
    /// Liveness, readiness, metrics and the dashboard.
    Probes {
        /// List the main routes as text. Redirects browsers to the dashboard.
        overview() -> PlainText | 303
            = GET "/", PUBLIC, UNAUDITED, probes::home;
        /// Check that the process responds.
        check_liveness() -> PlainText
            = GET "/livez", PUBLIC, UNAUDITED, probes::alive;
        /// Check that the node can serve sessions. From 10 s after its start, a node is ready if at least one shard has a leader.
        /// Under automatic failover, it is not ready once it has reached no majority of the regions for 9 s and its lease has ended.
        check_readiness(query: ReadinessQuery) -> PlainText | 503
            = GET "/readyz", PUBLIC, UNAUDITED, probes::ready;
        /// Get Prometheus metrics.
        get_metrics() -> PlainText | 500
            = GET "/metrics", PUBLIC, UNAUDITED, metrics::metrics;
        /// Get the dashboard page. The page's data needs the role `viewer`. Its static files and the runbooks are under `/dashboard/`.
        get_dashboard() -> Html | 304
            = GET "/dashboard", PUBLIC, UNAUDITED, dashboard::page;
    }

    /// Browser logins and the current caller.
    Authentication {
        /// Log in and get a cookie. The cookie is valid for 12 hours, on this node only, until the node restarts.
        log_in(body: Login) -> Me | 401 | 429
            = POST "/v1/login", PUBLIC, UNAUDITED, login::log_in;
        /// Invalidate the login cookie.
        log_out() -> Done
            = POST "/v1/logout", PUBLIC, UNAUDITED, login::log_out;
        /// Show the caller and its role.
        get_me() -> Me
            = GET "/v1/me", VIEWER, UNAUDITED, login::me;
    }

    /// Statistics and slow operations.
    Monitoring {
        /// Get session counts, request rates and latencies.
        get_stats() -> Stats
            = GET "/v1/stats", VIEWER, UNAUDITED, stats::stats;
        /// Get statistics over time.
        get_stats_history(query: HistoryQuery) -> StatsHistory | 400
            = GET "/v1/stats/history", VIEWER, UNAUDITED, stats::history;
        /// List this node's slow operations.
        list_slow_operations() -> SlowOperations
            = GET "/v1/slow", VIEWER, UNAUDITED, slow::list;
        /// Stream the dashboard's state over a WebSocket. The first message is the full state, each further one a JSON merge patch (RFC
        /// 7396). The node closes the connection after five minutes or if the client falls behind. An `Origin` header must match `Host`.
        watch_dashboard() -> WebSocket | 426
            = GET "/v1/live", VIEWER, UNAUDITED, live::live;
    }

    /// Membership, leadership and rebalancing within the answering node's region.
    Nodes {
        /// Show nodes, Raft groups and failing health checks.
        get_status() -> Status
            = GET "/v1/status", VIEWER, UNAUDITED, cluster::status;
        /// Reserve an id for a new node.
        add_node(body: AddMember) -> Added | 409
            = POST "/v1/members", OPERATOR, writes("node.add"), cluster::add;
        /// Move leadership and replicas off a node, or cancel that.
        drain_node(body: Drain) -> Done | 404 | 409
            = POST "/v1/members/drain", OPERATOR, writes("node.drain"), cluster::drain;
        /// Show other nodes that this one is about to stop.
        set_stop_intent(body: SetStopIntent) -> Done
            = POST "/v1/stop-intent", OPERATOR, writes("node.stop_intent"), cluster::set_stop_intent;
        /// Remove a node from the region.
        remove_node(body: Remove) -> Done | 404 | 409
            = POST "/v1/members/remove", OPERATOR, writes("node.remove"), cluster::remove;
        /// Transfer the leadership of a Raft group.
        transfer_leadership(body: Transfer) -> Done | 404 | 409
            = POST "/v1/groups/transfer", OPERATOR, writes("group.transfer"), cluster::transfer;
        /// Show planned and running moves.
        get_rebalance() -> Rebalance
            = GET "/v1/rebalance", VIEWER, UNAUDITED, cluster::show_rebalance;
        /// Pause, resume or throttle rebalancing.
        set_rebalancing(body: SetRebalancing) -> Done | 409
            = POST "/v1/rebalance", OPERATOR, writes("rebalance.set"), cluster::set_rebalancing;
        /// Preview the moves after a membership change.
        plan_rebalance(body: WhatIf) -> Rebalance | 404 | 409
            = POST "/v1/rebalance/plan", VIEWER, UNAUDITED, cluster::plan_rebalance;
        /// Move a range of slots to another shard.
        move_slots(body: MoveSlots) -> SlotsWanted | 409
            = POST "/v1/slots/move", OPERATOR, writes("slots.move"), slots::move_slots;
        /// Preview a slot move.
        plan_slot_move(body: MoveSlots) -> SlotsPlan | 409
            = POST "/v1/slots/plan", VIEWER, UNAUDITED, slots::plan;
        /// Redistribute all slots over a number of shards.
        spread_slots(body: SpreadSlots) -> Done | 409
            = POST "/v1/slots/spread", OPERATOR, writes("slots.spread"), slots::spread;
        /// Preview a redistribution of slots.
        plan_slot_spread(body: SpreadSlots) -> SlotsPlan | 409
            = POST "/v1/slots/spread/plan", VIEWER, UNAUDITED, slots::plan_spread;
        /// Add shards, and redistribute the slots over all. Repeating the request resumes it.
        add_shards(body: AddShards) -> Done | 409
            = POST "/v1/shards/add", OPERATOR, writes("shards.add"), slots::add_shards;
        /// Preview adding shards.
        plan_added_shards(body: AddShards) -> SlotsPlan | 409
            = POST "/v1/shards/add/plan", VIEWER, UNAUDITED, slots::plan_shards;
        /// Stop a slot move. Slots that have not moved yet stay in their shard.
        stop_slot_move(body: StopSlots) -> Done | 409
            = POST "/v1/slots/stop", OPERATOR, writes("slots.stop"), slots::stop;
    }

    /// Failover, draining and data residency. Operations that need a second region return 409 in a single-region cluster.
    Regions {
        /// Show all regions and their primaries.
        get_regions() -> Regions
            = GET "/v1/regions", VIEWER, UNAUDITED, control::status;
        /// Fail a region over. A failover can lose acknowledged writes: see docs/guarantees.md.
        fail_over(body: FailOver) -> Done | 404 | 409
            = POST "/v1/regions/failover", OPERATOR, writes("region.failover"), control::fail_over;
        /// Preview a failover.
        plan_failover(body: RegionName) -> FailOverPlan | 404 | 409
            = POST "/v1/regions/failover/plan", VIEWER, UNAUDITED, control::plan_failover;
        /// Make a returned region primary for its sessions again.
        fail_back(query: FailBackCondition, body: FailBack) -> Done | 404 | 409
            = POST "/v1/regions/failback", OPERATOR, writes("region.failback"), control::fail_back;
        /// Change the failover policy.
        set_failover_policy(body: LossPolicy) -> Done | 409
            = POST "/v1/regions/policy", OPERATOR, writes("region.policy"), control::set_policy;
        /// Let this region serve without a lease until it has reconnected. Needs no other region.
        keep_serving(body: KeepServing) -> Done | 409
            = POST "/v1/regions/keep-serving", OPERATOR, writes("region.keep_serving"), control::keep_serving;
        /// Move a region's sessions to other regions, or cancel that.
        drain_region(body: DrainRegion) -> Done | 404 | 409
            = POST "/v1/regions/drain", OPERATOR, writes("region.drain"), control::drain;
        /// Preview a region drain.
        plan_region_drain(body: RegionName) -> Draining | 404 | 409
            = POST "/v1/regions/drain/plan", VIEWER, UNAUDITED, control::plan_drain;
        /// Admit a new region to the cluster. It joins as soon as its nodes connect.
        add_region(body: AddRegion) -> Done | 409
            = POST "/v1/regions/add", ADMIN, writes("region.add"), region_lifecycle::add;
        /// Preview the addition of a region, or show its progress.
        plan_region_addition(body: AddRegion) -> RegionChange | 409
            = POST "/v1/regions/add/plan", VIEWER, UNAUDITED, region_lifecycle::plan_addition;
        /// Take the next step in retiring a running region. Repeat the request until all steps are done. This cannot be undone.
        retire_region(body: RegionName) -> RegionChange | 404 | 409
            = POST "/v1/regions/retire", ADMIN, writes("region.retire"), region_lifecycle::retire;
        /// Preview the retirement of a region, or show its progress.
        plan_region_retirement(body: RegionName) -> RegionChange | 404 | 409
            = POST "/v1/regions/retire/plan", VIEWER, UNAUDITED, region_lifecycle::plan_retirement;
        /// Remove a lost region permanently. The region must be failed over. This cannot be undone.
        forget_region(body: RegionName) -> Done | 404 | 409
            = POST "/v1/regions/forget", ADMIN, writes("region.forget"), control::forget;
        /// List the conflict log.
        list_conflicts(body: ListConflicts) -> Conflicts | 404
            = POST "/v1/regions/conflicts", OPERATOR, reads_if("conflict.list", &["show_ids", "values"]).paged(), conflicts::list;
        /// Explain the choice of home region for an address.
        explain_route(body: RouteOf) -> Route
            = POST "/v1/regions/route", VIEWER, UNAUDITED, control::explain_route;
        /// Show the data residency areas.
        get_areas() -> Areas
            = GET "/v1/regions/areas", VIEWER, UNAUDITED, areas::show;
        /// Assign regions to areas. All regions must be reachable and write data format 11.
        set_areas(body: SetAreas) -> Done | 404 | 409
            = POST "/v1/regions/areas", ADMIN, writes("region.areas"), areas::set;
    }

    /// Inspecting and ending sessions. Applications use the Redis protocol or gRPC instead.
    Sessions {
        /// Get a session.
        get_session(body: Find) -> Found | 404 | 409
            = POST "/v1/sessions/get", OPERATOR, reads_if("session.get", &["values"]), sessions::get;
        /// List sessions.
        list_sessions(body: List) -> Page | 404
            = POST "/v1/sessions/list", OPERATOR, reads_if("session.list", &["show_ids"]).paged(), sessions::list;
        /// Count sessions.
        count_sessions(body: Which) -> Counted | 404
            = POST "/v1/sessions/count", VIEWER, UNAUDITED, sessions::count;
        /// Find out what happened to a session.
        trace_session(body: TraceSession) -> SessionTrace | 404
            = POST "/v1/sessions/trace", OPERATOR, reads("session.trace"), trace::show;
        /// Set a session's idle deadline.
        set_session_ttl(body: SetTtl) -> Found | 404 | 409
            = POST "/v1/sessions/ttl", OPERATOR, writes("session.ttl"), sessions::ttl;
        /// Move a session to another home region.
        move_session(body: MoveSession) -> MovedSession | 404 | 409
            = POST "/v1/sessions/move", OPERATOR, writes("session.move"), session_move::move_session;
        /// Delete a session.
        destroy_session(body: Find) -> Destroyed | 404 | 409
            = POST "/v1/sessions/destroy", OPERATOR, writes("session.destroy"), sessions::destroy;
        /// Log a user out in all regions. Check `pending`: the request succeeds even if some regions have not acknowledged.
        revoke_user(body: RevokeUser) -> RevokedUser | 404 | 409
            = POST "/v1/sessions/revoke", OPERATOR, writes("session.revoke"), sessions::revoke;
        /// Delete a user's sessions except the given ones. Unlike a revocation, this does not stop logins in progress.
        revoke_other_sessions(body: RevokeOthers) -> Destroyed | 404 | 409
            = POST "/v1/sessions/revoke-others", OPERATOR, writes("session.revoke-others"), sessions::revoke_others;
        /// Erase a user's session contents in all regions. It goes on in the background: check `complete`.
        erase_user(body: EraseUser) -> Erasure | 404 | 409
            = POST "/v1/sessions/erase", ADMIN, writes("session.erase"), erasure::erase;
        /// Get the progress of a user's erasure.
        get_erasure(body: EraseUser) -> Erasure | 404 | 409
            = POST "/v1/sessions/erasure", OPERATOR, UNAUDITED, erasure::show;
        /// Delete unused anonymous sessions. Deletes strings and hashes with an idle timeout whose home is this region, that have no user,
        /// and that were used only in their first 2 seconds.
        prune_sessions(body: Prune) -> Pruned | 404
            = POST "/v1/sessions/prune", OPERATOR, writes("session.prune").paged(), prune::prune;
    }

    /// The pages from which exports and backups are made.
    Backup {
        /// Get the metadata for a backup.
        get_backup_header() -> BackupHead
            = GET "/v1/backup", ADMIN, reads("backup.begin"), transfer::head;
        /// Export sessions with their contents.
        export_sessions(body: ExportSessions) -> ExportedSessions | 404
            = POST "/v1/sessions/export", ADMIN, reads("session.export").paged(), transfer::export;
        /// Import sessions. Safe to retry. The body may be up to 128 MiB.
        import_sessions(body: ImportSessions) -> Imported | 404 | 409
            = POST "/v1/sessions/import", ADMIN, writes("session.import").paged(), transfer::import, body_bytes_max: transfer::BODY_BYTES_MAX;
        /// List revoked users.
        list_revocations(body: ListRevocations) -> Revocations
            = POST "/v1/revocations/list", ADMIN, UNAUDITED, transfer::revocations;
    }

    /// Namespaces, their settings and encryption keys.
    Namespaces {
        /// List namespaces.
        list_namespaces() -> Namespaces
            = GET "/v1/namespaces", VIEWER, UNAUDITED, namespaces::list;
        /// Create a namespace.
        create_namespace(body: Create) -> Created | 409
            = POST "/v1/namespaces", OPERATOR, writes("namespace.create"), namespaces::create;
        /// Get a namespace.
        get_namespace(path: namespace) -> Namespace | 404
            = GET "/v1/namespaces/{name}", VIEWER, UNAUDITED, namespaces::show;
        /// Change a namespace's settings or password.
        change_namespace(path: namespace, body: Change) -> Namespace | 404 | 409
            = PATCH "/v1/namespaces/{name}", OPERATOR, writes("namespace.set"), namespaces::set;
        /// Drop a namespace and delete its sessions. If deletion takes more than 10 s, it continues after the response.
        drop_namespace(path: namespace) -> Done | 404 | 409 | 500
            = DELETE "/v1/namespaces/{name}", ADMIN, writes("namespace.drop"), namespaces::forget;
        /// Group a sample of a namespace's keys by pattern, and suggest the settings that find their users. Changes nothing.
        check_namespace(path: namespace) -> NamespaceCheck | 404 | 500
            = GET "/v1/namespaces/{name}/check", OPERATOR, UNAUDITED, namespace_check::check;
        /// Report where a namespace is stored.
        get_residency_report(path: namespace) -> Whereabouts | 404
            = GET "/v1/namespaces/{name}/where", VIEWER, UNAUDITED, areas::whereabouts;
        /// Preview changes of namespaces and areas. Reports what the cluster would reject, and counts the affected sessions for up to 10 s.
        plan_settings(body: PlanSettings) -> SettingsPlan
            = POST "/v1/settings/plan", VIEWER, UNAUDITED, settings::plan;
        /// Show which nodes have which encryption keys.
        list_keys() -> SealingKeys
            = GET "/v1/keys", VIEWER, UNAUDITED, keys::show;
    }

    /// Accounts and the audit log.
    Users {
        /// List users.
        list_users() -> UserList
            = GET "/v1/users", ADMIN, UNAUDITED, users::list;
        /// Create a user.
        create_user(body: SetUser) -> User | 404 | 409
            = POST "/v1/users", ADMIN, writes("user.create"), users::create;
        /// Change a user. An unknown user gives 409, an unknown namespace in `grants` 404.
        change_user(path: user, body: SetUser) -> User | 404 | 409
            = PATCH "/v1/users/{name}", ADMIN, writes("user.set"), users::set;
        /// Remove a user. An unknown user gives 409.
        remove_user(path: user) -> Done | 409
            = DELETE "/v1/users/{name}", ADMIN, writes("user.drop"), users::forget;
        /// Get the password hashes of namespaces and users.
        get_password_hashes() -> PasswordHashes
            = GET "/v1/settings/password-hashes", ADMIN, reads("settings.password_hashes"), settings::password_hashes;
        /// Read this node's audit log.
        list_audit_log(query: AuditQuery) -> AuditPage | 400
            = GET "/v1/audit", OPERATOR, UNAUDITED, audit::show;
        /// Verify the hash chain of this node's audit log.
        verify_audit_log() -> VerifiedAudit
            = GET "/v1/audit/verify", OPERATOR, UNAUDITED, audit::verify;
    }

    /// Moving a namespace from or to another store: see docs/operate/migration.md.
    Migrations {
        /// List migrations.
        list_migrations() -> MigrationList
            = GET "/v1/migrations", VIEWER, UNAUDITED, migrations::list;
        /// Start a migration.
        start_migration(body: BeginMigration) -> MigrationStatus | 404 | 409
            = POST "/v1/migrations", ADMIN, writes("migration.begin"), migrations::begin;
        /// Check that every node can use a store.
        // It changes nothing here, but has the nodes connect to wherever the caller says.
        check_store(query: CheckedFor, body: CheckStore) -> StoreStatus | 404 | 409
            = POST "/v1/migrations/check", ADMIN, writes("migration.check"), migrations::check;
        /// Get a migration.
        get_migration(path: namespace) -> MigrationStatus | 404
            = GET "/v1/migrations/{name}", VIEWER, UNAUDITED, migrations::show;
        /// End a migration. Allowed in phase 1, where the old store keeps the sessions, and in phase 5, where Sojourn does.
        end_migration(path: namespace) -> Done | 400 | 404 | 409
            = DELETE "/v1/migrations/{name}", ADMIN, writes("migration.end"), migrations::end;
        /// Advance to the next phase.
        advance_migration(path: namespace, query: AdvanceWait, body: AdvanceMigration) -> MigrationStatus | 404 | 409
            = POST "/v1/migrations/{name}/advance", OPERATOR, writes("migration.advance"), migrations::advance;
        /// Roll back to an earlier phase.
        roll_back_migration(path: namespace, body: RollBack) -> MigrationStatus | 404 | 409
            = POST "/v1/migrations/{name}/rollback", OPERATOR, writes("migration.rollback"), migrations::roll_back;
        /// Pause or resume copying.
        pause_migration(path: namespace, body: PauseMigration) -> MigrationStatus | 404 | 409
            = POST "/v1/migrations/{name}/pause", OPERATOR, writes("migration.pause"), migrations::pause;
        /// Compare the two stores. Allowed in phases 3 and 4.
        verify_migration(path: namespace, body: VerifyMigration) -> MigrationStatus | 404 | 409
            = POST "/v1/migrations/{name}/verify", OPERATOR, writes("migration.verify"), migrations::verify;
        /// List entries that cannot be migrated.
        // The ids of the old store are shown as they are.
        list_unreadable(path: namespace, body: ListUnreadable) -> UnreadablePage | 404
            = POST "/v1/migrations/{name}/unreadable", OPERATOR, reads("migration.unreadable").paged(), migrations::unreadable;
    }

    /// Rolling upgrades: see docs/operate/upgrade.md.
    Upgrades {
        /// Show each region's data format.
        get_upgrade() -> Upgrade
            = GET "/v1/upgrade", VIEWER, UNAUDITED, upgrade::show;
        /// Finalize a rolling upgrade. All regions switch to the newest data format. No node can be downgraded afterwards.
        finalize_upgrade(body: FinalizeUpgrade) -> Done | 409
            = POST "/v1/upgrade/finalize", ADMIN, writes("upgrade.finalize"), upgrade::finalize;
    }
}
