//! Lifetimes from creation, named users, and which saves may follow the end of a session.

use super::{T, apply, bytes, restored};
use crate::{
    Command, Condition, Expiry, Fields, Op, Outcome, Owner, Projection, Refusal, RegionId, State, View,
    command::{ExpireCondition, MoveStep},
    logins::{EndCause, login_time, user_of},
    merge::merge,
    policy::{AfterDestroy, FieldsFormat, LoginLimits, Policy},
    reconciliation::Orphaned,
    samples::key,
    state::{Cutoff, Edition, Revocation, UserRevocation},
    tombstones::Return,
};

const MINUTE: u64 = 60_000;
const IDLE: Expiry = Expiry::After { ms: 10 * MINUTE };

/// A shard whose sessions are idle after 10 minutes and end after 25. Times are minutes.
struct Shop {
    state: State,
    policy: Policy,
}

impl Shop {
    fn new() -> Self {
        let policy = Policy {
            fields: FieldsFormat::Auto,
            user_path: "user".to_owned(),
            after_destroy: AfterDestroy::Anonymous,
            login_limits: LoginLimits { lifetime_ms: 25 * MINUTE, ..LoginLimits::default() },
            ..Policy::default()
        };
        Self { state: State::new(RegionId(0), 1), policy }
    }

    /// Restarts from a snapshot and logs due expiries first, with the default rules as a leader does.
    fn run(&mut self, minute: u64, id: &str, op: Op) -> Outcome {
        let now = T + minute * MINUTE;
        self.state = restored(&self.state);
        for (key, record) in self.state.due(now, usize::MAX) {
            apply(&mut self.state, now, Command::internal(key, Op::Expire { version: record.version, deadline: now }));
        }
        apply(&mut self.state, now, Command::new(key(id), self.policy.rules(false), op))
    }

    fn save_if(&mut self, minute: u64, id: &str, user: &str, condition: Condition) -> bool {
        let revocation_epoch = self.state.login_epoch(key(id).namespace(), user.as_bytes());
        let owner = Some(Box::new(Owner { user: bytes(user), revocation_epoch, ..Owner::default() }));
        self.run(minute, id, Op::Set { value: bytes("1"), expiry: IDLE, condition, get: false, owner }) == Outcome::Done
    }

    fn save(&mut self, minute: u64, id: &str, user: &str) -> bool {
        self.save_if(minute, id, user, Condition::Always)
    }

    fn read(&mut self, minute: u64, id: &str) -> Option<Box<View>> {
        let Outcome::Record(view) = self.run(minute, id, Op::Read { projection: Projection::Whole }) else { panic!() };
        view
    }

    fn revoke(&mut self, minute: u64, user: &str) {
        let until = T + minute * MINUTE + Revocation::remembered_ms(&self.policy.rules(true));
        self.learn(minute, user, Revocation::default().revoked_by(RegionId(1), until));
    }

    fn user(&mut self, minute: u64, id: &str) -> Option<Box<[u8]>> {
        user_of(self.read(minute, id)?.owner.as_deref()).map(Box::from)
    }

    /// Takes over from a copy of itself, which goes on under the old epoch.
    fn fail_over(&mut self) -> Self {
        let lost = Self { state: restored(&self.state), policy: self.policy.clone() };
        self.run(0, "any", Op::Assume { home: RegionId(0), epoch: 2 });
        lost
    }

    fn reconcile(&mut self, minute: u64, id: &str, lost: &Self) {
        let mine = (*lost.state.record(&key(id)).expect("a record")).clone();
        let (home, orphans) = (RegionId(0), vec![Orphaned { key: key(id), mine, base: None }]);
        let op = Op::Settle {
            transactions: Vec::new(),
            receipts: Vec::new(),
            by: home,
            home,
            epoch: 2,
            how: Return::Merge,
            orphans,
            is_contested: false,
            is_unacknowledged: false,
        };
        assert!(matches!(self.run(minute, id, op), Outcome::Settled(_)));
    }

