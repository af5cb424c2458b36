//! Java's object serialization, in which Spring Session writes each field of its hashes. No class is loaded: the stream describes
//! the fields of each. Source: chapter 6 of the Java Object Serialization Specification, whose names the constants have.

use super::{
    Input,
    graph::{DEPTH_MAX, Graph, ITEMS_MAX, Value},
};
use std::borrow::Cow;

pub(super) const MAGIC: &[u8] = b"\xac\xed\x00\x05";

const TC_NULL: u8 = 0x70;
const TC_REFERENCE: u8 = 0x71;
const TC_CLASSDESC: u8 = 0x72;
const TC_OBJECT: u8 = 0x73;
const TC_STRING: u8 = 0x74;
const TC_ARRAY: u8 = 0x75;
const TC_CLASS: u8 = 0x76;
const TC_BLOCKDATA: u8 = 0x77;
const TC_ENDBLOCKDATA: u8 = 0x78;
const TC_BLOCKDATALONG: u8 = 0x7a;
const TC_LONGSTRING: u8 = 0x7c;
const TC_PROXYCLASSDESC: u8 = 0x7d;
const TC_ENUM: u8 = 0x7e;
const BASE_WIRE_HANDLE: u64 = 0x7e_0000;
const SC_WRITE_METHOD: u8 = 0x01;
const SC_EXTERNALIZABLE: u8 = 0x04;
const SC_BLOCK_DATA: u8 = 0x08;

/// Bounds the superclasses of an object, which take no bytes if they have no fields, and may form a cycle.
const LINEAGE_MAX: usize = 32;

/// The classes whose `writeObject` writes keys and values in turn. Other objects that it writes count as a list.
const MAPS: [&[u8]; 4] =
    [b"java.util.HashMap", b"java.util.TreeMap", b"java.util.Hashtable", b"java.util.concurrent.ConcurrentHashMap"];

pub(super) fn read(value: &[u8]) -> Option<Graph<'_>> {
    let input = Input(value.strip_prefix(MAGIC)?);
    let mut reader = Reader { input, graph: Graph::new(), handles: Vec::new(), classes: Vec::new() };
    reader.graph.root = reader.value(0)?;
    reader.input.0.is_empty().then_some(reader.graph)
}

/// Modified UTF-8 encodes each half of a surrogate pair by itself, and zero as two bytes.
pub(super) fn to_utf8(text: &[u8]) -> Cow<'_, [u8]> {
    if std::str::from_utf8(text).is_ok() {
        return text.into();
    }
    let (mut units, mut rest) = (Vec::new(), text);
    while let Some((&first, after)) = rest.split_first() {
        let (bits, more) = match first {
            0xe0.. => (first & 0x0f, 2),
            0xc0.. => (first & 0x1f, 1),
            _ => (first, 0),
        };
        let (continued, after) = after.split_at(after.len().min(more));
        units.push(continued.iter().fold(u16::from(bits), |unit, byte| unit << 6 | u16::from(byte & 0x3f)));
        rest = after;
    }
    String::from_utf16_lossy(&units).into_bytes().into()
}

#[derive(Default)]
struct Class<'a> {
    name: &'a [u8],
    flags: u8,
    /// The type code and the name of each.
    fields: Vec<(u8, &'a [u8])>,
    parent: Option<usize>,
}

#[derive(Clone, Copy)]
enum Handle<'a> {
    Value(Value<'a>),
    Class(usize),
}

