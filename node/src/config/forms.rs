//! The forms of values: which texts a key accepts, and how a file says them.
//!
//! Variables and flags are texts, so every value is kept as one. Its form says what the text has to be, for errors, for the manual and
//! for what is printed.

use super::{places, tables, world};
use crate::telemetry::are_levels;
use sojourn_core::routing::{Coordinates, Countries};
use sojourn_gateway::notation::{parse_duration, parse_size, show_duration};
use std::{fmt, str::FromStr};
use toml::{Value, de::DeValue};

/// The form of a key's value.
#[derive(Clone, Copy, Debug)]
pub enum Form {
    /// Any text.
    Text,
    /// The path of a file.
    File,
    /// A text of at least so many letters that nobody may guess.
    Secret(usize),
    /// True or false.
    Switch,
    /// A whole number, from the first to the second.
    Number(u64, u64),
    /// A number of bytes.
    Size,
    /// A duration, from the first to the second in ms.
    Duration(u64, u64),
    /// One of these words.
    Word(&'static [&'static str]),
    /// Which lines are logged.
    Levels,
    /// Names with commas between.
    Names,
    /// The number of a world.
    World,
    /// An address with this usual port; 0 if there is none.
    Place(u16),
    /// An address to listen on, with this usual port.
    Listener(u16),
    /// The addresses of a node.
    Addresses,
    /// Nodes with their addresses.
    Members,
    /// Regions with addresses of some of their nodes.
    Regions,
    /// Areas with their regions.
    Areas,
    /// A place on the globe.
    Coordinates,
    /// Countries with their regions.
    Countries,
}