    /// As a region learns of it that was unreachable: without the namespace's rules.
    fn learn(&mut self, minute: u64, user: &str, revocation: Revocation) {
        self.read(minute, "any");
        let now = T + minute * MINUTE;
        let known = vec![UserRevocation { namespace: key("any").namespace(), user: bytes(user), revocation }];
        apply(&mut self.state, now, Command::internal(key("any"), Op::LearnRevocations { known, count_max: 9 }));
    }
}

#[test]
fn saves_renames_and_restores_do_not_restart_the_lifetime() {
    let mut shop = Shop::new();
    assert!(shop.save(0, "a", "ann") && shop.save(5, "a", "ann"));
    shop.run(9, "a", Op::Rename { to: key("b"), replace: false });
    let view = shop.read(10, "b").expect("renamed");
    let mut shop = Shop::new();
    shop.run(11, "b", Op::CopyIn { view, replace: false });
    assert!(shop.save(14, "b", "ann"));
    shop.run(20, "b", Op::SetExpiry { expiry: Expiry::Never, condition: ExpireCondition::Always });
    assert_eq!(shop.read(24, "b").expect("live").login_time(), T);
    assert!(shop.read(25, "b").is_none() && !shop.save(26, "b", "ann"));
}

#[test]
fn a_new_lifetime_ends_older_sessions_at_their_next_write() {
    let mut shop = Shop::new();
    let limits = std::mem::take(&mut shop.policy.login_limits);
    assert!([0, 9, 18, 27].into_iter().all(|minute| shop.save(minute, "a", "ann")));
    shop.policy.login_limits = limits;
    shop.run(28, "a", Op::SetExpiry { expiry: IDLE, condition: ExpireCondition::Always });
    assert!(shop.read(28, "a").is_none() && !shop.save(29, "a", "ann"));
}

#[test]
fn without_known_users_the_lifetime_bans_saves_but_not_locks_or_counters() {
    let mut shop = Shop::new();
    shop.policy.fields = FieldsFormat::Opaque;
    shop.run(0, "count", Op::Increment { by: 1 });
    assert!([0, 9, 18].into_iter().all(|minute| shop.save(minute, "a", "")));
    assert!(!shop.save(26, "a", ""));
    assert_eq!(shop.run(26, "count", Op::Increment { by: 1 }), Outcome::Count(2));
    for _ in 0..2 {
        assert!(shop.save_if(26, "a", "", Condition::IfAbsent));
        shop.run(26, "a", Op::Destroy);
    }
}

#[test]
fn an_ended_login_leaves_its_id_anonymous_for_an_hour() {
    let ends: [fn(&mut Shop); 2] = [|shop| drop(shop.run(1, "a", Op::Destroy)), |shop| shop.revoke(1, "ann")];
    for end in ends {
        let mut shop = Shop::new();
        shop.save(0, "a", "ann");
        end(&mut shop);
        assert!(!shop.save(30, "a", "ann") && shop.save(30, "new", "ann"));
        assert!(shop.save(31, "a", "") && !shop.save(32, "a", "ann"), "the login form has a session");
        shop.run(33, "a", Op::Destroy);
        assert!(!shop.save(34, "a", "ann") && shop.save(94, "a", "ann"));
    }
}

#[test]
fn a_ban_survives_the_merge_with_an_unreplicated_save() {
    let (mut here, mut lost) = (Shop::new(), Shop::new());
    assert!(here.save(0, "a", "ann") && (0..4).all(|minute| lost.save(minute, "a", "ann")));
    here.run(1, "a", Op::Destroy);
    let [ended, saved] = [&here, &lost].map(|shop| shop.state.record(&key("a")).expect("a record"));
    here.state = State::restore(here.state.meta(), [(key("a"), merge(&saved, &ended))]);
    assert!(!here.save(5, "a", "ann"));
    assert!(here.save_if(5, "a", "", Condition::Restart) && here.save(5, "a", "ann"), "a deliberate new login");
}

#[test]
fn a_save_across_the_idle_deadline_is_kept_unless_the_user_logged_out() {
    for condition in [Condition::Always, Condition::IfExpired { idle_ms: 3 * MINUTE }] {
        let mut shop = Shop::new();
        assert!(["ann", "bob", "cy"].into_iter().all(|user| shop.save(0, user, user)));
        shop.revoke(11, "bob");
        shop.run(11, "cy", Op::Destroy);
        assert!(!shop.save_if(12, "ann", "ann", Condition::IfExpired { idle_ms: 13 * MINUTE }), "read before a save");
        assert_eq!(["ann", "bob", "cy"].map(|user| shop.save_if(12, user, user, condition)), [true, false, false]);
        assert_eq!(shop.read(12, "ann").expect("resumed").absolute_deadline, T + 25 * MINUTE);
    }
}