struct Reader<'a> {
    input: Input<'a>,
    graph: Graph<'a>,
    /// What references refer to, by number.
    handles: Vec<Handle<'a>>,
    classes: Vec<Class<'a>>,
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize) -> Option<Value<'a>> {
        Some(match self.item(depth)? {
            Handle::Value(value) => value,
            Handle::Class(class) => Value::Class(self.classes[class].name),
        })
    }

    fn class(&mut self, depth: usize) -> Option<Option<usize>> {
        match self.item(depth)? {
            Handle::Class(class) => Some(Some(class)),
            Handle::Value(Value::Null) => Some(None),
            Handle::Value(_) => None,
        }
    }

    fn item(&mut self, outer_depth: usize) -> Option<Handle<'a>> {
        let depth = outer_depth + 1;
        if depth > DEPTH_MAX || self.handles.len() > ITEMS_MAX {
            return None;
        }
        let value = match self.input.byte()? {
            TC_NULL => Value::Null,
            TC_REFERENCE => {
                let number = self.input.big_endian(4)?.checked_sub(BASE_WIRE_HANDLE)?;
                return self.handles.get(usize::try_from(number).ok()?).copied();
            }
            kind @ (TC_CLASSDESC | TC_PROXYCLASSDESC) => return self.new_class(kind, depth).map(Handle::Class),
            TC_STRING => self.counted(2).map(|text| self.remember(Value::JavaText(text)))?,
            TC_LONGSTRING => self.counted(8).map(|text| self.remember(Value::JavaText(text)))?,
            TC_OBJECT => self.object(depth)?,
            TC_ARRAY => self.array(depth)?,
            TC_CLASS => self.class(depth).map(|_| self.remember(Value::Other))?,
            TC_ENUM => {
                let handle = self.class(depth).map(|_| self.handles.len())?;
                self.remember(Value::Other);
                self.value(depth).inspect(|name| self.handles[handle] = Handle::Value(*name))?
            }
            _ => return None,
        };
        Some(Handle::Value(value))
    }

    fn new_class(&mut self, kind: u8, depth: usize) -> Option<usize> {
        let class = self.classes.len();
        self.classes.push(Class::default());
        self.handles.push(Handle::Class(class));
        if kind == TC_PROXYCLASSDESC {
            for _ in 0..self.input.big_endian(4)? {
                let _interface = self.counted(2)?;
            }
        } else {
            let (name, _version, flags) = (self.counted(2)?, self.input.take(8)?, self.input.byte()?);
            let mut fields = Vec::new();
            for _ in 0..self.input.big_endian(2)? {
                let (code, name) = (self.input.byte()?, self.counted(2)?);
                if matches!(code, b'L' | b'[') {
                    let _type_name = self.value(depth)?;
                }
                fields.push((code, name));
            }
            self.classes[class] = Class { name, flags, fields, parent: None };
        }
        while self.annotation(depth)?.is_some() {}
        self.classes[class].parent = self.class(depth)?;
        Some(class)
    }

    fn object(&mut self, depth: usize) -> Option<Value<'a>> {
        let class = self.class(depth)??;
        let (id, Class { name, flags, .. }) = (self.handles.len(), &self.classes[class]);
        let flags = *flags;
        self.graph.classes.push((id, name));
        self.remember(Value::Container(id));
        if flags & SC_EXTERNALIZABLE != 0 {
            // Without blocks, only the class knows where its data ends.
            (flags & SC_BLOCK_DATA != 0).then_some(())?;
            return self.annotations(id, false, depth).map(|()| Value::Container(id));
        }
        let lineage = std::iter::successors(Some(class), |class| self.classes[*class].parent).take(LINEAGE_MAX + 1);
        let lineage = Some(Vec::from_iter(lineage)).filter(|lineage| lineage.len() <= LINEAGE_MAX)?;
        for class in lineage.into_iter().rev() {
            let mut at = 0;
            while let Some(&(code, name)) = self.classes[class].fields.get(at) {
                let value = self.field(code, depth)?;
                self.graph.add(id, Some(Value::Text(name)), value)?;
                at += 1;
            }
            if self.classes[class].flags & SC_WRITE_METHOD != 0 {
                self.annotations(id, MAPS.contains(&self.classes[class].name), depth)?;
            }
        }
        Some(Value::Container(id))
    }

    fn array(&mut self, depth: usize) -> Option<Value<'a>> {
        let class = self.class(depth)??;
        let (code, id) = (*self.classes[class].name.get(1)?, self.handles.len());
        if code == b'B' {
            return self.counted(4).map(|bytes| self.remember(Value::Text(bytes)));
        }
        self.remember(Value::Container(id));
        for _ in 0..self.input.big_endian(4)? {
            let value = self.field(code, depth)?;
            self.graph.add(id, None, value)?;
        }
        Some(Value::Container(id))
    }

    fn field(&mut self, code: u8, depth: usize) -> Option<Value<'a>> {
        let bytes = match code {
            b'L' | b'[' => return self.value(depth),
            b'B' | b'Z' => 1,
            b'S' | b'C' => 2,
            b'I' | b'F' => 4,
            b'J' | b'D' => 8,
            _ => return None,
        };
        let (bits, unused_bits) = (self.input.big_endian(bytes)?, 64 - 8 * bytes);
        Some(match code {
            b'Z' => Value::Flag(bits != 0),
            b'C' | b'F' | b'D' => Value::Other,
            _ => Value::Integer((bits << unused_bits).cast_signed() >> unused_bits),
        })
    }

    /// Adds the objects that a class has written by itself to a container.
    fn annotations(&mut self, id: usize, has_keys: bool, depth: usize) -> Option<()> {
        while let Some(first) = self.annotation(depth)? {
            let (key, value) = if has_keys { (Some(first), self.annotation(depth)??) } else { (None, first) };
            self.graph.add(id, key, value)?;
        }
        Some(())
    }

    /// The next such object, unless they end here. Raw data between them is skipped.
    fn annotation(&mut self, depth: usize) -> Option<Option<Value<'a>>> {
        loop {
            match *self.input.0.first()? {
                TC_ENDBLOCKDATA => return self.input.byte().map(|_| None),
                TC_BLOCKDATA => self.input.byte().and_then(|_| self.counted(1))?,
                TC_BLOCKDATALONG => self.input.byte().and_then(|_| self.counted(4))?,
                _ => return self.value(depth).map(Some),
            };
        }
    }

    fn remember(&mut self, value: Value<'a>) -> Value<'a> {
        self.handles.push(Handle::Value(value));
        value
    }

    /// A length of `width` bytes, and that many bytes.
    fn counted(&mut self, width: u64) -> Option<&'a [u8]> {
        self.input.big_endian(width).and_then(|length| self.input.take(length))
    }
}
