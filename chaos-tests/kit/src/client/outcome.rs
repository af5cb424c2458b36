//! What a Redis error says about the write that it answers. Oracles allow a failed write to take effect only if its error admits that.

/// The releases whose errors a client may get.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Wording {
    /// From 0.7.0 on, a write that may have been applied gets an error that says so.
    #[default]
    Explicit,
    /// Earlier releases document that any `-NOREPLICAS` and `-CLUSTERDOWN` leaves the outcome open, unless it ends in `(not applied)`.
    Legacy,
}

impl Wording {
    /// That of the program that prints this for `--version`, such as `sojourn 0.6.0 (8cf9988)`.
    pub fn of_version(version: &str) -> Self {
        let minor = version.strip_prefix("sojourn 0.").and_then(|rest| rest.split('.').next()?.parse::<u32>().ok());
        if minor.is_some_and(|minor| minor < 7) { Self::Legacy } else { Self::Explicit }
    }

    /// Whether a write that was answered with this error may have been applied, or may still be.
    pub fn may_be_applied(self, error: &str) -> bool {
        let has_any = |parts: [&str; 2]| parts.iter().any(|part| error.contains(part));
        has_any(["(outcome unknown)", "durable in its own region"])
            || self == Self::Legacy && has_any(["NOREPLICAS", "CLUSTERDOWN"]) && !error.contains("(not applied)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_means_not_applied_unless_it_says_otherwise() {
        for (error, explicit, legacy) in [
            ("INDOUBT shard 1 has no leader (outcome unknown)", true, true),
            ("CLUSTERDOWN shard 1 has no leader (outcome unknown)", true, true),
            ("NOREPLICAS the write is durable in its own region, but", true, true),
            ("CLUSTERDOWN shard 1 has no leader", false, true),
            ("CLUSTERDOWN shard 1 has no leader (not applied)", false, false),
            ("TRYAGAIN overloaded: command not executed", false, false),
            ("ERR the session was destroyed", false, false),
        ] {
            let verdicts = [Wording::Explicit, Wording::Legacy].map(|wording| wording.may_be_applied(error));
            assert_eq!(verdicts, [explicit, legacy], "{error}");
        }
    }

    #[test]
    fn only_known_earlier_releases_get_the_benefit_of_the_doubt() {
        assert_eq!(Wording::of_version("sojourn 0.6.0 (8cf9988)"), Wording::Legacy);
        for version in ["sojourn 0.7.0", "sojourn 0.10.1", "sojourn 1.0.0", ""] {
            assert_eq!(Wording::of_version(version), Wording::Explicit);
        }
    }
}