#[test]
fn a_named_user_survives_saves_and_renames() {
    let (mut shop, name) = (Shop::new(), Op::NameUser { user: bytes("ann"), labels: Fields::new() });
    assert_eq!(shop.run(0, "a", name.clone()), Outcome::Count(0));
    shop.save(0, "a", "");
    shop.run(1, "a", name);
    shop.run(2, "a", Op::Rename { to: key("b"), replace: false });
    shop.save(3, "b", "");
    let View { owner, incarnation, .. } = *shop.read(3, "b").expect("live");
    assert_eq!((user_of(owner.as_deref()), login_time(owner.as_deref(), incarnation)), (Some(&b"ann"[..]), T + MINUTE));
    shop.revoke(4, "ann");
    assert!(!shop.save(5, "a", "") && !shop.save(5, "b", ""));
}

#[test]
fn a_revoked_hash_does_not_get_its_user_back() {
    let (mut shop, fields) = (Shop::new(), Fields::from_slices(vec![(b"field", b"ann")]));
    let login =
        Op::HashSetOwned { fields: fields.clone(), only_new: false, user: Some(bytes("ann")), labels: Fields::new() };
    shop.run(0, "a", login.clone());
    shop.revoke(1, "ann");
    assert_eq!(shop.run(2, "a", login.clone()), Outcome::Refused(Refusal::Destroyed));
    assert_eq!(shop.run(2, "a", Op::HashSet { fields, only_new: false }), Outcome::Count(1));
    assert_eq!(shop.run(2, "a", login.clone()), Outcome::Refused(Refusal::Destroyed));
    shop.run(2, "b", login);
    assert!(shop.read(2, "b").is_some(), "a later login has the new epoch");
}

#[test]
fn a_logout_that_removes_the_user_before_it_deletes_holds_too() {
    for (first_user, may_log_in) in [("ann", false), ("", true)] {
        let mut shop = Shop::new();
        assert!(shop.save(0, "a", first_user) && shop.save(1, "a", ""));
        shop.run(1, "a", Op::Destroy);
        assert_eq!(shop.save(2, "a", "ann"), may_log_in);
    }
}

fn all_but(minute: u64, id: &str) -> Revocation {
    Revocation { cutoff: Cutoff::sparing(T + minute * MINUTE, &[bytes(id)]), ..Revocation::default() }
}

#[test]
fn a_login_form_after_the_idle_deadline_keeps_the_protection() {
    let ends: [fn(&mut Shop); 4] = [
        |shop| shop.revoke(12, "ann"),
        |shop| shop.learn(12, "ann", all_but(12, "other")),
        |shop| drop(shop.run(12, "a", Op::Destroy)),
        |shop| drop(shop.run(12, "a", Op::GetDelete)),
    ];
    for (end, is_form_first) in ends.into_iter().flat_map(|end| [(end, false), (end, true)]) {
        let mut shop = Shop::new();
        assert!(shop.save(0, "a", "ann") && (!is_form_first || shop.save(11, "a", "")));
        end(&mut shop);
        assert!(shop.save(13, "a", "") && !shop.save(14, "a", "ann"));
        assert!(!shop.save(24, "a", "ann"), "the form has expired too");
    }
}

#[test]
fn a_login_form_after_the_idle_deadline_does_not_restart_the_lifetime() {
    let mut shop = Shop::new();
    assert!(shop.save(0, "a", "ann") && shop.save(0, "b", "ann") && shop.save(0, "c", ""));
    assert!(["a", "b", "c"].into_iter().all(|id| shop.save(20, id, "")) && shop.save(21, "a", "ann"));
    assert_eq!(shop.read(21, "a").expect("resumed").absolute_deadline, T + 25 * MINUTE);
    assert!(!shop.save(26, "b", "ann") && shop.read(26, "b").is_some() && shop.save(26, "c", "ann"));
}

