//! Countries by their two-letter codes.

use super::{centroids, coordinates::Coordinates};
use std::{fmt, str::FromStr};

/// A country's two-letter code in capitals, as in ISO 3166-1. Whether the code is assigned is not checked, because
/// databases use a few of their own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Country([u8; 2]);

/// A text that is not a country code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a country code: use a two-letter ISO 3166 code, such as GB")]
pub struct BadCountry(pub String);

impl Country {
    /// The country with this code, in upper or lower case.
    pub const fn new(letters: [u8; 2]) -> Option<Self> {
        let [first, second] = letters;
        if !first.is_ascii_alphabetic() || !second.is_ascii_alphabetic() {
            return None;
        }
        Some(Self([first.to_ascii_uppercase(), second.to_ascii_uppercase()]))
    }

    /// The centre of its largest piece of land, if the code is in ISO 3166.
    pub fn centroid(self) -> Option<Coordinates> {
        centroids::of(self.0)
    }
}

impl FromStr for Country {
    type Err = BadCountry;

    fn from_str(text: &str) -> Result<Self, BadCountry> {
        let letters: Result<[u8; 2], _> = text.as_bytes().try_into();
        letters.ok().and_then(Self::new).ok_or_else(|| BadCountry(text.to_owned()))
    }
}

impl fmt::Display for Country {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|letter| write!(f, "{}", char::from(*letter)))
    }
}

impl fmt::Debug for Country {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
