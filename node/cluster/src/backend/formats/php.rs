//! PHP's `serialize`, and its session format: `name|value` for each variable, with serialized values.

use super::{Found, Input, ids, path::Node};
use std::borrow::Cow;

/// How many classes and impersonations a token of Symfony may have.
const TOKEN_DEPTH_MAX: usize = 8;

enum Token<'a> {
    /// A string or an integer.
    Text(&'a [u8]),
    Float(&'a [u8]),
    Flag(bool),
    /// The head of an array or an object. Keys and values follow in turn.
    Open,
    Close,
    Null,
    /// A reference, an enum case, or an object in its own format.
    Opaque,
}

/// The contents of a value that is one serialized string.
pub(super) fn string_in(value: &[u8]) -> Option<&[u8]> {
    let input = &mut Input(value.strip_prefix(b"s:")?);
    counted(input, b"\"", b"\";").filter(|_| input.0.is_empty())
}

/// Whether all of a value is session variables.
pub(super) fn is_session(value: &[u8]) -> bool {
    // No name contains the separator.
    matches!(value.last(), Some(b';' | b'}'))
        && value.contains(&b'|')
        && enter_variable(&mut Input(value), "|").is_some()
}

pub(super) fn is_one_value(value: &[u8]) -> bool {
    let input = &mut Input(value);
    skip(input).is_some() && input.0.is_empty()
}

#[derive(Clone, Copy)]
pub(super) enum Php<'a> {
    /// All variables of a session.
    Session(&'a [u8]),
    /// The rest of a value, from one of its items on.
    Value(&'a [u8]),
}

impl<'a> Php<'a> {
    pub fn of(value: &'a [u8]) -> Self {
        let is_serialized =
            matches!(token(&mut Input(value)), Some(Token::Open)) && (!is_session(value) || is_one_value(value));
        if is_serialized { Self::Value(value) } else { Self::Session(value) }
    }

    fn token(self) -> Option<Token<'a>> {
        let Self::Value(value) = self else { return None };
        token(&mut Input(value))
    }

    fn get(self, name: &str) -> Option<Self> {
        let (Self::Session(value) | Self::Value(value)) = self;
        let input = &mut Input(value);
        enter(input, name)?.then_some(Self::Value(input.0))
    }

    fn class(self) -> Option<&'a [u8]> {
        let Self::Value([b'O', b':', rest @ ..]) = self else { return None };
        counted(&mut Input(rest), b"\"", b"\":")
    }

    /// The user in a security token of Symfony. Each class serializes a list that ends with its parent's list, and the base class has
    /// five items, of which the user is the first. An impersonation belongs to the user of the original token, which comes first.
    fn token_user(self) -> Option<Self> {
        let is_token = |node: &Self| node.class().is_some_and(|class| class.ends_with(b"Token"));
        let mut list = Some(self).filter(is_token)?;
        for _ in 0..TOKEN_DEPTH_MAX {
            let first = list.get("0")?;
            if list.get("4").is_some() && matches!(list.get("1")?.token(), Some(Token::Flag(_))) {
                return Some(first);
            }
            let last = || ["5", "4", "3", "2", "1", "0"].into_iter().find_map(|index| list.get(index));
            list = Some(first).filter(is_token).or_else(last)?;
        }
        None
    }

    /// The id in an object of ramsey/uuid or symfony/uid.
    fn uuid(self) -> Option<Found> {
        self.class()?.windows(4).find(|part| matches!(*part, b"Uuid" | b"Ulid"))?;
        if let Some(bytes) = self.get("bytes") {
            return Some(ids::uuid(u128::from_be_bytes((*bytes.text()?).try_into().ok()?)));
        }
        Some(Found::Text(self.get("string").or_else(|| self.get("uid"))?.text()?.into()))
    }

    fn scalar(self) -> Option<Found> {
        Some(match self.token()? {
            Token::Text(text) => Found::Text(text.into()),
            // PHP's arithmetic turns integers into floats, which it prints alike.
            Token::Float(text) if text.iter().all(u8::is_ascii_digit) => Found::Text(text.into()),
            Token::Float(text) => Found::Scalar(text.into()),
            Token::Flag(flag) => Found::scalar(flag),
            Token::Open if matches!(self, Self::Value(value) if value.starts_with(b"a:0:")) => Found::Nothing,
            Token::Open | Token::Opaque => self.uuid().unwrap_or(Found::Object),
            Token::Close | Token::Null => Found::Nothing,
        })
    }
}

