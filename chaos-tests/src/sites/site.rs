//! Installs and starts the applications. Each has `POST /login`, `GET /` and `POST /logout`.

use super::Setup;
use crate::examples::{copy_of, install_npm, install_pip, start};
use anyhow::Context;
use parking_lot::{Condvar, Mutex};
use sojourn_test_kit::{Child, Launch, Request, Response, installed};
use std::net::SocketAddr;

/// A PHP process serves one request at a time. So many outlast a failover at 300 requests a second.
const PHP_WORKERS: usize = 64;

/// A web framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Framework {
    /// express-session.
    Express,
    /// @fastify/session.
    Fastify,
    /// Sessions in Django's Redis cache.
    Django,
    /// Better Auth with Redis as its secondary storage.
    BetterAuth,
    /// phpredis with session locking.
    Php,
}

impl Framework {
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
        let directory = copy_of("chaos-tests/tests/real/sites")?;
        let node = |script: &str| {
            install_npm(&installed("npm")?, &directory)?;
            anyhow::Ok(Launch::new(&name, installed("node")?, &directory).arguments([script]))
        };
        match self {
            Self::Express => node("express.js"),
            Self::Fastify => node("fastify.js"),
            Self::BetterAuth => node("better-auth.js"),
            Self::Django => {
                let python = install_pip(&installed("python3")?, &directory)?;
                Ok(Launch::new(name, python, &directory).arguments(["django_site.py"]))
            }
            Self::Php => {
                installed("php")?;
                Ok(Launch::new(name, "sh", &directory).arguments(["-c", "exec php -q -S 127.0.0.1:$PORT index.php"]))
            }
        }
    }
}

/// A running application; it ends when this is dropped.
pub struct Site {
    processes: Vec<(SocketAddr, Child)>,
    /// As in PHP-FPM, a request goes to a worker that is idle.
    idle: Mutex<Vec<SocketAddr>>,
    freed: Condvar,
}

impl Site {
    /// Starts it for the store with these nodes. `place` distinguishes its log from those of others.
    ///
    /// # Errors
    /// It cannot be installed, or does not start.
    pub fn start(
        Setup { framework, connections, .. }: Setup,
        place: &str,
        nodes: &[SocketAddr],
    ) -> anyhow::Result<Self> {
        let urls = Vec::from_iter(nodes.iter().map(|node| format!("redis://{node}")));
        let started = (0..if framework == Framework::Php { PHP_WORKERS } else { 1 }).map(|number| {
            let launch = framework.launch(format!("{framework:?}-{place}-{number}"))?;
            let launch = launch.variable("REDIS_URL", &urls[0]).variable("SOJOURN_NODES", urls.join(","));
            start(launch.variable("CONNECTIONS", format!("{connections:?}")))
        });
        let processes = started.collect::<anyhow::Result<Vec<_>>>()?;
        let idle = Mutex::new(processes.iter().map(|(address, _)| *address).collect());
        Ok(Self { processes, idle, freed: Condvar::new() })
    }

    pub(super) fn send(&self, request: &Request<'_>) -> anyhow::Result<Response> {
        if let [(only, _)] = self.processes[..] {
            return request.ask(only);
        }
        let mut idle = self.idle.lock();
        self.freed.wait_while(&mut idle, |idle| idle.is_empty());
        let worker = idle.pop().context("no idle worker")?;
        drop(idle);
        let response = request.ask(worker);
        self.idle.lock().push(worker);
        self.freed.notify_one();
        response
    }

    /// The end of its first log.
    pub fn tail(&self) -> String {
        self.processes[0].1.tail()
    }
}
