//! Reads and changes the settings of a namespace's policy by name.

use super::settings::SETTINGS;
use sojourn_core::policy::Policy;

/// A setting of a policy.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// Its name. The command-line flag has dashes instead of underscores.
    pub name: &'static str,
    /// The placeholder for its value in help texts.
    pub value: &'static str,
    /// Its help text.
    pub help: &'static str,
    /// The accepted values, in words for error messages.
    pub form: &'static str,
    /// Returns its value in a policy as text that `set` can read back.
    pub show: fn(&Policy) -> String,
    /// Changes its value in a policy; `None` if the text is not an accepted value.
    pub(super) set: fn(&mut Policy, &str) -> Option<()>,
}

/// Why a setting was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// No setting of that name.
    #[error("unknown setting `{name}`{}", suggestion.map(|near| format!("; did you mean `{near}`?")).unwrap_or_default())]
    Unknown {
        /// The given name.
        name: String,
        /// The most similar name of a setting, if one is similar enough.
        suggestion: Option<&'static str>,
    },
    /// The value is not accepted.
    #[error("invalid value {value:?} for `{name}`: expected {form}")]
    BadValue {
        /// The setting's name.
        name: &'static str,
        /// The given value.
        value: String,
        /// The accepted values, in words.
        form: &'static str,
    },
}

/// Sets the setting called `name` to `value`.
///
/// # Errors
/// There is no setting of that name, or the value is not accepted.
pub fn change(policy: &mut Policy, name: &str, value: &str) -> Result<(), SettingError> {
    let Some(setting) = SETTINGS.iter().find(|setting| setting.name == name) else {
        let near = SETTINGS.iter().map(|setting| (strsim::jaro_winkler(setting.name, name), setting.name));
        let near = near.filter(|(likeness, _)| *likeness >= 0.7).max_by(|left, right| left.0.total_cmp(&right.0));
        return Err(SettingError::Unknown { name: name.to_owned(), suggestion: near.map(|(_, name)| name) });
    };
    let refused = || SettingError::BadValue { name: setting.name, value: value.to_owned(), form: setting.form };
    (setting.set)(policy, value).ok_or_else(refused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_reads_back_what_it_shows() {
        let mut changed = Policy::default();
        for (name, value) in [
            ("idle_timeout", "30m"),
            ("idle_timeout_max", "1d"),
            ("touch_interval", "never"),
            ("after_destroy", "refuse"),
            ("size_warn", "10KiB"),
            ("max_sessions", "1000"),
            ("max_bytes", "10GiB"),
            ("max_sessions_per_user", "5"),
            ("session_eviction", "lru"),
            ("max_lifetime", "12h"),
            ("db", "3"),
            ("session_keys", "sess:?{32},!*_LOCK"),
            ("fields", "json"),
            ("user_path", "passport.user"),
            ("guest_ids", "0,-1,anonymous"),
            ("label_paths", "plan=plan,role=user.role"),
            ("redact", "password,creditCard"),
            ("foreign_ids", "false"),
            ("ack", "geo"),
            ("logout_ack", "users"),
            ("logout_ack", "local"),
            ("consistency", "local"),
            ("reads", "home"),
            ("wait_fresh", "20ms"),
            ("travel", "true"),
            ("stay", "area"),
            ("abroad", "refuse"),
            ("concurrent_saves", "merge"),
            ("compress", "true"),
            ("seal", "true"),
        ] {
            change(&mut changed, name, value).expect(name);
            let setting = SETTINGS.iter().find(|setting| setting.name == name).expect("known");
            assert_eq!((setting.show)(&changed), value, "{name}");
        }
        for policy in [changed, Policy::default()] {
            let mut copy = Policy { password_hash: policy.password_hash.clone(), ..Policy::default() };
            for setting in SETTINGS {
                change(&mut copy, setting.name, &(setting.show)(&policy)).expect(setting.name);
            }
            assert_eq!(copy, policy);
        }
    }

    #[test]
    fn refusals_name_the_setting_and_the_mend() {
        let mut policy = Policy::default();
        let error = change(&mut policy, "idle_timout", "30m").expect_err("unknown").to_string();
        assert!(error.contains("did you mean `idle_timeout`"), "{error}");
        let error = change(&mut policy, "idle_timeout", "30").expect_err("no unit").to_string();
        assert!(error.contains("invalid value \"30\" for `idle_timeout`") && error.contains("30m"), "{error}");
        assert_eq!(policy, Policy::default());
    }
}
