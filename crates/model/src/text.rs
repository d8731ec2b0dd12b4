//! The text form of values and key values, for the command line.
//!
//! ```text
//! key values  pairs with white space between them
//! pair        key = value       os=linux
//!             key : type = value      cpu:u8=4
//! key         anything without white space, `=`, `:` and quotes; or any text in backquotes
//! value       `"…"`, a string; or up to the next white space:
//!             true, false       bool
//!             an integer        i64
//!             a decimal         f64     (with a point, so 12e4567, a commit, is a string)
//!             *                 the wildcard, where a pattern is expected; else a string
//!             anything else     string
//! ```
//! Text is a number only if the number is written in exactly this way. So the versions `1.1` and `1.10` differ, and `007` and
//! a customer's number with twenty digits stay as they are.
//!
//! Quoted text may contain the escapes `\"`, `` \` ``, `\\`, `\n`, `\r`, `\t` and `\u{…}`, with the character's
//! hexadecimal number. On a command line, each argument is one pair, and its value is the rest of the argument, even
//! with white space: the shell has already removed the quotes.

use std::fmt::{self, Write as _};
use std::num::{IntErrorKind, ParseIntError};
use std::str::FromStr;

use crate::{Error, KeyValues, Origin, Value, ValueRef, ValueType};

/// Key values as people write them, such as `deploy=web env=prod`. In rules, `branch=*` stands for any branch.
impl FromStr for KeyValues {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::parse(Origin::Pattern, text)
    }
}

impl KeyValues {
    /// Parses the text form.
    ///
    /// # Errors
    /// [`Error::Text`] with the position of the syntax error, or an error if the origin does not allow a pair.
    pub fn parse(origin: Origin, text: &str) -> Result<Self, Error> {
        let mut builder = Self::builder(origin);
        let mut at = 0;
        loop {
            at += text[at..].len() - text[at..].trim_start().len();
            if at == text.len() {
                return builder.build();
            }
            let pair = read_pair(&text[at..], origin, Extent::Word);
            let (key, value, len) = pair.map_err(|error| shift(error, at))?;
            builder.push(key, value)?;
            at += len;
        }
    }

    /// Parses the arguments of a command line, one pair each.
    ///
    /// # Errors
    /// As [`KeyValues::parse`]. The position is counted within the argument.
    pub fn parse_args<A: AsRef<str>>(origin: Origin, args: impl IntoIterator<Item = A>) -> Result<Self, Error> {
        let mut builder = Self::builder(origin);
        for arg in args {
            let (key, value, _) = read_pair(arg.as_ref(), origin, Extent::All)?;
            builder.push(key, value)?;
        }
        builder.build()
    }
}

/// Where an unquoted value ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    /// At the next white space.
    Word,
    /// At the end of the text.
    All,
}

/// Parses the pair at the start of `text`, and returns its length.
fn read_pair(text: &str, origin: Origin, extent: Extent) -> Result<(String, Value, usize), Error> {
    let (key, mut at) = read_key(text)?;
    let mut value_type = None;
    if text[at..].starts_with(':') {
        at += 1;
        let name = word(&text[at..], |c| c == '=' || c.is_whitespace());
        let hint = "; write a key that contains \":\" in backquotes";
        let parsed = ValueType::from_str(name);
        value_type = Some(parsed.map_err(|error| fault(at, format!("{error}{hint}")))?);
        at += name.len();
    }
    if !text[at..].starts_with('=') {
        return Err(fault(at, "expected \"=\" and a value after the key, as in os=linux"));
    }
    at += 1;
    let (value, len) =
        read_value(&text[at..], value_type, origin, extent).map_err(|error| shift(error.at(&key), at))?;
    Ok((key, value, at + len))
}

fn read_key(text: &str) -> Result<(String, usize), Error> {
    if text.starts_with('`') {
        return unquote(text);
    }
    let key = word(text, |c| c.is_whitespace() || "=:`\"".contains(c));
    if key.is_empty() {
        return Err(fault(0, "expected a key; write a key with special characters in backquotes"));
    }
    Ok((key.to_owned(), key.len()))
}

fn read_value(
    text: &str,
    value_type: Option<ValueType>,
    origin: Origin,
    extent: Extent,
) -> Result<(Value, usize), Error> {
    let pattern = matches!(origin, Origin::Pattern | Origin::Willow);
    if text.starts_with('"') {
        let (string, len) = unquote(text)?;
        if value_type.is_some_and(|value_type| value_type != ValueType::String) {
            return Err(fault(0, "a quoted value is a string; leave out the quotes or the type"));
        }
        let ends = text[len..].chars().next().is_none_or(char::is_whitespace);
        if !ends || extent == Extent::All && len < text.len() {
            return Err(fault(len, "expected nothing more after the closing quote"));
        }
        return Ok((Value::string(string)?, len));
    }
    let bare = if extent == Extent::All { text } else { word(text, char::is_whitespace) };
    if bare.is_empty() && value_type != Some(ValueType::String) {
        return Err(fault(0, "expected a value; write \"\" for an empty string"));
    }
    let value = match value_type {
        Some(value_type) => Value::parse_as(bare, value_type)?,
        None if bare == "*" && pattern => Value::Any,
        None => value(bare)?,
    };
    Ok((value, bare.len()))
}

