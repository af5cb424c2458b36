//! Judges a reply by its session's history: it must reflect the last acknowledged write, or a later one whose outcome is unknown.

use crate::history::{Event, History, Operation, Outcome};

/// What must never happen to a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Violation {
    /// It has an older value than was acknowledged.
    LostWrite,
    /// It exists after an acknowledged logout.
    Revived,
    /// It is missing although nobody logged out.
    LoggedOut,
    /// The reply is malformed, a permanent error, or a value that nobody wrote or whose write was refused.
    InvalidReply,
}

/// Checks the event that follows a history.
///
/// # Errors
/// Its reply contradicts the history.
pub fn check(history: &History, event: &Event) -> Result<(), Violation> {
    use Operation::{Delete, Read, Save, Touch, Update};
    let missing = match (event.operation, &event.outcome) {
        (_, Outcome::Refused(_) | Outcome::Unknown(_)) | (Save(_) | Delete, Outcome::Done) => return Ok(()),
        (Read, Outcome::Found(version)) => missing_writes(history, Some(*version)),
        (Read | Touch | Update(_), Outcome::Missing) => missing_writes(history, None),
        (Touch | Update(_), Outcome::Done) => acknowledged_since(history, |version| version.is_some()),
        _ => return Err(Violation::InvalidReply),
    };
    match missing.as_deref() {
        Some([]) => Ok(()),
        Some([last, ..]) if last.operation == Delete => Err(Violation::Revived),
        Some(_) if event.outcome == Outcome::Missing => Err(Violation::LoggedOut),
        Some(_) => Err(Violation::LostWrite),
        // A compacted history no longer has the saves.
        None if history.is_logged_out() => Err(Violation::Revived),
        None => Err(Violation::InvalidReply),
    }
}

/// The acknowledged writes that a read of version `found` does not reflect, newest first. `None` if nobody wrote that version.
pub fn missing_writes(history: &History, found: Option<u64>) -> Option<Vec<&Event>> {
    acknowledged_since(history, |version| version == found)
}

/// The acknowledged writes since the session may last have been in a matching state. It begins without a version.
fn acknowledged_since(history: &History, matches: impl Fn(Option<u64>) -> bool) -> Option<Vec<&Event>> {
    let mut later = Vec::new();
    for write in history.writes().rev() {
        if matches(write.operation.version()) {
            return Some(later);
        }
        if write.outcome == Outcome::Done {
            later.push(write);
        }
    }
    matches(None).then_some(later)
}

#[cfg(test)]
mod tests {
    use super::{Operation::*, Outcome::*, Violation::*, *};

    const TIMEOUT: Outcome = Unknown(String::new());

    fn event((operation, outcome): (Operation, Outcome)) -> Event {
        Event { operation, outcome, sent_ms: 0, ended_ms: 0 }
    }

    fn history(events: &[(Operation, Outcome)]) -> History {
        let mut history = History::new("session");
        events.iter().for_each(|next| history.record(event(next.clone())).unwrap());
        history
    }

    /// The verdicts on reading nothing, and on reading versions 1 to 3.
    fn reads(history: &History) -> [Option<Violation>; 4] {
        [Missing, Found(1), Found(2), Found(3)].map(|outcome| check(history, &event((Read, outcome))).err())
    }

    #[test]
    fn a_read_returns_the_last_acknowledged_write() {
        let saved = history(&[(Read, Missing), (Save(1), Done), (Update(2), Done), (Touch, Done)]);
        assert_eq!(reads(&saved), [Some(LoggedOut), Some(LostWrite), None, Some(InvalidReply)]);
    }

    #[test]
    fn a_write_that_timed_out_may_have_been_applied_until_another_is_acknowledged() {
        let events = [(Save(1), Done), (Save(2), TIMEOUT), (Delete, TIMEOUT), (Save(3), Done)];
        assert_eq!(reads(&history(&events[..2])), [Some(LoggedOut), None, None, Some(InvalidReply)]);
        assert_eq!(reads(&history(&events[..3])), [None, None, None, Some(InvalidReply)]);
        assert_eq!(reads(&history(&events)), [Some(LoggedOut), Some(LostWrite), Some(LostWrite), None]);
    }

    #[test]
    fn a_refused_write_was_not_applied() {
        let refused = history(&[(Save(1), Done), (Save(2), Refused(String::new())), (Delete, Refused(String::new()))]);
        assert_eq!(reads(&refused), [Some(LoggedOut), None, Some(InvalidReply), Some(InvalidReply)]);
    }

    #[test]
    fn a_logout_lasts_until_the_id_is_reused() {
        let mut ended = history(&[(Save(1), Done), (Delete, Done), (Update(2), Missing)]);
        assert_eq!(reads(&ended), [None, Some(Revived), Some(Revived), Some(Revived)]);
        ended.compact();
        assert_eq!(reads(&ended), [None, Some(Revived), Some(Revived), Some(Revived)]);
        ended.record(event((Save(2), Done))).unwrap();
        assert_eq!(reads(&ended).map(|verdict| verdict.is_none()), [false, false, true, false]);
    }

    #[test]
    fn touches_and_updates_show_whether_the_session_exists() {
        let events = [(Save(1), Done), (Delete, Done)];
        for operation in [Touch, Update(2)] {
            assert_eq!(check(&history(&events[..1]), &event((operation, Missing))), Err(LoggedOut));
            assert_eq!(check(&history(&events), &event((operation, Done))), Err(Revived));
        }
    }

    #[test]
    fn permanent_errors_and_replies_of_the_wrong_kind_are_invalid() {
        for next in [(Delete, Invalid("ERR".to_owned())), (Save(2), Missing), (Read, Done), (Touch, Found(1))] {
            assert_eq!(check(&history(&[(Save(1), Done)]), &event(next)), Err(InvalidReply));
        }
    }

    #[test]
    fn only_acknowledged_writes_count_as_missing() {
        let history = history(&[(Save(1), Done), (Save(2), TIMEOUT), (Save(3), Done), (Delete, Done)]);
        let missing = missing_writes(&history, Some(1)).unwrap();
        assert_eq!(Vec::from_iter(missing.iter().map(|write| write.operation)), [Delete, Save(3)]);
    }
}