impl<'a> Node<'a> for Php<'a> {
    fn member(self, name: &str) -> Option<Option<Self>> {
        let (Self::Session(value) | Self::Value(value)) = self;
        let input = &mut Input(value);
        let is_found = match self {
            Self::Session(_) => enter_variable(input, name)?,
            Self::Value(_) => enter(input, name)?,
        };
        Some(if is_found { Some(Self::Value(input.0)) } else { (name == "user").then(|| self.token_user()).flatten() })
    }

    fn text(self) -> Option<Cow<'a, [u8]>> {
        if let Token::Text(text) = self.token()? { Some(text.into()) } else { None }
    }

    fn found(self) -> Option<Found> {
        // Symfony serializes its token by itself, and stores the string.
        let node = match self.token()? {
            Token::Text(text @ [b'O' | b'C', b':', ..]) if is_one_value(text) => Self::Value(text),
            _ => self,
        };
        let Some(user) = node.token_user() else { return node.scalar() };
        let id = user.get("id").or_else(|| user.get("username")).unwrap_or(user);
        Some(id.scalar().filter(|id| matches!(id, Found::Text(_))).unwrap_or(Found::Object))
    }
}

/// Moves to a session variable. Returns whether there is one.
fn enter_variable(input: &mut Input<'_>, name: &str) -> Option<bool> {
    while !input.0.is_empty() {
        if input.until(b'|')? == name.as_bytes() {
            return Some(true);
        }
        skip(input)?;
    }
    Some(false)
}

/// The same for a member of the next value.
fn enter(input: &mut Input<'_>, step: &str) -> Option<bool> {
    let is_object = input.0.starts_with(b"O");
    match token(input)? {
        Token::Open => {}
        Token::Opaque => return None,
        _ => return Some(false),
    }
    while let Token::Text(key) = token(input)? {
        // Private and protected properties have their scope before them, between zero bytes.
        let is_scoped = is_object && key.starts_with(b"\0");
        let name = if is_scoped { key.rsplit(|byte| *byte == 0).next()? } else { key };
        if name == step.as_bytes() {
            return Some(true);
        }
        skip(input)?;
    }
    Some(false)
}

fn skip(input: &mut Input<'_>) -> Option<()> {
    let mut depth = 0_usize;
    loop {
        match token(input)? {
            Token::Open => depth += 1,
            Token::Close => depth = depth.checked_sub(1)?,
            Token::Text(_) | Token::Float(_) | Token::Flag(_) | Token::Null | Token::Opaque => {}
        }
        if depth == 0 {
            return Some(());
        }
    }
}

fn token<'a>(input: &mut Input<'a>) -> Option<Token<'a>> {
    let kind = input.byte()?;
    if kind == b'}' {
        return Some(Token::Close);
    }
    expect(input, if kind == b'N' { b";" } else { b":" })?;
    if matches!(kind, b'O' | b'C') {
        let _class = counted(input, b"\"", b"\":")?;
    }
    match kind {
        b'N' => Some(Token::Null),
        b'b' => Some(Token::Flag(input.until(b';')? == b"1")),
        b'i' => input.until(b';').map(Token::Text),
        b'd' => input.until(b';').map(Token::Float),
        b's' => counted(input, b"\"", b"\";").map(Token::Text),
        b'a' | b'O' => length(input).and_then(|_| expect(input, b"{")).map(|()| Token::Open),
        b'C' => counted(input, b"{", b"}").map(|_custom| Token::Opaque),
        b'E' => counted(input, b"\"", b"\";").map(|_enum_case| Token::Opaque),
        b'r' | b'R' => input.until(b';').map(|_reference| Token::Opaque),
        _ => None,
    }
}

/// A length, and that many bytes between `open` and `close`.
fn counted<'a>(input: &mut Input<'a>, open: &[u8], close: &[u8]) -> Option<&'a [u8]> {
    let length = length(input)?;
    expect(input, open)?;
    let text = input.take(length)?;
    expect(input, close).map(|()| text)
}

fn length(input: &mut Input<'_>) -> Option<u64> {
    std::str::from_utf8(input.until(b':')?).ok()?.parse().ok()
}

fn expect(input: &mut Input<'_>, text: &[u8]) -> Option<()> {
    input.0 = input.0.strip_prefix(text)?;
    Some(())
}