#[test]
fn a_logout_after_a_short_timeout_holds() {
    let mut shop = Shop::new();
    shop.policy.idle_timeout_ms_max = 1_000;
    shop.save(0, "a", "ann");
    shop.run(1, "a", Op::Destroy);
    assert!(!shop.save(1, "a", "ann"));
}

#[test]
fn renames_and_copies_respect_and_inherit_a_ban() {
    for (user, way) in ["ann", ""].into_iter().flat_map(|user| (0..4).map(move |way| (user, way))) {
        let mut shop = Shop::new();
        assert!(shop.save(0, "a", "ann") && shop.save(0, "b", user));
        shop.run(1, "a", Op::Destroy);
        let (view, replace) = (shop.read(1, "b").expect("live"), true);
        let outcome = match way {
            0 => shop.run(2, "b", Op::Rename { to: key("a"), replace }),
            1 => shop.run(2, "b", Op::Copy { to: key("a"), replace }),
            2 => shop.run(2, "a", Op::CopyIn { view, replace }),
            _ => shop.run(2, "a", Op::Move { step: MoveStep::Arrive { from: key("b"), replace, view } }),
        };
        assert!(!shop.save(3, "a", "ann"));
        if user.is_empty() {
            assert_eq!(shop.run(4, "a", Op::Rename { to: key("c"), replace }), Outcome::Count(1));
            assert!(shop.save(4, "c", "ann"), "a login under a new id");
        } else {
            assert_eq!((outcome, shop.user(4, "b")), (Outcome::Refused(Refusal::Destroyed), Some(bytes("ann"))));
        }
    }
}

#[test]
fn removing_a_user_that_is_the_only_field_allows_the_next_login() {
    let (mut shop, fields) = (Shop::new(), Fields::from_slices(vec![(b"user", b"ann")]));
    let login = Op::HashSetOwned { fields, only_new: false, user: Some(bytes("ann")), labels: Fields::new() };
    let logout = Op::HashRemoveOwned { names: vec![bytes("user")], user: Some(bytes("")), labels: Fields::new() };
    for op in [&login, &logout, &login, &logout] {
        assert_eq!(shop.run(0, "a", op.clone()), Outcome::Count(1));
    }
    shop.run(1, "a", Op::Destroy);
    assert_eq!(shop.run(1, "a", login), Outcome::Refused(Refusal::Destroyed));
}

#[test]
fn reconciliation_keeps_a_removed_or_named_user() {
    let mut shop = Shop::new();
    assert!(shop.save(0, "out", "ann") && shop.save(0, "back", "ann") && shop.save(0, "named", ""));
    let mut lost = shop.fail_over();
    assert!(lost.save(1, "out", "") && lost.save(1, "back", ""));
    lost.run(1, "named", Op::NameUser { user: bytes("ann"), labels: Fields::new() });
    for (id, user) in [("out", "ann"), ("back", ""), ("back", "ann"), ("named", "")] {
        assert!(shop.save(2, id, user));
    }
    for (id, user) in [("out", None), ("back", Some("ann")), ("named", Some("ann"))] {
        shop.reconcile(3, id, &lost);
        assert_eq!(shop.user(3, id), user.map(bytes), "{id}");
    }
    assert!(!shop.save(4, "out", "ann"));
}

#[test]
fn a_cutoff_ends_an_unreplicated_login_but_no_spared_or_later_one() {
    for after_destroy in [AfterDestroy::Anonymous, AfterDestroy::Create] {
        let mut shop = Shop::new();
        shop.policy.after_destroy = after_destroy;
        assert!(shop.save(0, "own", "ann") && shop.save(0, "later", ""));
        let mut lost = shop.fail_over();
        assert!(lost.save(1, "stolen", "ann") && shop.save(3, "later", "ann"));
        shop.learn(4, "ann", all_but(2, "own"));
        shop.reconcile(5, "stolen", &lost);
        shop.run(5, "own", Op::Rename { to: key("renamed"), replace: false });
        assert_eq!(["stolen", "renamed", "later"].map(|id| shop.user(6, id).is_some()), [false, true, true]);
        assert!(!shop.save(6, "stolen", "ann"));
    }
}

