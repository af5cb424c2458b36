//! Times and lifetimes as people and other programs write them.

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use sojourn_core::Stamp;
use sojourn_gateway::notation::parse_duration;
use std::fmt;

/// Numbers below this are seconds, all others milliseconds: as seconds it is in the year 5138, as milliseconds in 1973.
const MS_MIN: f64 = 1e11;

/// The year 10000 in milliseconds. As microseconds it is in 1978.
const MS_END: f64 = 253_402_300_800_000.0;

const MINUTE_MS: i64 = 60_000;

/// A time in ms since the Unix epoch. Also read from seconds and from ISO 8601 dates, which are UTC without a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time(pub Stamp);

/// A lifetime in ms. In JSON a number of seconds, or a duration such as `"30m"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetime(pub u64);

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // So early, a number of ms would be read as one of seconds.
        if (self.0 as f64) < MS_MIN {
            return serializer.serialize_f64(self.0 as f64 / 1e3);
        }
        serializer.serialize_u64(self.0.min(MS_END as u64))
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let form = "invalid time: expected Unix seconds, Unix milliseconds, or a date such as 2026-12-31T23:59:59Z";
        let ms = match deserializer.deserialize_any(Scalar)? {
            Given::Number(number) if number < MS_MIN => ms(number * 1e3),
            Given::Number(number) if number > MS_END => {
                let unit = if number > MS_END * 1e3 { "nanoseconds" } else { "microseconds" };
                return Err(D::Error::custom(format!(
                    "the time seems to be in {unit}: use Unix seconds or milliseconds"
                )));
            }
            Given::Number(number) => ms(number),
            Given::Text(text) => parse_date(&text).map(|ms| ms.min(MS_END as u64)),
        };
        ms.map(Self).ok_or_else(|| D::Error::custom(form))
    }
}

impl Serialize for Lifetime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&format!("{}ms", self.0))
    }
}

impl<'de> Deserialize<'de> for Lifetime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let ms = match deserializer.deserialize_any(Scalar)? {
            Given::Number(seconds) => ms(seconds * 1e3),
            Given::Text(text) => parse_duration(&text),
        };
        ms.map(Self)
            .ok_or_else(|| D::Error::custom("invalid TTL: expected a number of seconds, or a duration such as \"30m\""))
    }
}

/// `None` for numbers that are no time.
fn ms(number: f64) -> Option<u64> {
    // Numbers up to this are exact.
    const MS_MAX: f64 = 9_007_199_254_740_992.0;
    (0.0..=MS_MAX).contains(&number).then_some(number.round() as u64)
}

enum Given {
    Number(f64),
    Text(String),
}

struct Scalar;

