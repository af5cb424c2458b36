//! Where web frameworks keep their sessions and users, with their default settings and serializers.

/// What `--framework` sets, and how `namespace check` recognizes the framework.
#[derive(Debug, PartialEq, Eq)]
pub struct Framework {
    /// The value of `--framework`.
    pub name: &'static str,
    /// The setting of that name.
    pub user_path: &'static str,
    /// The patterns of its default keys. Empty for the presets of 0.6.0, under which every key is a session.
    pub session_keys: &'static str,
    /// The patterns of other keys that it keeps among its sessions, each after `,!`.
    pub excluded_keys: &'static str,
    /// What to check or change in the application.
    pub advice: &'static [&'static str],
    pub(super) key_shape: KeyShape,
}

/// Where the session id begins in a key, whatever prefix an application has chosen.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum KeyShape {
    /// After the last colon.
    LastSegment,
    /// After one of these texts, or else after the last colon.
    After(&'static [&'static str]),
    /// After this text. Cached values often have the same user path, so other keys do not count.
    OnlyAfter(&'static str),
    /// This many characters before the end.
    Last(usize),
}

impl Framework {
    /// The framework with this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        FRAMEWORKS.iter().find(|framework| framework.name == name)
    }
}

/// Whether a user at `path` shows that the key `id` is a session, and no cached value that mentions a user.
pub fn suggests_session(id: &[u8], path: &str) -> bool {
    let is_own = |known: &Framework| known.user_path == path && !matches!(known.key_shape, KeyShape::OnlyAfter(_));
    FRAMEWORKS.iter().any(is_own) || id.windows(4).any(|part| part.eq_ignore_ascii_case(b"sess"))
}

const STRICT_MODE: &str = "Set session.use_strict_mode = 1 in php.ini. Otherwise PHP reuses an ended session's id, and its user cannot log in for an hour.";
const REMEMBER_ME: &str =
    "A \"remember me\" cookie logs its device in again: change the user's remember token when you end sessions.";

/// All frameworks.
pub const FRAMEWORKS: &[Framework] = &[
    Framework {
        name: "express",
        user_path: "passport.user",
        session_keys: "",
        excluded_keys: "",
        advice: &["Revoke users by the id that passport.serializeUser stores."],
        key_shape: KeyShape::LastSegment,
    },
    Framework {
        name: "django",
        user_path: "_auth_user_id",
        session_keys: "",
        excluded_keys: "",
        advice: &["Revoke users by their primary key."],
        key_shape: KeyShape::After(&["django.contrib.sessions.cache"]),
    },
    Framework {
        name: "flask",
        user_path: "_user_id",
        session_keys: "",
        excluded_keys: "",
        advice: &["Call app.session_interface.regenerate(session) at each login and logout.", REMEMBER_ME],
        key_shape: KeyShape::LastSegment,
    },
    Framework {
        name: "laravel",
        // The guard's name, and the SHA-1 of its class name.
        user_path: "login_web_59ba36addc2b2f9401580f014c7f58ea4e30989d",
        session_keys: "",
        excluded_keys: "",
        advice: &["Call session()->regenerate() at login, and session()->invalidate() at logout.", REMEMBER_ME],
        key_shape: KeyShape::Last(40),
    },
    Framework {
        name: "php",
        user_path: "user_id",
        session_keys: "",
        excluded_keys: ",!*_LOCK",
        advice: &[STRICT_MODE, "Call session_regenerate_id(true) at login, and session_destroy() at logout."],
        key_shape: KeyShape::OnlyAfter("PHPREDIS_SESSION:"),
    },
    Framework {
        name: "rails",
        user_path: "warden.user.user.key.0.0",
        // Rack puts `2::` before the hash of an id.
        session_keys: "2::*,*:2::*,session:*",
        excluded_keys: "",
        advice: &[
            "Revoke users by their primary key. For a Devise scope such as admin, use the path warden.user.admin.key.0.0.",
            "A \"remember me\" cookie logs its device in again unless the password has changed: call forget_me! when you end sessions.",
        ],
        key_shape: KeyShape::After(&["2::"]),
    },
    Framework {
        name: "symfony",
        user_path: "_sf2_attributes._security_main",
        session_keys: "sf_s*,PHPREDIS_SESSION:*",
        excluded_keys: ",!*_LOCK",
        advice: &[
            "Revoke users by their property id, or by username if they have none. For another property, add it to the path: .user.email",
            REMEMBER_ME,
        ],
        key_shape: KeyShape::After(&["sf_s"]),
    },
    Framework {
        name: "spring",
        user_path: "sessionAttr:SPRING_SECURITY_CONTEXT",
        session_keys: "*:sessions:*",
        excluded_keys: ",!*:sessions:expires:*",
        advice: &["Revoke users by their principal's name."],
        key_shape: KeyShape::LastSegment,
    },
    Framework {
        name: "better-auth",
        user_path: "session.userId",
        // Some of its other keys may be as long as a token.
        session_keys: "?{32},*auth:?{32}",
        excluded_keys: ",!*active-sessions-*,!*verification:*",
        advice: &[
            "Leave session.storeSessionInDatabase and session.cookieCache off: each keeps a copy of the session that Sojourn cannot end.",
        ],
        key_shape: KeyShape::Last(32),
    },
    Framework {
        name: "authjs",
        user_path: "userId",
        session_keys: "*user:session:*",
        excluded_keys: ",!*:by-user-id:*",
        advice: &["Keep session.strategy at \"database\": Sojourn cannot end a JWT."],
        key_shape: KeyShape::OnlyAfter("user:session:"),
    },
];
