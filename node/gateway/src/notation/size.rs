//! Sizes such as `100KiB`, in bytes.

const UNITS: [(&str, u64); 5] = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

/// Reads `100KiB`, `1.5GiB`, `1Gi` as in Kubernetes, `4096`, `4096B`; `None` if the text is not a size. `1G` and `1GB` are none,
/// because programs disagree on what they mean.
pub fn parse_size(text: &str) -> Option<u64> {
    let digits = text.find(|letter: char| !letter.is_ascii_digit() && letter != '.').unwrap_or(text.len());
    let (number, unit) = (&text[..digits], text[digits..].trim_start());
    let is_named =
        |name: &str| name.eq_ignore_ascii_case(unit) || name.trim_end_matches('B').eq_ignore_ascii_case(unit);
    let unit = u128::from(UNITS.iter().find(|(name, _)| is_named(name))?.1);
    let (whole, fraction) = number.split_once('.').filter(|_| unit > 1).unwrap_or((number, "0"));
    let part = fraction.parse::<u64>().ok().zip(10_u128.checked_pow(u32::try_from(fraction.len()).ok()?));
    let part = part.map(|(digits, scale)| u128::from(digits) * unit / scale)?;
    u64::try_from(u128::from(whole.parse::<u64>().ok()?) * unit + part).ok()
}

/// The exact size. [`parse_size`] reads it back.
pub fn show_size(bytes: u64) -> String {
    let exact = UNITS.iter().find(|(_, unit)| bytes >= *unit && bytes.is_multiple_of(*unit));
    exact.map_or_else(|| "0".to_owned(), |(name, unit)| format!("{}{name}", bytes / unit))
}

/// The rounded size, for people.
pub fn about_bytes(bytes: u64) -> String {
    match UNITS.iter().find(|(_, unit)| bytes >= *unit) {
        Some((name, unit)) if *unit > 1 => format!("{:.1} {name}", bytes as f64 / *unit as f64),
        Some(_) | None => format!("{bytes} B"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_reads_back() {
        for (bytes, text) in [(0, "0"), (1, "1B"), (102_400, "100KiB"), (1 << 20, "1MiB"), (1_025, "1025B")] {
            assert_eq!(show_size(bytes), text);
            assert_eq!(parse_size(text), Some(bytes));
        }
        assert_eq!((parse_size("4096"), parse_size("50 kib")), (Some(4_096), Some(51_200)));
        for (text, bytes) in [("1Gi", 1 << 30), ("512Mi", 512 << 20), ("1.5GiB", 3 << 29), ("0.25 Ki", 256)] {
            assert_eq!(parse_size(text), Some(bytes), "{text}");
        }
    }

    #[test]
    fn what_is_no_size_is_refused() {
        for text in [
            "",
            "KiB",
            "1KB",
            "1G",
            "1.5",
            "1.MiB",
            "1.2.3MiB",
            "-1",
            "99999999999999999999B",
            "18446744073709551615KiB",
        ] {
            assert_eq!(parse_size(text), None, "{text:?}");
        }
    }

    #[test]
    fn people_read_one_decimal() {
        for (bytes, text) in [(0, "0 B"), (512, "512 B"), (1_536, "1.5 KiB"), (5 << 30, "5.0 GiB")] {
            assert_eq!(about_bytes(bytes), text);
        }
    }
}
