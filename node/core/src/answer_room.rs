//! How much the steps of a transaction may answer together. All of it is in memory at the same time, at each replica and at the node
//! that the client has asked.

use crate::{
    command::{Op, Outcome, Refusal},
    stored_form::{plain_bytes, plain_length},
};

/// The bytes of contents after which no step answers any more: as many as a client may be sent at once.
const CONTENTS_BYTES_MAX: u64 = 64 << 20;

/// What the steps of a transaction have answered so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct AnswerRoom {
    /// The contents in their answers, in bytes as clients know them.
    used: u64,
}

impl AnswerRoom {
    /// Decides whether a step may be carried out.
    ///
    /// # Errors
    /// It would answer contents, of which the steps before it have answered too many.
    pub fn check(&self, op: &Op) -> Result<(), Refusal> {
        if op.answers_contents() && self.used > CONTENTS_BYTES_MAX { Err(Refusal::AnswersTooLarge) } else { Ok(()) }
    }

    /// Adds the answer of a step.
    pub fn take(&mut self, outcome: &Outcome) {
        self.used += match outcome {
            Outcome::Bytes(value) => plain_length(value),
            Outcome::Members(members) => members.iter().map(|member| plain_length(member)).sum(),
            Outcome::Scored(members) => members.iter().map(|(member, _)| member.len() as u64).sum(),
            Outcome::Record(Some(view)) => plain_bytes(&view.fields),
            _small => 0,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Expiry, Projection, RegionId, State,
        samples::{command, key, set},
    };

    #[test]
    fn steps_answer_little_more_than_a_client_may_be_sent() {
        let mut state = State::new(RegionId(0), 1);
        let mut run = |op| state.apply(1_000_000, command("large", op), &mut Vec::new());
        assert_eq!(run(set(&"x".repeat(1_000_000), Expiry::Default)), Outcome::Done);
        let read = |projection| (key("large"), Op::Read { projection });
        let mut steps = vec![read(Projection::Whole); 100];
        steps.extend([(key("small"), set("x", Expiry::Default)), read(Projection::Summary)]);
        let outcome = run(Op::Exec { watched: Vec::new(), steps });
        let Outcome::Many(outcomes) = outcome else { panic!("not carried out") };
        let (answered, refused) = outcomes[..100].split_at(68);
        assert!(answered.iter().all(|outcome| matches!(outcome, Outcome::Record(Some(_)))));
        assert!(refused.iter().all(|outcome| *outcome == Outcome::Refused(Refusal::AnswersTooLarge)));
        assert!(matches!(outcomes[100..], [Outcome::Done, Outcome::Record(Some(_))]), "they need no room");
    }
}