impl serde::de::Visitor<'_> for Scalar {
    type Value = Given;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a number or a string")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Given, E> {
        Ok(Given::Number(number as f64))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Given, E> {
        Ok(Given::Number(number as f64))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Given, E> {
        Ok(Given::Number(number))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Given, E> {
        Ok(Given::Text(text.to_owned()))
    }
}

/// Reads `2026-12-31`, `2026-12-31T23:59`, `2026-12-31 23:59:59.123+01:00` and the like.
fn parse_date(text: &str) -> Option<Stamp> {
    let (date, rest) = text.trim().split_at_checked(10)?;
    let [year, month, day] = numbers(date, '-')?;
    let month = time::Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date = time::Date::from_calendar_date(i32::try_from(year).ok()?, month, u8::try_from(day).ok()?).ok()?;
    let ms = match rest.strip_prefix(['T', 't', ' ']) {
        Some(rest) => parse_clock(rest)?,
        None if rest.is_empty() => 0,
        None => return None,
    };
    u64::try_from(date.midnight().assume_utc().unix_timestamp() * 1_000 + ms).ok()
}

/// The time of a day and its zone, as ms after midnight in UTC.
fn parse_clock(text: &str) -> Option<i64> {
    let utc = ["Z", "z", " UTC", " GMT"].iter().find_map(|zone| text.strip_suffix(zone));
    let (clock, ahead_ms) = match utc {
        Some(clock) => (clock, 0),
        None => match text.rfind(['+', '-']) {
            Some(at) => (text[..at].trim_end(), parse_zone(&text[at..])?),
            None => (text, 0),
        },
    };
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    let with_seconds = if clock.len() == 5 { format!("{clock}:00") } else { clock.to_owned() };
    let [hours, minutes, seconds] = numbers(&with_seconds, ':')?;
    let is_fraction = !fraction.is_empty() && fraction.bytes().all(|byte| byte.is_ascii_digit());
    // A leap second counts as the first second of the next minute.
    if hours > 23 || minutes > 59 || seconds > 60 || !is_fraction {
        return None;
    }
    let fraction_ms: i64 = format!("{fraction:0<3}").get(..3)?.parse().ok()?;
    Some((hours * 60 + minutes) * MINUTE_MS + seconds * 1_000 + fraction_ms - ahead_ms)
}

/// `+01:00`, `+0100` or `+01`, in ms.
fn parse_zone(text: &str) -> Option<i64> {
    let (sign, digits) = text.split_at_checked(1)?;
    let digits = digits.replace(':', "");
    let is_number = matches!(digits.len(), 2 | 4) && digits.bytes().all(|byte| byte.is_ascii_digit());
    let number: i64 = format!("{digits:0<4}").parse().ok().filter(|_| is_number)?;
    let ms = (number / 100 * 60 + number % 100) * MINUTE_MS;
    Some(if sign == "-" { -ms } else { ms })
}

/// Three numbers without signs.
fn numbers(text: &str, separator: char) -> Option<[i64; 3]> {
    let number = |part: &str| part.parse().ok().filter(|_| part.bytes().all(|byte| byte.is_ascii_digit()));
    let numbers: Option<Vec<i64>> = text.split(separator).map(number).collect();
    numbers?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(json: &str) -> Option<Stamp> {
        serde_json::from_str::<Time>(json).ok().map(|time| time.0)
    }

    #[test]
    fn times_are_ms_seconds_or_dates() {
        // The numbers come from `date --date=... +%s%3N`.
        for (json, ms) in [
            ("1798761599123", 1_798_761_599_123),
            ("1798761599", 1_798_761_599_000),
            ("1798761599.123", 1_798_761_599_123),
            (r#""2026-12-31T23:59:59.123Z""#, 1_798_761_599_123),
            (r#""2027-01-01 00:59:59.123456+01""#, 1_798_761_599_123),
            (r#""2026-12-31T18:29:59-0530""#, 1_798_761_599_000),
            (r#""2026-12-31T23:59""#, 1_798_761_540_000),
            (r#""2026-12-31 23:59:59 UTC""#, 1_798_761_599_000),
            (r#""2027-01-01 00:59:59 +0100""#, 1_798_761_599_000),
            (r#""2024-02-29""#, 1_709_164_800_000),
            (r#""2000-03-01""#, 951_868_800_000),
            (r#""1970-01-01""#, 0),
        ] {
            assert_eq!(time(json), Some(ms), "{json}");
        }
    }

    #[test]
    fn times_come_back() {
        for ms in [0, 1, 999, 99_999_999_999, 100_000_000_000, 1_798_761_599_123] {
            let json = serde_json::to_string(&Time(ms)).expect("JSON");
            assert_eq!(time(&json), Some(ms), "{json}");
        }
    }

    #[test]
    fn what_is_no_time_is_refused() {
        for json in [
            "-1",
            "1e300",
            "null",
            "true",
            r#""tomorrow""#,
            r#""2026-02-29""#,
            r#""2026-13-01""#,
            r#""2026-12-31T24:00""#,
            r#""2026-12-31T23:59:59.Z""#,
            r#""2026-12-31T23:59+1""#,
            r#""2026-12-31x""#,
            r#""1969-12-31""#,
            r#""+026-12-31""#,
            r#""2026-12-3é""#,
        ] {
            assert_eq!(time(json), None, "{json}");
        }
    }

    #[test]
    fn lifetimes_are_seconds_or_durations() {
        let lifetime = |json: &str| serde_json::from_str::<Lifetime>(json).ok();
        assert_eq!(lifetime("1800"), Some(Lifetime(1_800_000)));
        assert_eq!(lifetime(r#""1h30m""#), Some(Lifetime(5_400_000)));
        assert_eq!(lifetime(&serde_json::to_string(&Lifetime(1_234)).expect("JSON")), Some(Lifetime(1_234)));
        assert_eq!((lifetime("-5"), lifetime(r#""30""#)), (None, None));
    }

    #[test]
    fn times_in_smaller_units_are_rejected_by_name() {
        for (number, unit) in [("1700000000000000", "microseconds"), ("1700000000000000000", "nanoseconds")] {
            assert!(serde_json::from_str::<Time>(number).expect_err("rejected").to_string().contains(unit));
        }
    }
}
