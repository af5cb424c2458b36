//! Python's pickle in the protocols 2 to 5, as Django's cache writes it. Opcodes have their names from `pickletools`.
//!
//! A pickle is a program for a stack machine. This follows only its stack: a call yields an empty container, and nothing is imported.

use super::{
    Input,
    graph::{CAPACITY, Graph, ITEMS_MAX, Value},
};

pub(super) fn read(value: &[u8]) -> Option<Graph<'_>> {
    let (stack, memo) = (Vec::with_capacity(CAPACITY), Vec::with_capacity(CAPACITY));
    let mut pickle = Pickle { stack, marks: Vec::new(), memo, graph: Graph::new() };
    let input = &mut Input(value);
    for number in 0..ITEMS_MAX {
        match input.byte()? {
            b'.' => {
                pickle.graph.root = pickle.stack.pop()?;
                return Some(pickle.graph);
            }
            opcode => pickle.step(opcode, number, input)?,
        }
    }
    None
}

/// A container has the number of the opcode that made it.
struct Pickle<'a> {
    stack: Vec<Value<'a>>,
    marks: Vec<usize>,
    memo: Vec<Value<'a>>,
    graph: Graph<'a>,
}

impl<'a> Pickle<'a> {
    fn step(&mut self, opcode: u8, number: usize, input: &mut Input<'a>) -> Option<()> {
        let height = self.stack.len();
        match opcode {
            // PROTO, FRAME
            0x80 => _ = input.byte()?,
            0x95 => _ = input.take(8)?,
            // MARK
            b'(' => self.marks.push(height),
            // POP
            b'0' => _ = self.stack.pop()?,
            // BUILD
            b'b' => {
                if let (Value::Container(state), Value::Container(object)) = (self.stack.pop()?, *self.stack.last()?) {
                    self.graph.states.push((object, state));
                }
            }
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
            // STACK_GLOBAL
            0x93 => {
                let (Value::Text(name), _module) = (self.stack.pop()?, self.stack.pop()?) else { return None };
                self.stack.push(Value::Class(name));
            }
            // REDUCE, NEWOBJ, NEWOBJ_EX
            b'R' | 0x81 | 0x92 => {
                let from = height.checked_sub(if opcode == 0x92 { 3 } else { 2 })?;
                let class = if let Value::Class(name) = self.stack[from] { name } else { b"" };
                self.graph.classes.push((number, class));
                self.stack.truncate(from);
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
            self.graph.add(container, key, value)?;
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
        b'N' => Some(Value::Null),
        b'G' => input.take(8).map(|_| Value::Other),
        // GLOBAL, EXT1 to EXT4
        b'c' => input.until(b'\n').and_then(|_module| input.until(b'\n')).map(Value::Class),
        0x82..=0x84 => input.take(1 << (opcode - 0x82)).map(|_| Value::Other),
        _ => None,
    }
}

/// A little-endian number in two's complement.
fn signed(bytes: &[u8]) -> Value<'_> {
    if bytes.len() > 8 {
        return Value::Signed(bytes);
    }
    let sign = -i64::from(bytes.last().is_some_and(|last| *last >= 0x80));
    Value::Integer(bytes.iter().rfold(sign, |number, byte| number << 8 | i64::from(*byte)))
}
