//! What the readers of pickle, Marshal and Java's serialization build. These formats refer back to earlier objects, so a path cannot
//! be followed by skipping bytes.

use super::{Found, ids, java, path::Node};
use std::borrow::Cow;

/// Bounds the memory for one value. No value within the default `size_max` has more items.
pub(super) const ITEMS_MAX: usize = 1 << 20;

/// Bounds the stack of the readers that recurse. Anything deeper is unreadable, which a revocation reports.
pub(super) const DEPTH_MAX: usize = 128;

/// Enough for a usual session, whose vectors then never grow.
pub(super) const CAPACITY: usize = 64;

#[derive(Clone, Copy)]
pub(super) enum Value<'a> {
    Text(&'a [u8]),
    /// In Java's modified UTF-8.
    JavaText(&'a [u8]),
    Integer(i64),
    /// Little-endian, in two's complement.
    Signed(&'a [u8]),
    /// Whether it is negative, and its little-endian magnitude.
    Magnitude(bool, &'a [u8]),
    Flag(bool),
    Null,
    /// A map, list or object, by a number that its reader chooses.
    Container(usize),
    /// A class, by its name.
    Class(&'a [u8]),
    Other,
}

/// A member of a container. Those of lists have no key.
struct Member<'a> {
    container: usize,
    key: Option<Value<'a>>,
    value: Value<'a>,
}

pub(super) struct Graph<'a> {
    pub root: Value<'a>,
    /// One flat list, so that neither nesting nor cycles matter.
    members: Vec<Member<'a>>,
    /// The class name of each container that is an object.
    pub classes: Vec<(usize, &'a [u8])>,
    /// Objects whose attributes are the members of another container.
    pub states: Vec<(usize, usize)>,
}

impl<'a> Graph<'a> {
    pub fn new() -> Self {
        Self { root: Value::Null, members: Vec::with_capacity(CAPACITY), classes: Vec::new(), states: Vec::new() }
    }

    pub fn add(&mut self, container: usize, key: Option<Value<'a>>, value: Value<'a>) -> Option<()> {
        (self.members.len() < ITEMS_MAX).then(|| self.members.push(Member { container, key, value }))
    }

    pub fn root(&self) -> Place<'_, 'a> {
        Place { graph: self, value: self.root }
    }
}

/// A value in a graph.
#[derive(Clone, Copy)]
pub(super) struct Place<'g, 'a> {
    graph: &'g Graph<'a>,
    pub value: Value<'a>,
}

impl<'g, 'a> Place<'g, 'a> {
    fn id(self) -> Option<usize> {
        if let Value::Container(id) = self.value { Some(id) } else { None }
    }

    pub fn is_container(self) -> bool {
        self.id().is_some()
    }

    pub fn class(self) -> Option<&'a [u8]> {
        let id = self.id()?;
        self.graph.classes.iter().find(|(object, _)| *object == id).map(|(_, name)| *name)
    }

    fn members(self) -> impl Iterator<Item = &'g Member<'a>> {
        let id = self.id();
        let state = self.graph.states.iter().find(|(object, _)| Some(*object) == id).map(|(_, state)| *state);
        self.graph.members.iter().filter(move |member| [id, state].contains(&Some(member.container)))
    }

    pub fn get(self, name: &str) -> Option<Self> {
        let named = self.members().find(|member| match member.key {
            Some(Value::Text(key) | Value::JavaText(key)) => key == name.as_bytes(),
            Some(Value::Integer(number)) => name.parse() == Ok(number),
            _ => false,
        });
        let member = named.or_else(|| self.members().filter(|member| member.key.is_none()).nth(name.parse().ok()?))?;
        Some(Self { value: member.value, ..self })
    }

    fn integer(self, name: &str) -> Option<i64> {
        if let Value::Integer(number) = self.get(name)?.value { Some(number) } else { None }
    }

    fn scalar(self) -> Found {
        match self.value {
            Value::Text(text) => Found::Text(text.into()),
            Value::JavaText(text) => Found::Text(java::to_utf8(text).into()),
            Value::Integer(number) => Found::display(number),
            Value::Signed(bytes) => ids::signed_integer(bytes),
            Value::Magnitude(is_negative, bytes) => ids::integer(is_negative, bytes.iter().rev().copied()),
            Value::Flag(flag) => Found::scalar(flag),
            Value::Null => Found::Nothing,
            Value::Container(_) if self.class().is_none() && self.members().next().is_none() => Found::Nothing,
            Value::Container(_) | Value::Class(_) | Value::Other => Found::Object,
        }
    }

    /// What an object stands for, if its class is one that holds an id.
    fn wrapped(self) -> Option<Found> {
        match self.class()? {
            b"UUID" => {
                let Found::Text(digits) = self.get("int")?.scalar() else { return None };
                std::str::from_utf8(&digits).ok()?.parse().ok().map(ids::uuid)
            }
            b"java.util.UUID" => {
                let half = |name| self.integer(name).map(|bits| u128::from(bits.cast_unsigned()));
                Some(ids::uuid(half("mostSigBits")? << 64 | half("leastSigBits")?))
            }
            b"java.lang.Long" | b"java.lang.Integer" | b"java.lang.Short" | b"java.lang.Boolean" => {
                Some(self.get("value")?.scalar())
            }
            b"java.math.BigInteger" => {
                let magnitude = self.get("magnitude")?.text()?;
                Some(ids::integer(self.integer("signum")? < 0, magnitude.iter().copied()))
            }
            b"org.springframework.security.core.context.SecurityContextImpl" => self.principal_name(),
            _ => None,
        }
    }

    /// What Spring Security's `Authentication.getName` returns for its own kinds of principal.
    fn principal_name(self) -> Option<Found> {
        let authentication = self.get("authentication")?;
        if let Value::Null = authentication.value {
            return Some(Found::Nothing);
        }
        let principal = authentication.get("principal")?;
        let name = match principal.get("nameAttributeKey").and_then(Node::text) {
            // An OAuth 2 user, whose attributes are in an unmodifiable view of a map.
            Some(key) => principal.get("attributes")?.get("m")?.get(std::str::from_utf8(&key).ok()?)?,
            None => principal.get("username").unwrap_or(principal),
        };
        let found = match name.class() {
            Some(b"java.lang.Long" | b"java.lang.Integer") => name.get("value")?.scalar(),
            _ => name.scalar(),
        };
        matches!(found, Found::Text(_)).then_some(found)
    }
}

impl<'a> Node<'a> for Place<'_, 'a> {
    fn member(self, name: &str) -> Option<Option<Self>> {
        // Only its own class can decode such an object.
        if let Value::Other = self.value { None } else { Some(self.get(name)) }
    }

    fn text(self) -> Option<Cow<'a, [u8]>> {
        match self.value {
            Value::Text(text) => Some(text.into()),
            Value::JavaText(text) => Some(java::to_utf8(text)),
            _ => None,
        }
    }

    fn found(self) -> Option<Found> {
        Some(self.wrapped().unwrap_or_else(|| self.scalar()))
    }
}
