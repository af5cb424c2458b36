//! `--framework`: the settings that a web framework needs with its default serializer.

use crate::cli::output;
use clap::{Args, ValueEnum};
use sojourn_cluster::backend::formats::frameworks;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, Args)]
pub struct FrameworkArgs {
    /// Choose the settings that find this framework's users and protect their logouts. Other flags take precedence
    #[arg(long, value_enum)]
    framework: Option<Framework>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Framework {
    /// express-session with Passport
    Express,
    /// django.contrib.auth with the cache session backend
    Django,
    /// Flask-Login with Flask-Session
    #[value(alias = "flask-login")]
    Flask,
    /// Laravel's `web` guard with the Redis session driver
    Laravel,
    /// PHP's own sessions, with the user in the variable `user_id`
    Php,
    /// Rails with Devise's scope `user`, and redis-actionpack
    #[value(alias = "devise")]
    Rails,
    /// Symfony's firewall `main`, with RedisSessionHandler or phpredis
    Symfony,
    /// Spring Session with Spring Security
    #[value(alias = "spring-session")]
    Spring,
    /// Better Auth with a secondary storage
    BetterAuth,
    /// Auth.js with the Unstorage or Upstash Redis adapter
    #[value(alias = "auth.js", alias = "next-auth")]
    Authjs,
}

impl Framework {
    fn preset(self) -> Option<&'static frameworks::Framework> {
        frameworks::Framework::named(self.to_possible_value()?.get_name())
    }
}

impl FrameworkArgs {
    /// Adds the framework's settings to those that were given, and prints them.
    pub fn complete(self, mut settings: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let Some(preset) = self.framework.and_then(Framework::preset) else { return settings };
        let keys = format!("{}{}", preset.session_keys, preset.excluded_keys);
        let keys = (!preset.session_keys.is_empty()).then_some(("session_keys", keys.as_str()));
        let wanted = [("fields", "auto"), ("user_path", preset.user_path), ("after_destroy", "anonymous")];
        let chosen =
            Vec::from_iter(wanted.into_iter().chain(keys).map(|(name, value)| {
                (name, settings.entry(name.to_owned()).or_insert_with(|| value.to_owned()).clone())
            }));
        output::say(&format!("Settings for this framework: {}\n", flags(chosen)));
        preset.advice.iter().for_each(|advice| output::say(&format!("{advice}\n")));
        settings
    }
}

/// Settings as they are typed in a shell.
pub fn flags(settings: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let flags = settings.into_iter().map(|(name, value)| {
        let (name, value) = (name.as_ref().replace('_', "-"), value.as_ref());
        if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:".contains(&byte)) {
            format!("--{name} {value}")
        } else {
            format!("--{name} '{}'", value.replace('\'', r"'\''"))
        }
    });
    Vec::from_iter(flags).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_framework_has_its_preset() {
        let presets = Vec::from_iter(Framework::value_variants().iter().map(|framework| framework.preset()));
        assert_eq!(presets, Vec::from_iter(frameworks::FRAMEWORKS.iter().map(Some)));
    }
}
