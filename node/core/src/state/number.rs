//! Parses and formats numbers as Redis does.

use super::Edition;
use crate::command::Refusal;

/// The most decimals that Redis prints.
const DECIMALS_MAX: usize = 17;

/// Parses a 64-bit integer in its canonical form: no sign but `-`, no leading zeros, no spaces.
pub(super) fn integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let is_canonical = text == b"0" || digits.first().is_some_and(|first| matches!(first, b'1'..=b'9'));
    std::str::from_utf8(text).ok().filter(|_| is_canonical)?.parse().ok()
}

/// Parses a float in any notation; not NaN.
pub(super) fn float(text: &[u8]) -> Option<f64> {
    std::str::from_utf8(text).ok()?.parse().ok().filter(|number: &f64| !number.is_nan())
}

/// The sum of two numbers as text, without exponent and trailing zeros.
///
/// It needs no more decimals than the numbers have. Rounding to so many takes back what binary fractions are off, so that
/// 0.1 and 0.2 are 0.3, as they are to Redis with its longer floats.
pub(super) fn sum(left: f64, right: f64, edition: Edition) -> Result<Box<[u8]>, Refusal> {
    let sum = left + right;
    if !sum.is_finite() {
        return Err(Refusal::NotFinite);
    }
    let needed = decimals(left).max(decimals(right)).min(DECIMALS_MAX);
    let decimals = if edition >= Edition::Format7 { needed } else { DECIMALS_MAX };
    let (shortest, rounded) = (format!("{sum}"), format!("{sum:.decimals$}"));
    let text = if shortest.len() <= rounded.len() { shortest } else { rounded };
    let text = if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { &text };
    let text = if text == "-0" { "0" } else { text };
    Ok(text.as_bytes().into())
}

fn decimals(number: f64) -> usize {
    format!("{number}").split_once('.').map_or(0, |(_, decimals)| decimals.len())
}

#[cfg(test)]
mod tests {
    use super::{Edition, integer, sum};

    #[test]
    fn integers_have_one_form() {
        for number in [0, 1, 10, -1, -10, i64::MAX, i64::MIN] {
            assert_eq!(integer(number.to_string().as_bytes()), Some(number));
        }
        for text in ["", "-", "-0", "+1", "01", "-01", " 1", "1 ", "1.0", "1e3", "9223372036854775808"] {
            assert_eq!(integer(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn sums_have_as_many_decimals_as_they_need() {
        for (left, right, text) in [
            (0.1, 0.2, "0.3"),
            (1.1, 2.2, "3.3"),
            (1_000.1, 0.2, "1000.3"),
            (99_999.99, 0.01, "100000"),
            (3.0, 1e-7, "3.0000001"),
            (0.5, -0.5, "0"),
            (-0.25, -0.5, "-0.75"),
            (1e20, 0.1, "100000000000000000000"),
            (0.1, 1e-20, "0.1"),
        ] {
            assert_eq!(sum(left, right, Edition::Format10).as_deref(), Ok(text.as_bytes()), "{left} and {right}");
        }
        for earlier in [Edition::Format3, Edition::Format4] {
            assert_eq!(sum(0.1, 0.2, earlier).as_deref(), Ok(&b"0.30000000000000004"[..]), "as it was logged");
        }
        assert!(sum(f64::MAX, f64::MAX, Edition::Format10).is_err());
    }
}
