//! Ruby's Marshal in version 4.8, as redis-store writes it. Source: Ruby's `doc/marshal.rdoc`.

use super::{
    Input,
    graph::{CAPACITY, DEPTH_MAX, Graph, ITEMS_MAX, Value},
};

const MAGIC: &[u8] = b"\x04\x08";

pub(super) fn read(value: &[u8]) -> Option<Graph<'_>> {
    let (input, objects) = (Input(value.strip_prefix(MAGIC)?), Vec::with_capacity(CAPACITY));
    let mut reader = Reader { input, graph: Graph::new(), objects, symbols: Vec::new() };
    reader.graph.root = reader.value(0)?;
    // Rails's cache store wraps the session.
    if reader.graph.root().class() == Some(b"ActiveSupport::Cache::Entry") {
        reader.graph.root = reader.graph.root().get("value")?.value;
    }
    reader.input.0.is_empty().then_some(reader.graph)
}

struct Reader<'a> {
    input: Input<'a>,
    graph: Graph<'a>,
    /// What links refer to, by number.
    objects: Vec<Value<'a>>,
    symbols: Vec<Value<'a>>,
}

impl<'a> Reader<'a> {
    fn value(&mut self, outer_depth: usize) -> Option<Value<'a>> {
        let depth = outer_depth + 1;
        if depth > DEPTH_MAX || self.objects.len() + self.symbols.len() > ITEMS_MAX {
            return None;
        }
        match self.input.byte()? {
            b'0' => Some(Value::Null),
            kind @ (b'T' | b'F') => Some(Value::Flag(kind == b'T')),
            b'i' => self.integer().map(Value::Integer),
            b'l' => {
                let (is_negative, words) = (self.input.byte()? == b'-', self.count()?);
                let magnitude = self.input.take(2 * words)?;
                Some(self.remember(Value::Magnitude(is_negative, magnitude)))
            }
            b'"' => self.bytes().map(|text| self.remember(Value::Text(text))),
            b':' => self.bytes().map(Value::Text).inspect(|symbol| self.symbols.push(*symbol)),
            b';' => self.count().and_then(|number| self.symbols.get(usize::try_from(number).ok()?).copied()),
            b'@' => self.count().and_then(|number| self.objects.get(usize::try_from(number).ok()?).copied()),
            // A float, a class or a module.
            b'f' | b'c' | b'm' | b'M' => self.bytes().map(|_| self.remember(Value::Other)),
            b'/' => self.bytes().and_then(|_pattern| self.input.byte()).map(|_options| self.remember(Value::Other)),
            b'I' => self.with_variables(depth),
            // A subclass of a built-in class, or an object that a module extends.
            b'C' | b'e' => self.value(depth).and_then(|_name| self.value(depth)),
            b'u' => self.dumped(depth).map(|()| self.remember(Value::Other)),
            kind => self.container(kind, depth),
        }
    }

    fn container(&mut self, kind: u8, depth: usize) -> Option<Value<'a>> {
        let id = self.objects.len();
        self.remember(Value::Container(id));
        if matches!(kind, b'o' | b'S' | b'U' | b'd') {
            let Value::Text(class) = self.value(depth)? else { return None };
            self.graph.classes.push((id, class));
        }
        let (count, has_keys) = match kind {
            b'[' => (self.count()?, false),
            b'{' | b'}' | b'o' | b'S' => (self.count()?, true),
            // What `marshal_dump` has returned.
            b'U' | b'd' => (1, false),
            _ => return None,
        };
        for _ in 0..count {
            let key = match if has_keys { Some(self.value(depth)?) } else { None } {
                Some(Value::Text([b'@', name @ ..])) if kind == b'o' => Some(Value::Text(name)),
                key => key,
            };
            let value = self.value(depth)?;
            self.graph.add(id, key, value)?;
        }
        if kind == b'}' {
            let _default = self.value(depth)?;
        }
        Some(Value::Container(id))
    }

    /// A value with instance variables, such as the encoding of a string.
    fn with_variables(&mut self, depth: usize) -> Option<Value<'a>> {
        // An object with its own format, such as a `Time`, gets its number only after them.
        let value = match self.input.0.strip_prefix(b"u") {
            Some(rest) => {
                self.input.0 = rest;
                self.dumped(depth).map(|()| None)?
            }
            None => Some(self.value(depth)?),
        };
        for _ in 0..2 * self.count()? {
            self.value(depth)?;
        }
        Some(value.unwrap_or_else(|| self.remember(Value::Other)))
    }

    /// Skips a class and what its `_dump` has returned.
    fn dumped(&mut self, depth: usize) -> Option<()> {
        self.value(depth).and_then(|_class| self.bytes()).map(drop)
    }

    fn remember(&mut self, value: Value<'a>) -> Value<'a> {
        self.objects.push(value);
        value
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        self.count().and_then(|length| self.input.take(length))
    }

    fn count(&mut self) -> Option<u64> {
        self.integer()?.try_into().ok()
    }

    /// The first byte is a small number itself, or the sign and the length of a larger one.
    fn integer(&mut self) -> Option<i64> {
        let first = i64::from(self.input.byte()?.cast_signed());
        Some(match first {
            5.. => first - 5,
            0..=4 => self.input.little_endian(first.unsigned_abs())?.cast_signed(),
            -4..=-1 => self.input.little_endian(first.unsigned_abs())?.cast_signed() - (1 << (-8 * first)),
            ..=-5 => first + 5,
        })
    }
}
