//! Prints the way to a violation: each action, and below it what has changed.

use crate::{
    actions::Action,
    clients::{Request, value_of},
    control::{Silent, leader_command},
    driver::{Step, next_task},
    properties::{Property, conflict_log},
    shard::Shard,
    world::{NAMES, REGIONS, World},
};
use sojourn_core::{
    Life, RegionId, Version,
    control::{ControlCommand, Phase},
    state::Right,
};
use std::fmt::{self, Debug};

pub struct Violation {
    pub property: Property,
    pub problem: String,
    pub actions: Vec<Action>,
    lines: Vec<String>,
}

impl Violation {
    pub fn new(property: Property, problem: String, initial: &World, steps: &[(Action, World)]) -> Self {
        let mut lines =
            Vec::from_iter(REGIONS.map(|at| describe_copy(initial, at)).map(|fact| format!("       {fact}")));
        lines.extend(REGIONS.map(|home| format!("       {}", describe_home(initial, home))));
        let mut before = initial;
        for (number, (action, after)) in (1..).zip(steps) {
            lines.push(format!("{number:3}. {}", describe_action(before, *action)));
            let known = facts(before);
            lines.extend(
                facts(after).into_iter().filter(|fact| !known.contains(fact)).map(|fact| format!("       {fact}")),
            );
            before = after;
        }
        Self { property, problem, actions: steps.iter().map(|(action, _)| *action).collect(), lines }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:?} is violated: {}\n{}", self.property, self.problem, self.lines.join("\n"));
        f.write_str(&REGIONS.iter().fold(text, |text, id| text.replace(&format!("{id:?}"), NAMES[*id])))
    }
}

/// Regions are written as `Debug` does, like those inside product types, and get their names at the end.
fn describe_action(world: &World, action: Action) -> String {
    match action {
        Action::Request {
            at,
            request: request @ (Request::Write | Request::Named | Request::Retry | Request::Transaction),
        } => {
            format!("{at:?} acknowledges a write ({request:?}) of value {}", world.history.last_value + 1)
        }
        Action::Request { at, request: Request::Touch } => format!("{at:?} acknowledges a touch"),
        Action::Request { at, request: Request::Destroy } => format!("{at:?} acknowledges a destroy"),
        Action::Request { at, request: Request::Move(to) } => format!("{at:?} acknowledges a move to {to:?}"),
        Action::AdvanceMove { at } if world.regions[at].announced.is_some() => format!("{at:?} commits the move"),
        Action::AdvanceMove { at } => format!("{at:?} announces the move"),
        Action::PassDeadline => "the session's first deadline passes".to_owned(),
        Action::Expire { at } => format!("{at:?} expires the session"),
        Action::Stream { from, to, held_back: 0 } => format!("{to:?} logs the stream from {from:?}"),
        Action::Stream { from, to, held_back } => {
            format!("{to:?} logs the stream from {from:?}, but for its last {held_back} entries")
        }
        Action::FirstCopy { from, to } | Action::Resync { from, to } => format!("{to:?} logs a full copy of {from:?}"),
        Action::Learn { at } => format!("{at:?} receives the control state"),
        Action::Drive { at, home } => {
            let task = next_task(world, at, home).expect("the action was possible");
            let step = match &task.step {
                Step::Log(op) => format!("logs {}", variant(op)),
                Step::Pull { from, .. } => format!("pulls from {from:?}"),
                Step::Send { to, op, .. } => format!("has {to:?} log {}", variant(op)),
                Step::Propose(command) => format!("proposes {}", describe_command(command)),
            };
            format!("{at:?} {step} (duty {} for home {home:?})", variant(&task.duty))
        }
        Action::CompleteDuty { at, home } => {
            let task = next_task(world, at, home).expect("the action was possible");
            format!("{at:?} carries out duty {} for home {home:?}", variant(&task.duty))
        }
        Action::RestartDriver { at } => format!("the driver of {at:?} restarts"),
        Action::Lead { silent } => {
            let command = describe_command(&leader_command(world, silent).expect("the action was possible"));
            match silent {
                Silent::Nobody | Silent::Fenced => format!("the control leader commits {command}"),
                Silent::FencedAnd(other) => {
                    format!("the control leader commits {command} without waiting for {other:?}")
                }
            }
        }
        Action::ExpireLeases { of } => format!("the leases of {of:?} expire"),
        Action::ResumeLeases { of } => format!("{of:?} renews its leases again"),
        Action::Fence { region, force: false } => format!("an operator fences {region:?}"),
        Action::Fence { region, force: true } => format!("an operator fences {region:?} by force"),
        Action::Failback { region } => format!("an operator fails back to {region:?}"),
    }
}

fn describe_command(command: &ControlCommand) -> String {
    match command {
        ControlCommand::Handover { step, .. } => variant(step),
        command => variant(command),
    }
}

/// The name of an enum's variant.
fn variant(value: &impl Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphanumeric).collect()
}

/// What a reader has to know of a world. A trace shows the lines that are new.
fn facts(world: &World) -> Vec<String> {
    let mut facts = Vec::from(REGIONS.map(|home| describe_home(world, home)));
    for at in REGIONS {
        facts.push(describe_copy(world, at));
        let rights = world.regions[at].shard.state.rights().iter().filter(|(_, right)| **right != Right::default());
        facts.extend(rights.map(|(home, right)| format!("{at:?}: for home {home:?}, {}", describe_right(right))));
        let conflicts: Vec<_> = conflict_log(world, at).collect();
        facts.push(format!("{at:?}: the conflict log has the values {conflicts:?}"));
    }
    facts
}

fn describe_home(world: &World, home: RegionId) -> String {
    let agreed = &world.control.regions[&home];
    let primary = match &agreed.phase {
        Phase::CatchingUp { successors, .. } => format!(", successor {:?}", successors.regions()),
        Phase::Open(_) | Phase::Returning(_) => format!(", primary {:?}", agreed.holders()),
        Phase::Serving | Phase::Fenced(_) | Phase::Gathering(_) => String::new(),
    };
    format!("control: home {home:?} is {} at epoch {}{primary}", variant(&agreed.phase), agreed.epoch)
}

fn describe_right(right: &Right) -> String {
    let role = if right.acts { "primary at" } else { "promised" };
    let former = right.former.as_ref().map_or("unknown".to_owned(), |former| format!("{former:?}"));
    let lacks = if right.missing_since.is_some() { ", may lack writes" } else { "" };
    format!("{role} epoch {}, former primaries {former}{lacks}", right.epoch)
}

fn describe_copy(world: &World, at: RegionId) -> String {
    format!("{at:?}: has {}", describe_session(&world.regions[at].shard))
}

pub fn describe_session(shard: &Shard) -> String {
    let Some(record) = shard.session() else { return "no record".to_owned() };
    let contents = match (record.life.get(), value_of(&record)) {
        (Life::Live, Some(value)) => format!("value {value}"),
        (Life::Live, None) => "a pointer".to_owned(),
        (Life::Dead { expired: true, .. }, _) => "an expiry".to_owned(),
        (Life::Dead { expired: false, .. }, _) => "a destroy".to_owned(),
    };
    let Version { epoch, home_epoch, sequence } = record.version;
    let frozen = record.life.destination().map_or(String::new(), |to| format!(", frozen for {to:?}"));
    format!("{contents} (home {:?}{frozen}, version {epoch}.{home_epoch}.{sequence})", record.home)
}
