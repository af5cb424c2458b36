//! A breadth-first search of all worlds within some bounds, so the first violation has a shortest trace.

use crate::{
    actions::Action,
    bounds::{Bounds, Budget},
    interning::{FastMap, WordHasher},
    properties::Property,
    trace::Violation,
    world::World,
};
use std::{
    collections::{VecDeque, hash_map::Entry},
    hash::{Hash, Hasher},
};

pub struct Outcome {
    /// The distinct worlds that were reached: all within the bounds, unless there is a violation.
    pub states: usize,
    /// Whether some trace has used the whole budget.
    pub has_spent_budget: bool,
    pub violation: Option<Violation>,
}

/// Worlds are numbered in the order in which they are found. Only those in the queue are kept whole.
#[derive(Default)]
struct Graph {
    /// By 64-bit fingerprint. Among ten million worlds, two collide with a probability of three in a million.
    numbers: FastMap<u64, u32>,
    /// By world: the one from which it was first reached, and the position of the action among the candidates there.
    parents: Vec<(u32, u16)>,
    /// Where automatic actions lead, for one world after the other.
    automatic: Vec<u32>,
    /// By world: where its part of `automatic` ends.
    automatic_ends: Vec<u32>,
}

pub fn search(bounds: &Bounds, properties: &[Property]) -> Outcome {
    let initial = World::initial(bounds);
    let (mut root, mut steps) = (initial, Vec::new());
    for action in bounds.prefix {
        root = action.apply(&root, bounds).unwrap_or_else(|| panic!("{action:?} of the prefix is not possible"));
        steps.push((*action, root));
    }
    let mut graph = Graph::default();
    graph.insert(&root, (0, 0));
    let (mut queue, mut number) = (VecDeque::from([root]), 0);
    let (mut found, mut has_spent_budget) = (None, false);
    while let Some(world) = queue.pop_front() {
        has_spent_budget |= world.budget == Budget::default();
        let mut is_idle = true;
        for (position, action) in (0..).zip(Action::candidates(&world, bounds)) {
            let Some(next) = action.apply(&world, bounds) else { continue };
            let (successor, is_new) = graph.insert(&next, (number, position));
            if is_new {
                queue.push_back(next);
            }
            if action.is_automatic() && successor != number {
                graph.automatic.push(successor);
                is_idle = false;
            }
        }
        graph.automatic_ends.push(graph.automatic.len() as u32);
        found = properties.iter().find_map(|property| Some((number, *property, property.violation(&world, is_idle)?)));
        if found.is_some() {
            break;
        }
        number += 1;
    }
    if found.is_none() && properties.contains(&Property::Progress) {
        found = graph.livelock().map(|number| (number, Property::Progress, "automatic actions never end".to_owned()));
    }
    let violation = found.map(|(number, property, problem)| {
        steps.extend(graph.replay(number, root, bounds));
        Violation::new(property, problem, &initial, &steps)
    });
    Outcome { states: graph.parents.len(), has_spent_budget, violation }
}

impl Graph {
    /// The number of a world, and whether it is new.
    fn insert(&mut self, world: &World, parent: (u32, u16)) -> (u32, bool) {
        let mut hasher = WordHasher::default();
        world.hash(&mut hasher);
        match self.numbers.entry(hasher.finish()) {
            Entry::Occupied(known) => (*known.get(), false),
            Entry::Vacant(new) => {
                self.parents.push(parent);
                (*new.insert(self.parents.len() as u32 - 1), true)
            }
        }
    }

    /// The first world from which automatic actions cannot reach an idle one.
    fn livelock(&self) -> Option<u32> {
        let (mut can_finish, mut has_changed) = (vec![false; self.parents.len()], true);
        while std::mem::take(&mut has_changed) {
            // Most edges lead to later worlds, so going backwards takes few rounds.
            for number in (0..can_finish.len()).rev() {
                let begin = number.checked_sub(1).map_or(0, |before| self.automatic_ends[before]);
                let next = &self.automatic[begin as usize..self.automatic_ends[number] as usize];
                if !can_finish[number] && (next.is_empty() || next.iter().any(|next| can_finish[*next as usize])) {
                    (can_finish[number], has_changed) = (true, true);
                }
            }
        }
        can_finish.iter().position(|can| !can).map(|number| number as u32)
    }

    /// The actions that lead to a world, each with its result.
    fn replay(&self, mut number: u32, mut world: World, bounds: &Bounds) -> Vec<(Action, World)> {
        let mut positions = Vec::new();
        while number != 0 {
            let (parent, position) = self.parents[number as usize];
            positions.push(usize::from(position));
            number = parent;
        }
        let step = |position: usize| {
            let action = Action::candidates(&world, bounds)[position];
            world = action.apply(&world, bounds).expect("the search has taken this action");
            (action, world)
        };
        positions.into_iter().rev().map(step).collect()
    }
}