/// The value of unquoted text without a type.
///
/// # Errors
/// If it is too long.
pub fn value(text: &str) -> Result<Value, Error> {
    match text {
        "true" => Ok(Value::Bool(true)),
        "false" => Ok(Value::Bool(false)),
        _ => number(text).map_or_else(|| Value::string(text), Ok),
    }
}

/// The number that is written in exactly this way, without a type.
#[must_use]
pub fn number(text: &str) -> Option<Value> {
    let value_type = if text.contains('.') { ValueType::F64 } else { ValueType::I64 };
    let value = Value::parse_as(text, value_type).ok()?;
    (value.as_ref().to_string() == text).then_some(value)
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

impl Value {
    /// Parses unquoted text as a value of this type.
    ///
    /// # Errors
    /// If the text does not have this type, or does not fit it.
    pub fn parse_as(text: &str, value_type: ValueType) -> Result<Self, Error> {
        fn integer<T: FromStr<Err = ParseIntError>>(text: &str, value_type: ValueType) -> Result<T, Error> {
            let numeric = is_digits(text.strip_prefix('-').unwrap_or(text));
            text.parse().map_err(|error: ParseIntError| match error.kind() {
                IntErrorKind::Empty => shape("an integer", text),
                _ if numeric => Error::OutOfRange { value: text.to_owned(), value_type },
                _ => shape("an integer", text),
            })
        }
        let range = |_| Error::OutOfRange { value: text.to_owned(), value_type };
        Ok(match value_type {
            ValueType::Bool => match text {
                "true" => Self::Bool(true),
                "false" => Self::Bool(false),
                _ => return Err(shape("true or false", text)),
            },
            ValueType::U8 => Self::U8(integer(text, value_type)?),
            ValueType::U16 => Self::U16(integer(text, value_type)?),
            ValueType::U32 => Self::U32(integer(text, value_type)?),
            ValueType::U64 => Self::U64(integer(text, value_type)?),
            ValueType::I8 => Self::I8(integer(text, value_type)?),
            ValueType::I16 => Self::I16(integer(text, value_type)?),
            ValueType::I32 => Self::I32(integer(text, value_type)?),
            ValueType::I64 => Self::I64(integer(text, value_type)?),
            ValueType::F32 => Self::f32(text.parse().map_err(|_| shape("a number", text))?).map_err(range)?,
            ValueType::F64 => Self::f64(text.parse().map_err(|_| shape("a number", text))?).map_err(range)?,
            ValueType::String => Self::string(text)?,
            ValueType::Any if text == "*" => Self::Any,
            ValueType::Any => return Err(shape("*", text)),
        })
    }
}

fn shape(expected: &'static str, found: &str) -> Error {
    Error::Shape { expected, found: format!("{:?}", found.chars().take(40).collect::<String>()) }
}

/// The start of `text`, up to the first character for which `end` is true.
fn word(text: &str, end: impl Fn(char) -> bool) -> &str {
    &text[..text.find(end).unwrap_or(text.len())]
}

fn fault(at: usize, reason: impl Into<String>) -> Error {
    Error::Text { at, reason: reason.into() }
}

/// Moves the position of an error by `by` bytes. An error without a position gets `by` as its position.
fn shift(error: Error, by: usize) -> Error {
    match error {
        Error::Text { at, reason } => Error::Text { at: at + by, reason },
        Error::At { key, error } => match *error {
            Error::Text { at, reason } => fault(at + by, format!("key {key:?}: {reason}")),
            error => error.at(&key),
        },
        error => error,
    }
}

/// Parses the quoted text at the start of `text`. The first character is the quote: `"` or a backquote. Returns the
/// text without quotes, and its length in `text` with quotes.
///
/// # Errors
/// [`Error::Text`] for a missing closing quote or an unknown escape.
pub fn unquote(text: &str) -> Result<(String, usize), Error> {
    let mut chars = text.char_indices();
    let quote = chars.next().map_or('"', |(_, quote)| quote);
    let mut out = String::new();
    while let Some((at, c)) = chars.next() {
        match c {
            _ if c == quote => return Ok((out, at + c.len_utf8())),
            '\\' => {
                let (_, escape) =
                    chars.next().ok_or_else(|| fault(at, "the escape is incomplete; write \\\\ for a backslash"))?;
                out.push(match escape {
                    '"' | '`' | '\\' => escape,
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    'u' => {
                        let (c, len) = read_unicode(chars.as_str())
                            .ok_or_else(|| fault(at, "expected \\u{…} with a character's number"))?;
                        for _ in 0..len {
                            chars.next();
                        }
                        c
                    }
                    _ => {
                        let known = "\\\", \\`, \\\\, \\n, \\r, \\t, \\u{…}";
                        return Err(fault(at, format!("unknown escape; use one of {known}")));
                    }
                });
            }
            _ => out.push(c),
        }
    }
    Err(fault(0, format!("a closing {quote} is missing")))
}

/// Reads `{…}`, and returns how many characters it has.
fn read_unicode(text: &str) -> Option<(char, usize)> {
    let (hex, _) = text.strip_prefix('{')?.split_once('}')?;
    let plain = hex.len() <= 6 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    let number = if plain {
        u32::from_str_radix(hex, 16).ok()?
    } else {
        return None;
    };
    Some((char::from_u32(number)?, hex.len() + 2))
}

/// Writes `text` between quotes, so that [`unquote`] reads it back.
///
/// # Errors
/// Only errors of `out`.
pub fn quote(out: &mut impl fmt::Write, text: &str, quote: char) -> fmt::Result {
    out.write_char(quote)?;
    for c in text.chars() {
        match c {
            '\\' => out.write_str("\\\\")?,
            '\n' => out.write_str("\\n")?,
            '\r' => out.write_str("\\r")?,
            '\t' => out.write_str("\\t")?,
            c if c == quote => write!(out, "\\{quote}")?,
            c if c.is_control() => write!(out, "\\u{{{:x}}}", u32::from(c))?,
            c => out.write_char(c)?,
        }
    }
    out.write_char(quote)
}

/// Writes a literal of the query language: strings in quotes, numbers with their type unless they read back without it
/// (`4u8`, `1.5f32`), and `*` for the wildcard.
impl fmt::Display for ValueRef<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bool(v) => write!(f, "{v}"),
            Self::U8(v) => write!(f, "{v}u8"),
            Self::U16(v) => write!(f, "{v}u16"),
            Self::U32(v) => write!(f, "{v}u32"),
            Self::U64(v) => write!(f, "{v}u64"),
            Self::I8(v) => write!(f, "{v}i8"),
            Self::I16(v) => write!(f, "{v}i16"),
            Self::I32(v) => write!(f, "{v}i32"),
            Self::I64(v) => write!(f, "{v}"),
            Self::F32(v) => write!(f, "{v}f32"),
            Self::F64(v) => {
                let text = v.to_string();
                // A very large or small number has an exponent, and could be text.
                if text.contains('.') { f.write_str(&text) } else { write!(f, "{text}f64") }
            }
            Self::String(v) => quote(f, v, '"'),
            Self::Any => f.write_char('*'),
        }
    }
}

