//! Installs and starts the applications. Each has `POST /login`, `GET /` and `POST /logout`.

use crate::examples::{copy_from, install_npm, install_pip, start};
use anyhow::Context;
use sojourn_test_kit::{Child, Launch, tool};
use std::net::SocketAddr;

/// A web framework with its usual Redis session store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Framework {
    /// express-session with connect-redis.
    Express,
    /// @fastify/session with connect-redis.
    Fastify,
    /// Sessions in Django's Redis cache.
    Django,
    /// Better Auth with Redis as its secondary storage.
    BetterAuth,
    /// phpredis with session locking.
    Php,
}

impl Framework {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Express, Self::Fastify, Self::Django, Self::BetterAuth, Self::Php];

    /// Its name in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Express => "Express",
            Self::Fastify => "Fastify",
            Self::Django => "Django",
            Self::BetterAuth => "Better Auth",
            Self::Php => "PHP with locking",
        }
    }

    /// Installs its packages, and says how to start a process whose log has this name.
    fn launch(self, name: String) -> anyhow::Result<Launch> {
        let needed =
            |name: &str| tool(name).with_context(|| format!("{name} is not installed: run .ci/install --full"));
        let directory = copy_from("chaos-tests/tests/real", "sites")?;
        let node = |script: &str| {
            install_npm(&needed("npm")?, &directory)?;
            anyhow::Ok(Launch::new(&name, needed("node")?, &directory).arguments([script]))
        };
        match self {
            Self::Express => node("express.js"),
            Self::Fastify => node("fastify.js"),
            Self::BetterAuth => node("better-auth.js"),
            Self::Django => {
                let python = install_pip(&needed("python3")?, &directory)?;
                Ok(Launch::new(name, python, &directory).arguments(["django_site.py"]))
            }
            Self::Php => {
                needed("php")?;
                Ok(Launch::new(name, "sh", &directory).arguments(["-c", "exec php -q -S 127.0.0.1:$PORT index.php"]))
            }
        }
    }
}

/// A running application; it ends when this is dropped.
pub struct Site(Vec<(SocketAddr, Child)>);

impl Site {
    /// Starts it for the store at `redis`. `place` distinguishes its log from those of others.
    ///
    /// # Errors
    /// It cannot be installed, or does not start.
    pub fn start(framework: Framework, place: &str, redis: SocketAddr) -> anyhow::Result<Self> {
        // A PHP process serves one request at a time.
        let processes = if framework == Framework::Php { super::USERS } else { 1 };
        let launch = |number| framework.launch(format!("{framework:?}-{place}-{number}"));
        let started =
            (0..processes).map(|number| start(launch(number)?.variable("REDIS_URL", format!("redis://{redis}"))));
        started.collect::<anyhow::Result<_>>().map(Self)
    }

    /// Where the user with this number is served.
    pub(super) fn address(&self, user: usize) -> SocketAddr {
        self.0[user % self.0.len()].0
    }

    /// The end of its first log.
    pub fn tail(&self) -> String {
        self.0[0].1.tail()
    }
}
