//! Python's pickle in the protocols 2 to 5, as Django's cache writes it. Opcodes have their names from `pickletools`.
//!
//! A pickle is a program for a stack machine. This follows only its stack: a call yields an empty container, and nothing is imported.

use super::{Found, Input};

/// Bounds the memory for one value. No value within the default `size_max` has more.
const OPCODES_MAX: usize = 1 << 20;

/// Enough for a usual session, whose vectors then never grow.
const CAPACITY: usize = 64;

#[derive(Clone, Copy)]
enum Value<'a> {
    Text(&'a [u8]),
    Integer(i64),
    Flag(bool),
    /// A dict, list, tuple or object, by the number of the opcode that made it.
    Container(usize),
    Other,
}

/// A member of a container. Those of lists have no key.
struct Member<'a> {
    container: usize,
    key: Option<Value<'a>>,
    value: Value<'a>,
}

pub(super) struct Pickle<'a> {
    stack: Vec<Value<'a>>,
    marks: Vec<usize>,
    memo: Vec<Value<'a>>,
    /// One flat list, so that neither nesting nor cycles matter.
    members: Vec<Member<'a>>,
}

impl<'a> Pickle<'a> {
    pub fn read(value: &'a [u8]) -> Option<Self> {
        let (stack, memo) = (Vec::with_capacity(CAPACITY), Vec::with_capacity(CAPACITY));
        let mut pickle = Self { stack, marks: Vec::new(), memo, members: Vec::with_capacity(CAPACITY) };
        let input = &mut Input(value);
        for number in 0..OPCODES_MAX {
            match input.byte()? {
                b'.' => return Some(pickle),
                opcode => pickle.step(opcode, number, input)?,
            }
        }
        None
    }

    pub fn find(&self, path: &str) -> Option<Found> {
        let root @ Value::Container(_) = *self.stack.last()? else { return None };
        Some(match path.split('.').try_fold(root, |value, step| self.member(value, step)) {
            Some(Value::Text(text)) => Found::Text(text.into()),
            Some(Value::Integer(number)) => Found::display(number),
            Some(Value::Flag(flag)) => Found::scalar(flag),
            Some(Value::Container(id)) if self.members_of(id).any(|member| member.key.is_some()) => Found::Object,
            _ => Found::Nothing,
        })
    }

