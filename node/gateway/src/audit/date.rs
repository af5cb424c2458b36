//! Times as people read them.

use time::{Duration, OffsetDateTime};

/// A time in ms since the Unix epoch as `2026-12-31T23:59:59.123Z` (RFC 3339).
pub fn rfc3339(ms: u64) -> String {
    let at = OffsetDateTime::UNIX_EPOCH.saturating_add(Duration::milliseconds(i64::try_from(ms).unwrap_or(i64::MAX)));
    let (hours, minutes, seconds, ms) = at.to_hms_milli();
    format!("{}T{hours:02}:{minutes:02}:{seconds:02}.{ms:03}Z", at.date())
}

#[cfg(test)]
mod tests {
    use super::rfc3339;

    #[test]
    fn dates_are_those_of_the_calendar() {
        // The numbers come from `date --date=... +%s%3N`.
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_868_799_999, "2000-02-29T23:59:59.999Z"),
            (951_868_800_000, "2000-03-01T00:00:00.000Z"),
            (1_709_164_800_000, "2024-02-29T00:00:00.000Z"),
            (1_798_761_599_123, "2026-12-31T23:59:59.123Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
        ] {
            assert_eq!(rfc3339(ms), text);
        }
    }
}
