//! What the flags of several commands have in common.

use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use sojourn_gateway::notation::parse_duration;
use std::{collections::BTreeMap, marker::PhantomData};

/// Reads a duration that is an argument, in ms.
pub fn duration(text: &str) -> Result<u64, String> {
    parse_duration(text).ok_or_else(|| "give a duration such as 30m, 1h30m or 14d".to_owned())
}

/// A table of settings, each of which is a flag that takes a text.
pub trait Table {
    /// The flags. Their ids are the names of the settings.
    fn flags() -> impl Iterator<Item = Arg>;
}

/// The flags of a table.
#[derive(Debug)]
pub struct Flags<T> {
    /// The settings that were given, by name.
    pub given: BTreeMap<String, String>,
    table: PhantomData<T>,
}

impl<T: Table> Args for Flags<T> {
    fn augment_args(command: Command) -> Command {
        command.args(T::flags())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<T: Table> FromArgMatches for Flags<T> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let names = T::flags().map(|flag| flag.get_id().to_string());
        let given = names.filter_map(|name| matches.get_one::<String>(&name).map(|value| (name, value.clone())));
        Ok(Self { given: given.collect(), table: PhantomData })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