/// Reads `true` and `false`, and what people also write for them.
pub(super) fn switch(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Reads `4000` and `4_000`.
pub(super) fn number<T: FromStr>(text: &str) -> Option<T> {
    text.trim().replace('_', "").parse().ok()
}

/// Reads `4GiB` and numbers of bytes.
pub(super) fn size(text: &str) -> Option<u64> {
    parse_size(&text.trim().replace('_', ""))
}

/// Reads `1h30m`, also with spaces, in ms.
pub(super) fn duration(text: &str) -> Option<u64> {
    parse_duration(&text.replace(' ', ""))
}

/// Reads the hexadecimal number of a world. There is none with the number 0.
pub(super) fn world_number(text: &str) -> Option<u128> {
    u128::from_str_radix(text.trim(), 16).ok().filter(|world| *world != 0)
}

impl Form {
    /// Checks a value by itself.
    ///
    /// # Errors
    /// What to use instead.
    pub(super) fn check(self, text: &str) -> Result<(), String> {
        let is_good = match self {
            Self::Text | Self::File | Self::Names => true,
            Self::Secret(letters_min) => text.len() >= letters_min,
            Self::Switch => switch(text).is_some(),
            Self::Number(min, max) => number(text).is_some_and(|number: u64| (min..=max).contains(&number)),
            Self::Size => size(text).is_some(),
            Self::Duration(min, max) => duration(text).is_some_and(|ms| (min..=max).contains(&ms)),
            Self::Word(words) => words.contains(&text),
            Self::Levels => are_levels(text),
            Self::World => world_number(text).is_some(),
            Self::Place(0) => text.contains(':') && places::with_port(text, 0).is_some(),
            Self::Place(port) => places::with_port(text, port).is_some(),
            Self::Listener(port) => places::listener(text, ([127, 0, 0, 1], port).into()).is_some(),
            Self::Addresses => places::addresses(text).is_some(),
            Self::Members => return places::members(text).map(drop),
            Self::Regions => return world::regions(text).map(drop),
            Self::Areas => return world::areas(text).map(drop),
            Self::Coordinates => return text.parse::<Coordinates>().map(drop).map_err(|error| error.to_string()),
            Self::Countries => return text.parse::<Countries>().map(drop).map_err(|error| error.to_string()),
        };
        if is_good { Ok(()) } else { Err(format!("use {self}")) }
    }

    /// A value as a file says it: as a number, a list or a table where that is read as the same text again.
    pub(super) fn value(self, text: &str) -> Value {
        let typed = match self {
            Self::Switch => [text.parse().map(Value::Boolean).ok(), None],
            Self::Number(..) | Self::Size | Self::Word(_) => [text.parse().map(Value::Integer).ok(), None],
            Self::Members | Self::Regions | Self::Areas | Self::Countries => [tables::rows(text), tables::items(text)],
            Self::Names => [tables::items(text), None],
            Self::Text | Self::File | Self::Secret(_) | Self::Duration(..) | Self::World | Self::Place(_) => {
                [None, None]
            }
            Self::Levels | Self::Listener(_) | Self::Addresses | Self::Coordinates => [None, None],
        };
        let reads_back = |value: &Value| {
            let shown = value.to_string();
            let read = DeValue::parse(&shown).ok().and_then(|read| tables::text_of(self, read.get_ref()).ok());
            read.as_deref() == Some(text)
        };
        typed.into_iter().flatten().find(reads_back).unwrap_or_else(|| Value::String(text.to_owned()))
    }
}

impl fmt::Display for Form {
    /// What to use, in words.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fixed = match *self {
            Self::Secret(letters_min) => return write!(f, "a string of at least {letters_min} characters"),
            Self::Number(0, u64::MAX) => "a whole number",
            Self::Duration(0, u64::MAX) => "a duration, such as 30m",
            Self::Number(min, max) => return write!(f, "a whole number from {min} to {max}"),
            Self::Duration(min, u64::MAX) => {
                return write!(f, "a duration of at least {}, such as 30m", show_duration(min));
            }
            Self::Duration(min, max) => {
                return write!(f, "a duration from {} to {}, such as 10s", show_duration(min), show_duration(max));
            }
            Self::Word(words) => return f.write_str(&words.join(" or ")),
            Self::Listener(port) => return write!(f, "an address, a port or both, such as 0.0.0.0:{port}"),
            Self::Place(0) => "an address and a port, such as 10.0.0.1:3128",
            Self::Text => "a string",
            Self::File => "the path of a file",
            Self::Switch => "true or false",
            Self::Size => "a size, such as 4GiB",
            Self::Levels => "error, warn, info, debug or trace, or levels by module",
            Self::Names => "a list of names",
            Self::World => "up to 32 hexadecimal digits, not all 0",
            Self::Place(_) => "an address, such as 10.0.0.1",
            Self::Addresses => "an address, such as 10.0.0.1, or several as peers/resp/grpc/http",
            Self::Members => "a table of names and addresses, such as `na-1 = \"10.0.0.1\"`",
            Self::Regions => "a table of names and addresses, such as `eu = [\"10.1.0.1\", \"10.1.0.2\"]`",
            Self::Areas => "a table of areas and their regions, such as `europe = [\"eu-west\", \"eu-north\"]`",
            Self::Coordinates => "degrees north and east, such as 50.11,8.68",
            Self::Countries => "a table of countries and regions, such as `US = \"na\"`",
        };
        f.write_str(fixed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_understood_in_their_usual_spellings() {
        const DAY_MS: u64 = 86_400_000;
        let cases: [(Form, &[&str], &[&str]); 8] = [
            (Form::Switch, &["true", "Yes", "0", "off "], &["", "2", "maybe"]),
            (Form::Number(1, 256), &["1", "2_0", " 256"], &["0", "257", "-1", "1.5", "many", ""]),
            (Form::Size, &["4GiB", "4_000_000_000", "4 GiB", "0"], &["4 gigabytes", "-1", ""]),
            (Form::Duration(1_000, DAY_MS), &["1s", "1h 30m", "1d"], &["10", "999ms", "2d", "soon", ""]),
            (Form::Word(&["text", "json"]), &["text"], &["yaml", ""]),
            (Form::World, &["7", "8f0c6d1e5b7a49c2a3d4e5f60718293a"], &["0", "world", ""]),
            (Form::Place(0), &["proxy:3128"], &["proxy", "proxy:"]),
            (Form::Secret(4), &["abcd"], &["abc"]),
        ];
        for (form, good, bad) in cases {
            good.iter().for_each(|text| assert_eq!(form.check(text), Ok(()), "{form}: {text}"));
            for text in bad {
                assert_eq!(form.check(text), Err(format!("use {form}")), "{text}");
            }
        }
    }

    #[test]
    fn files_say_values_by_their_types() {
        for (form, text, shown) in [
            (Form::Switch, "true", "true"),
            (Form::Switch, "yes", "\"yes\""),
            (Form::Number(0, 9), "4", "4"),
            (Form::Number(0, 9), "04", "\"04\""),
            (Form::Size, "4GiB", "\"4GiB\""),
            (Form::Names, "cache,sessions", "[\"cache\", \"sessions\"]"),
            (Form::Members, "na-1=10.0.0.1,na-2=h", "{ na-1 = \"10.0.0.1\", na-2 = \"h\" }"),
            (Form::Members, "1:a=x,2:b=y", "[\"1:a=x\", \"2:b=y\"]"),
            (Form::Members, "b=x,a=y", "[\"b=x\", \"a=y\"]"),
            (Form::Countries, "US=na", "{ US = \"na\" }"),
            (Form::Text, "4", "\"4\""),
        ] {
            assert_eq!(form.value(text).to_string(), shown);
        }
    }
}
