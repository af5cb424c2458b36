//! A bounded, exhaustive model check of session ownership across regions. See "Model check" in `docs/internals/testing.md`.
//!
//! Three regions with one shard each share one session. The decisions are those of the product: `State::apply`,
//! `ControlState::apply` and the planners. The model replaces only the IO around them, by [`actions`] that the
//! [`search`] takes in every order. [`random_walks`] sample bounds that are too large for that.
//!
//! To add an action, give it a variant in [`actions::Action`], and a limit in [`bounds::Budget`] unless the system takes
//! it by itself. What it needs to remember goes into [`world::World`].

mod actions;
mod bounds;
mod clients;
mod control;
mod driver;
mod interning;
mod known_faults;
mod moves;
#[cfg(feature = "planted-bugs")]
mod planted_bugs;
mod properties;
mod random_walks;
mod scenarios;
mod search;
mod shard;
mod streams;
mod trace;
mod world;
