//! PHP's `serialize`, and its session format: `name|value` for each variable, with serialized values.

use super::{Found, Input};

enum Token<'a> {
    /// A string or an integer.
    Text(&'a [u8]),
    Float(&'a [u8]),
    Flag(bool),
    /// The head of an array or an object. Keys and values follow in turn.
    Open,
    Close,
    Other,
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

fn is_one_value(value: &[u8]) -> bool {
    let input = &mut Input(value);
    skip(input).is_some() && input.0.is_empty()
}

pub(super) fn find(value: &[u8], path: &str) -> Option<Found> {
    let (input, mut steps) = (&mut Input(value), path.split('.'));
    let is_serialized =
        matches!(token(&mut Input(value)), Some(Token::Open)) && (!is_session(value) || is_one_value(value));
    if !is_serialized && !enter_variable(input, steps.next()?)? {
        return Some(Found::Nothing);
    }
    for step in steps {
        if !enter(input, step)? {
            return Some(Found::Nothing);
        }
    }
    Some(match token(input)? {
        Token::Text(text) => Found::Text(text.into()),
        // PHP's arithmetic turns integers into floats, which it prints alike.
        Token::Float(text) if text.iter().all(u8::is_ascii_digit) => Found::Text(text.into()),
        Token::Float(text) => Found::Scalar(text.into()),
        Token::Flag(flag) => Found::scalar(flag),
        Token::Open if !input.0.starts_with(b"}") => Found::Object,
        Token::Open | Token::Close | Token::Other => Found::Nothing,
    })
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
    let Token::Open = token(input)? else { return Some(false) };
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
            Token::Text(_) | Token::Float(_) | Token::Flag(_) | Token::Other => {}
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
        b'N' => Some(Token::Other),
        b'b' => Some(Token::Flag(input.until(b';')? == b"1")),
        b'i' => input.until(b';').map(Token::Text),
        b'd' => input.until(b';').map(Token::Float),
        b's' => counted(input, b"\"", b"\";").map(Token::Text),
        b'a' | b'O' => length(input).and_then(|_| expect(input, b"{")).map(|()| Token::Open),
        b'C' => counted(input, b"{", b"}").map(|_custom| Token::Other),
        b'E' => counted(input, b"\"", b"\";").map(|_enum_case| Token::Other),
        b'r' | b'R' => input.until(b';').map(|_reference| Token::Other),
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
