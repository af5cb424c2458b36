//! The combinations of framework, client and namespace settings that are measured.

use super::Framework;
use std::fmt;

/// How an application reaches its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Connections {
    /// Through the Node package.
    Package,
    /// One connection for each request in progress.
    Pool,
    /// One connection for all.
    Shared,
}

/// One such combination.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The application.
    pub framework: Framework,
    /// Its client.
    pub connections: Connections,
    consistency: &'static str,
    logout_ack: &'static str,
}

impl Setup {
    /// The recommended setup of each framework, and the alternatives for Express.
    pub const ALL: [Self; 8] = [
        Self::new(Framework::Express, Connections::Package),
        Self::new(Framework::Express, Connections::Pool),
        Self::new(Framework::Express, Connections::Shared),
        Self { consistency: "local", logout_ack: "local", ..Self::new(Framework::Express, Connections::Shared) },
        Self::new(Framework::Fastify, Connections::Package),
        Self { consistency: "local", ..Self::new(Framework::BetterAuth, Connections::Pool) },
        Self::new(Framework::Django, Connections::Pool),
        Self { consistency: "local", ..Self::new(Framework::Php, Connections::Pool) },
    ];

    const fn new(framework: Framework, connections: Connections) -> Self {
        Self { framework, connections, consistency: "strong", logout_ack: "geo" }
    }

    pub(super) fn settings(self) -> [(&'static str, &'static str); 2] {
        [("consistency", self.consistency), ("logout_ack", self.logout_ack)]
    }

    /// What the same application would use with Redis.
    pub(super) fn for_redis(self) -> Self {
        Self { connections: Connections::Shared, ..self }
    }
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let connections = match self.connections {
            Connections::Package => "Node package",
            Connections::Pool => "pool",
            Connections::Shared => "one connection",
        };
        write!(f, "{}, {connections}, {}", self.framework.name(), self.consistency)
    }
}
