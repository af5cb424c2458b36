//! The nodes of the region as the configuration lists them, which of them this one is, and where it therefore listens.

use super::{Fault, Listen, forms, keys, places, source::Source};
use sojourn_core::{
    NodeId,
    region::{Addresses, Member},
};
use std::net::SocketAddr;

/// The list of members, and what it says about this node.
#[derive(Default)]
pub(super) struct Members {
    /// The nodes that found the region.
    pub founders: Vec<Member>,
    /// This node, if `members` has it.
    pub own: Option<Member>,
}

impl Source<'_> {
    pub(super) fn members(&self) -> Result<Members, Fault> {
        let given = self.0.iter().find_map(|texts| {
            ["members", "region.founders"].into_iter().find_map(|key| Some((key, texts.get(key)?.clone())))
        });
        let (is_given, joins) = (given.is_some(), self.is_given("join"));
        if joins && !is_given {
            // It hears of the others from a member. The default would have it look for one on its own machine.
            return Ok(Members::default());
        }
        let (key, text) = given.unwrap_or_else(|| ("members", self.text("members").unwrap_or_default()));
        let listed = places::members(&text).map_err(|mend| Fault::bad_value(key, &text, &mend))?;
        let has_numbers = listed.iter().all(|one| one.id.is_some());
        let members = places::numbered(listed);
        if !is_given {
            return Ok(Members { founders: members, own: None });
        }
        let own = self.own(&members, joins);
        if own.is_none() && !has_numbers && !joins {
            return Err(self.nobody(&members));
        }
        // The other form is about the founding alone, so that a node listens on the loopback unless it is told to do otherwise.
        let own = own.filter(|_| key == "members").cloned();
        // Numbers that follow from names are those of the founding.
        let founders = if joins && !has_numbers { Vec::new() } else { members };
        Ok(Members { founders, own })
    }

    /// This node among the members: by its name, by its number, or because there is no other.
    fn own<'a>(&self, members: &'a [Member], joins: bool) -> Option<&'a Member> {
        let (name, id) = (self.given("node.name"), self.given("node.id").and_then(|id| forms::number(id)).map(NodeId));
        let named = members.iter().filter(|member| Some(&member.name) == name);
        let named = named.min_by_key(|member| Some(member.id) != id);
        let numbered = members.iter().find(|member| Some(member.id) == id);
        // The only entry of a joining node may also be the founder, or the member that it joins through.
        let through = self.read("join", |text| places::with_port(text, places::PEERS_PORT));
        let has_own_address = self.is_given("node.addresses") || self.is_given("listen.peers");
        let is_other =
            |member: &Member| joins && (has_own_address || through.as_ref() == Some(&member.addresses.peers));
        let only = members.first().filter(|member| members.len() == 1 && name.is_none() && !is_other(member));
        named.or(numbered).or(only)
    }

    /// The error of a node that is none of the members.
    fn nobody(&self, members: &[Member]) -> Fault {
        let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        let names = names.join(", ");
        match self.text("node.name") {
            None => Fault::missing("node.name", &format!("set it to this node's entry in the member list: {names}")),
            Some(value) => {
                let mend =
                    format!("the members are {names}: add this node, or set `join` if the region is already running");
                Fault::bad_value("node.name", &value, &mend)
            }
        }
    }

    /// Where the node listens: as configured, or else where others look for it, or else on the loopback.
    pub(super) fn listens(&self, own: Option<&Addresses>) -> Listen {
        let at = |key: &'static str, reached: Option<&String>| {
            let default = || keys::find(key).and_then(|known| known.default?.parse().ok());
            let usual = reached.and_then(|reached| places::listens_for(reached)).or_else(default);
            let usual = usual.unwrap_or_else(|| SocketAddr::from(([127, 0, 0, 1], 0)));
            self.given(key).and_then(|text| places::listener(text, usual)).unwrap_or(usual)
        };
        Listen {
            grpc: at("listen.grpc", own.map(|own| &own.grpc)),
            resp: at("listen.resp", own.map(|own| &own.resp)),
            http: at("listen.http", own.map(|own| &own.http)),
            peers: at("listen.peers", own.map(|own| &own.peers)),
        }
    }
}
