//! Parses numbers in arguments.

use crate::error::{Error, NOT_FLOAT};

/// Parses a float as Redis does: decimal or exponent form and `inf`, but no spaces and no NaN.
///
/// # Errors
/// The text is not such a float.
pub fn float(text: &[u8]) -> Result<f64, Error> {
    parse(text).ok_or(NOT_FLOAT)
}

/// Like [`float`], but returns `None` for other texts.
fn parse(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?;
    text.parse().ok().filter(|value: &f64| !value.is_nan())
}

/// Parses a bound of a score range. A leading `(` excludes the score itself; the result says whether it does.
///
/// # Errors
/// The text is not a float.
pub fn score_border(text: &[u8]) -> Result<(f64, bool), Error> {
    let (text, excluded) = match text {
        [b'(', rest @ ..] => (rest, true),
        whole => (whole, false),
    };
    parse(text).map(|score| (score, excluded)).ok_or(Error::new("ERR min or max is not a float"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_are_read() {
        for (text, value) in [
            ("1.5", Some(1.5)),
            ("-1e3", Some(-1000.0)),
            ("+inf", Some(f64::INFINITY)),
            ("nan", None),
            ("", None),
            (" 1", None),
            ("1x", None),
        ] {
            assert_eq!(parse(text.as_bytes()), value, "{text}");
        }
        assert_eq!(score_border(b"(1"), Ok((1.0, true)));
        assert_eq!(score_border(b"-inf"), Ok((f64::NEG_INFINITY, false)));
        assert!(score_border(b"[1").is_err());
    }
}