#[test]
fn a_later_cutoff_spares_nothing_that_an_earlier_one_has_ended() {
    let (first, second) = (Revocation { is_settled: true, ..all_but(1, "a") }, all_but(3, "b"));
    let both = first.clone().joined(&second);
    assert!(both == second.joined(&first) && !both.is_settled);
    for (login, lives) in [(0, false), (2, true)] {
        let mut shop = Shop::new();
        assert!(shop.save(0, "a", "ann") && shop.save(login, "b", "ann"));
        shop.learn(4, "ann", both.clone());
        assert_eq!(["a", "b"].map(|id| shop.read(4, id).is_some()), [false, lives]);
    }
}

#[test]
fn deleting_a_login_that_a_failover_has_lost_bans_its_id() {
    let mut shop = Shop::new();
    shop.run(0, "a", Op::Bury);
    assert!(!shop.save(1, "a", "ann") && shop.save(1, "a", ""));
}

impl Shop {
    /// What a region whose clock shows `minute` logs for "log out the other devices".
    fn next_logout(&self, region: u16, minute: u64, spared: &str) -> Revocation {
        let known = self.state.revocation(key(spared).namespace(), b"ann").cloned().unwrap_or_default();
        known.next_logout(RegionId(region), T + minute * MINUTE, &[bytes(spared)])
    }

    fn living<const N: usize>(&mut self, minute: u64, ids: [&str; N]) -> [bool; N] {
        ids.map(|id| self.read(minute, id).is_some())
    }

    fn end_cause(&self, id: &str) -> Option<EndCause> {
        let record = self.state.record(&key(id))?;
        EndCause::of(record.life.get(), record.idle_deadline, record.owner.as_deref())
    }

    fn rename(&mut self, minute: u64, from: &str, to: &str) {
        assert_eq!(self.run(minute, from, Op::Rename { to: key(to), replace: false }), Outcome::Count(1));
    }

    /// A shard that knows of another region, so that its renames may be contested.
    fn in_two_regions() -> Self {
        let mut shop = Self::new();
        shop.run(0, "any", Op::Assume { home: RegionId(1), epoch: 1 });
        shop
    }
}

#[test]
fn a_logout_epoch_ends_the_logins_that_have_not_seen_it_whatever_the_clocks_say() {
    for (clock, after_destroy) in [(0, AfterDestroy::Anonymous), (500, AfterDestroy::Create)] {
        let mut shop = Shop::new();
        shop.policy.after_destroy = after_destroy;
        assert!(shop.save(0, "own", "ann") && shop.save(0, "other", "ann") && shop.save(0, "later", ""));
        let mut lost = shop.fail_over();
        assert!(lost.save(2, "stolen", "ann"));
        shop.learn(3, "ann", shop.next_logout(1, clock, "own"));
        assert!(shop.save(3, "later", "ann") && shop.save(4, "own", "ann"));
        shop.reconcile(5, "stolen", &lost);
        assert_eq!(shop.living(6, ["own", "other", "stolen", "later"]), [true, false, false, true]);
        assert!(!shop.save(6, "stolen", "ann"));
        assert_eq!(shop.end_cause("other"), Some(EndCause::Logout));
        assert_eq!(shop.state.login_epoch(key("own").namespace(), b"ann"), 0, "clients keep their revocation epoch");
    }
}

#[test]
fn a_spared_session_survives_every_way_to_another_id_but_not_the_next_logout() {
    let mut shop = Shop::new();
    assert!(shop.save(0, "a", "ann"));
    shop.learn(1, "ann", shop.next_logout(1, 1, "a"));
    let view = shop.read(1, "a").expect("spared");
    shop.run(2, "copied in", Op::CopyIn { view, replace: false });
    shop.run(2, "a", Op::Copy { to: key("copy"), replace: false });
    shop.rename(2, "a", "b");
    shop.learn(3, "ann", shop.next_logout(2, 3, "b"));
    assert_eq!(shop.living(3, ["b", "copy", "copied in"]), [true, false, false]);
    let depart = Op::Move { step: MoveStep::Depart { to: key("c"), replace: false } };
    let Outcome::Record(Some(view)) = shop.run(4, "b", depart) else { panic!("it has left") };
    shop.run(4, "c", Op::Move { step: MoveStep::Arrive { from: key("b"), replace: false, view } });
    assert_eq!(shop.living(4, ["c"]), [true]);
    assert_eq!(["copy", "copied in"].map(|id| shop.end_cause(id)), [Some(EndCause::Logout); 2]);
    shop.learn(5, "ann", shop.next_logout(1, 0, "d"));
    assert_eq!(shop.living(5, ["c"]), [false], "although that region's clock went back");
}

