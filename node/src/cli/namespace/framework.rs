//! `--framework`: the settings that a web framework needs with its default serializer.

use crate::cli::output;
use clap::{Args, ValueEnum};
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
}

impl FrameworkArgs {
    /// Adds the framework's settings to those that were given, and prints them.
    pub fn complete(self, mut settings: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let user_path = match self.framework {
            None => return settings,
            Some(Framework::Express) => "passport.user",
            Some(Framework::Django) => "_auth_user_id",
            Some(Framework::Flask) => "_user_id",
            // The guard's name, and the SHA-1 of its class name.
            Some(Framework::Laravel) => "login_web_59ba36addc2b2f9401580f014c7f58ea4e30989d",
            Some(Framework::Php) => "user_id",
        };
        let flags =
            [("fields", "auto"), ("user_path", user_path), ("after_destroy", "anonymous")].map(|(name, value)| {
                format!(
                    "--{} {}",
                    name.replace('_', "-"),
                    settings.entry(name.to_owned()).or_insert_with(|| value.to_owned())
                )
            });
        output::say(&format!("Settings for this framework: {}\n", flags.join(" ")));
        settings
    }
}