/// Writes the text form. [`KeyValues::parse`] reads it back with the same origin, or with [`Origin::Pattern`] if there
/// is a wildcard.
impl fmt::Display for KeyValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (key, value)) in self.iter().enumerate() {
            if index > 0 {
                f.write_char(' ')?;
            }
            write_pair(f, key, value)?;
        }
        Ok(())
    }
}

fn write_pair(f: &mut fmt::Formatter<'_>, key: &str, value: ValueRef<'_>) -> fmt::Result {
    if read_key(key).is_ok_and(|(read, len)| len == key.len() && read == key) {
        f.write_str(key)?;
    } else {
        quote(f, key, '`')?;
    }
    let bare = match value {
        ValueRef::String(text) => text.to_owned(),
        ValueRef::F32(v) => v.to_string(),
        ValueRef::F64(v) => v.to_string(),
        other => {
            let literal = other.to_string();
            literal.strip_suffix(other.value_type().name()).unwrap_or(&literal).to_owned()
        }
    };
    let odd = |c: char| c.is_whitespace() || c.is_control();
    match value {
        ValueRef::Any => f.write_str("=*"),
        ValueRef::String(text) => {
            f.write_char('=')?;
            let same = self::value(&bare).is_ok_and(|value| value.as_ref() == ValueRef::String(text));
            let plain = same && !bare.is_empty() && bare != "*" && !bare.starts_with('"');
            if plain && !bare.contains(odd) { f.write_str(&bare) } else { quote(f, text, '"') }
        }
        _ if self::value(&bare).is_ok_and(|inferred| inferred.as_ref() == value) => write!(f, "={bare}"),
        _ => write!(f, ":{}={bare}", value.value_type()),
    }
}