#[test]
fn concurrent_logouts_spare_only_what_both_spare() {
    for (spared, lives) in [("a", true), ("b", false)] {
        let mut shop = Shop::new();
        assert!(shop.save(0, "a", "ann"));
        let (first, second) = (shop.next_logout(1, 1, "a"), shop.next_logout(2, 1, spared));
        assert_eq!(first.clone().joined(&second), second.clone().joined(&first));
        shop.learn(2, "ann", first);
        assert!(shop.save(2, "a", "ann"));
        shop.learn(3, "ann", second);
        assert_eq!(shop.living(3, ["a"]), [lives]);
    }
}

#[test]
fn a_logout_beside_a_rename_revokes_the_session_under_any_id() {
    for (ids, is_lost_renaming) in
        [&["a", "b"][..], &["a", "b", "c"], &["a", "b", "a"]].into_iter().flat_map(|ids| [(ids, true), (ids, false)])
    {
        let mut shop = Shop::in_two_regions();
        // Otherwise no login returns to an id that it has left.
        shop.policy.after_destroy = AfterDestroy::Create;
        assert!(shop.save(0, "a", "ann") && shop.save(0, "other", "ann"));
        let mut lost = shop.fail_over();
        let (renaming, deleting) = if is_lost_renaming { (&mut lost, &mut shop) } else { (&mut shop, &mut lost) };
        deleting.run(1, "a", Op::Destroy);
        ids.windows(2).for_each(|pair| renaming.rename(2, pair[0], pair[1]));
        let last = ids[ids.len() - 1];
        assert!(renaming.save(3, last, "ann"));
        renaming.run(3, last, Op::Copy { to: key("copy"), replace: false });
        for id in ids.iter().chain(&["copy"]).filter(|id| lost.state.record(&key(id)).is_some()) {
            shop.reconcile(4, id, &lost);
        }
        assert_eq!(shop.living(5, [last, "other", "copy"]), [false, true, true], "{ids:?}");
        assert!(!shop.save(5, last, "ann") && shop.state.departures(u64::MAX, 9).is_empty());
    }
}

#[test]
fn a_rename_of_format_14_is_still_followed() {
    let mut shop = Shop::in_two_regions();
    assert!(shop.save(0, "a", "ann"));
    let mut lost = shop.fail_over();
    lost.state.edition = Edition::Format14;
    let rename = Command::new(key("a"), lost.policy.rules(false), Op::Rename { to: key("b"), replace: false });
    apply(&mut lost.state, T + MINUTE, rename);
    assert_eq!(lost.state.record(&key("b")).expect("renamed").login().origin, None);
    shop.run(1, "a", Op::Destroy);
    shop.reconcile(2, "a", &lost);
    assert_eq!(Vec::from_iter(shop.state.departures(u64::MAX, 9).into_iter().map(|(_, it)| it.to)), [key("b")]);
}

#[test]
fn a_tombstone_tells_its_cause_from_format_15_on() {
    for (edition, cause) in [(Edition::Format14, EndCause::Deleted), (Edition::Format15, EndCause::Limit)] {
        let mut shop = Shop::new();
        assert!(shop.save(0, "a", "ann"));
        shop.state.edition = edition;
        apply(
            &mut shop.state,
            T + MINUTE,
            Command::new(key("a"), shop.policy.logout_rules(EndCause::Limit), Op::Destroy),
        );
        let ended = shop.state.record(&key("a")).expect("a tombstone");
        shop.state = State::restore(shop.state.meta(), [(key("a"), merge(&ended, &ended))]);
        shop.run(2, "a", Op::Destroy);
        assert_eq!(shop.end_cause("a"), Some(cause));
    }
}
