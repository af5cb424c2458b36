//! MessagePack, the default of Flask-Session.

use super::{Found, Input, path::Node};
use std::borrow::Cow;

/// A scalar, or the head of a container with its length.
enum Token<'a> {
    Text(&'a [u8]),
    Integer(i128),
    Flag(bool),
    Map(u64),
    List(u64),
    Null,
    Other,
}

pub(super) fn is_one_value(value: &[u8]) -> bool {
    let input = &mut Input(value);
    skip(input, 1).is_some() && input.0.is_empty()
}

/// The rest of a value, from one of its items on.
#[derive(Clone, Copy)]
pub(super) struct MessagePack<'a>(pub &'a [u8]);

impl<'a> Node<'a> for MessagePack<'a> {
    fn member(self, name: &str) -> Option<Option<Self>> {
        let input = &mut Input(self.0);
        Some(enter(input, name)?.then_some(Self(input.0)))
    }

    fn text(self) -> Option<Cow<'a, [u8]>> {
        if let Token::Text(text) = token(&mut Input(self.0))? { Some(text.into()) } else { None }
    }

    fn found(self) -> Option<Found> {
        Some(match token(&mut Input(self.0))? {
            Token::Text(text) => Found::Text(text.into()),
            Token::Integer(number) => Found::display(number),
            Token::Flag(flag) => Found::scalar(flag),
            Token::Map(0) | Token::List(0) | Token::Null => Found::Nothing,
            Token::Map(_) | Token::List(_) | Token::Other => Found::Object,
        })
    }
}

/// Moves to a member of the next value. Returns whether there is one.
fn enter(input: &mut Input<'_>, step: &str) -> Option<bool> {
    match token(input)? {
        Token::Map(length) => {
            for _ in 0..length {
                match token(input)? {
                    Token::Text(name) if name == step.as_bytes() => return Some(true),
                    Token::Integer(number) if step.parse() == Ok(number) => return Some(true),
                    key => skip(input, children(&key) + 1)?,
                }
            }
            Some(false)
        }
        Token::List(length) => match step.parse() {
            Ok(index) if index < length => skip(input, index).map(|()| true),
            _ => Some(false),
        },
        _ => Some(false),
    }
}

fn skip(input: &mut Input<'_>, mut values: u64) -> Option<()> {
    while values > 0 {
        values = (values - 1).checked_add(children(&token(input)?))?;
    }
    Some(())
}

fn children(token: &Token<'_>) -> u64 {
    match token {
        Token::Map(length) => 2 * length,
        Token::List(length) => *length,
        _ => 0,
    }
}

fn token<'a>(input: &mut Input<'a>) -> Option<Token<'a>> {
    let marker = input.byte()?;
    // Within a family of markers, each doubles the width.
    let width = |first: u8| 1_u64 << (marker - first);
    Some(match marker {
        0x00..=0x7f | 0xe0..=0xff => Token::Integer(marker.cast_signed().into()),
        0x80..=0x8f => Token::Map((marker & 0x0f).into()),
        0x90..=0x9f => Token::List((marker & 0x0f).into()),
        0xa0..=0xbf => Token::Text(input.take((marker & 0x1f).into())?),
        0xc0 => Token::Null,
        0xc1 => return None,
        0xc2 | 0xc3 => Token::Flag(marker == 0xc3),
        0xc4..=0xc6 => Token::Text(input.big_endian(width(0xc4)).and_then(|length| input.take(length))?),
        0xd9..=0xdb => Token::Text(input.big_endian(width(0xd9)).and_then(|length| input.take(length))?),
        // Extensions have a byte for their type.
        0xc7..=0xc9 => input.big_endian(width(0xc7)).and_then(|length| input.take(length + 1)).map(|_| Token::Other)?,
        0xd4..=0xd8 => input.take(width(0xd4) + 1).map(|_| Token::Other)?,
        0xca | 0xcb => input.take(4 * width(0xca)).map(|_float| Token::Other)?,
        0xcc..=0xcf => Token::Integer(input.big_endian(width(0xcc))?.into()),
        0xd0..=0xd3 => {
            let unused_bits = 64 - 8 * width(0xd0);
            Token::Integer(((input.big_endian(width(0xd0))? << unused_bits).cast_signed() >> unused_bits).into())
        }
        0xdc | 0xdd => Token::List(input.big_endian(2 * width(0xdc))?),
        0xde | 0xdf => Token::Map(input.big_endian(2 * width(0xde))?),
    })
}