    fn members_of(&self, id: usize) -> impl Iterator<Item = &Member<'a>> {
        self.members.iter().filter(move |member| member.container == id)
    }

    fn member(&self, of: Value<'a>, step: &str) -> Option<Value<'a>> {
        let Value::Container(id) = of else { return None };
        let found = self.members_of(id).enumerate().find(|(index, member)| match member.key {
            Some(Value::Text(name)) => name == step.as_bytes(),
            Some(Value::Integer(number)) => step.parse() == Ok(number),
            Some(_) => false,
            None => step.parse() == Ok(*index),
        });
        found.map(|(_, member)| member.value)
    }

    fn step(&mut self, opcode: u8, number: usize, input: &mut Input<'a>) -> Option<()> {
        let height = self.stack.len();
        match opcode {
            // PROTO, FRAME
            0x80 => _ = input.byte()?,
            0x95 => _ = input.take(8)?,
            // MARK
            b'(' => self.marks.push(height),
            // POP, BUILD
            b'0' | b'b' => _ = self.stack.pop()?,
            // POP_MARK, ADDITEMS
            b'1' | 0x90 => self.stack.truncate(self.marks.pop()?),
            // MEMOIZE, BINPUT, LONG_BINPUT
            0x94 => self.memo.push(*self.stack.last()?),
            b'q' | b'r' => {
                let index = input.little_endian(if opcode == b'q' { 1 } else { 4 })?;
                let index = usize::try_from(index).ok().filter(|index| *index <= number)?;
                self.memo.resize(self.memo.len().max(index + 1), Value::Other);
                self.memo[index] = *self.stack.last()?;
            }
            // APPEND, SETITEM, APPENDS, SETITEMS
            b'a' => self.extend(height.checked_sub(1)?, false)?,
            b's' => self.extend(height.checked_sub(2)?, true)?,
            b'e' | b'u' => self.marks.pop().and_then(|from| self.extend(from, opcode == b'u'))?,
            // TUPLE1 to TUPLE3; TUPLE, FROZENSET, OBJ
            0x85..=0x87 => self.collect(height.checked_sub((opcode - 0x84).into())?, number)?,
            b't' | 0x91 | b'o' => self.marks.pop().and_then(|from| self.collect(from, number))?,
            // REDUCE, NEWOBJ, STACK_GLOBAL, NEWOBJ_EX
            b'R' | 0x81 | 0x93 | 0x92 => {
                self.stack.truncate(height.checked_sub(if opcode == 0x92 { 3 } else { 2 })?);
                self.stack.push(Value::Container(number));
            }
            // EMPTY_DICT, EMPTY_LIST, EMPTY_TUPLE, EMPTY_SET
            b'}' | b']' | b')' | 0x8f => self.stack.push(Value::Container(number)),
            // BINGET, LONG_BINGET
            b'h' | b'j' => {
                let index = input.little_endian(if opcode == b'h' { 1 } else { 4 })?;
                self.stack.push(*self.memo.get(usize::try_from(index).ok()?)?);
            }
            _ => self.stack.push(scalar(opcode, input)?),
        }
        Some(())
    }

    /// Moves the stack above `from` into the container below.
    fn extend(&mut self, from: usize, has_keys: bool) -> Option<()> {
        let Value::Container(container) = *self.stack.get(from.checked_sub(1)?)? else { return None };
        let mut items = self.stack.drain(from..);
        while let Some(first) = items.next() {
            let (key, value) = if has_keys { (Some(first), items.next()?) } else { (None, first) };
            self.members.push(Member { container, key, value });
        }
        Some(())
    }

    /// Replaces the stack above `from` with a container of it.
    fn collect(&mut self, from: usize, id: usize) -> Option<()> {
        (from <= self.stack.len()).then(|| self.stack.insert(from, Value::Container(id)))?;
        self.extend(from + 1, false)
    }
}

fn scalar<'a>(opcode: u8, input: &mut Input<'a>) -> Option<Value<'a>> {
    let mut counted = |width| input.little_endian(width).and_then(|length| input.take(length));
    match opcode {
        // Strings and bytes, by the width of their length
        0x8c | b'C' | b'U' => counted(1).map(Value::Text),
        b'X' | b'B' | b'T' => counted(4).map(Value::Text),
        0x8d | 0x8e | 0x96 => counted(8).map(Value::Text),
        // LONG1, LONG4, BININT, BININT1, BININT2
        0x8a => counted(1).map(signed),
        0x8b => counted(4).map(signed),
        b'J' => input.take(4).map(signed),
        b'K' => Some(Value::Integer(input.byte()?.into())),
        b'M' => Some(Value::Integer(input.little_endian(2)?.cast_signed())),
        // NEWTRUE, NEWFALSE, NONE, BINFLOAT
        0x88 | 0x89 => Some(Value::Flag(opcode == 0x88)),
        b'N' => Some(Value::Other),
        b'G' => input.take(8).map(|_| Value::Other),
        // GLOBAL, EXT1 to EXT4
        b'c' => input.until(b'\n').and_then(|_module| input.until(b'\n')).map(|_| Value::Other),
        0x82..=0x84 => input.take(1 << (opcode - 0x82)).map(|_| Value::Other),
        _ => None,
    }
}

/// A little-endian number in two's complement.
fn signed(bytes: &[u8]) -> Value<'_> {
    if bytes.len() > 8 {
        return Value::Other;
    }
    let sign = -i64::from(bytes.last().is_some_and(|last| *last >= 0x80));
    Value::Integer(bytes.iter().rfold(sign, |number, byte| number << 8 | i64::from(*byte)))
}
