//! Text in UTF-8 or UTF-16. Programs on Windows often write a byte-order mark, and older versions of PowerShell write UTF-16.

use std::{
    borrow::Cow,
    fs,
    io::{self, BufRead, Cursor, Read},
    path::Path,
};

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::Encoding;

/// The longest byte-order mark.
const MARK_BYTES: u64 = 3;

/// Reads a file.
///
/// # Errors
/// If this is not possible, or the file has no text.
pub fn read(file: &Path) -> io::Result<String> {
    decode(&fs::read(file)?)
}

/// Reads everything, such as standard input.
///
/// # Errors
/// If this is not possible, or it is not text.
pub fn read_from(mut input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.read_to_end(&mut bytes)?;
    decode(&bytes)
}

/// The same as UTF-8 without a mark, for text that is read line by line. UTF-16 is read as a whole.
///
/// # Errors
/// If it cannot be read.
pub fn as_utf8(mut input: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    let mut start = Vec::new();
    input.by_ref().take(MARK_BYTES).read_to_end(&mut start)?;
    if is_utf16(&start) {
        input.read_to_end(&mut start)?;
        return Ok(Box::new(Cursor::new(decode(&start)?)));
    }
    let start = without_mark(&start)?.into_owned();
    Ok(Box::new(Cursor::new(start).chain(input)))
}

/// The text that these bytes stand for.
///
/// # Errors
/// If they are not text.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    String::from_utf8(without_mark(bytes)?.into_owned()).map_err(|_| no_text())
}

/// The text that these bytes stand for, and the name of its encoding. Older programs use one of many that a language had before
/// Unicode, and do not say which. Then the text itself decides.
///
/// # Errors
/// If there is no such encoding, or if these bytes cannot be in it.
pub fn decode_any(bytes: &[u8], encoding: Option<&str>) -> Result<(String, &'static str), String> {
    let encoding = match encoding {
        Some(name) => Encoding::for_label(name.as_bytes())
            .ok_or_else(|| format!("there is no encoding {name:?}; write it like windows-1252 or shift_jis"))?,
        None => {
            match decode(bytes) {
                _ if bytes.starts_with(b"%PDF") => return Err("this is not text".to_owned()),
                Ok(text) if text.contains('\0') => {
                    let line = text.split('\n').take_while(|line| !line.contains('\0')).count() + 1;
                    return Err(format!("this is not text: line {line} has a NUL character"));
                }
                Ok(text) => return Ok((text, if is_utf16(bytes) { "UTF-16" } else { "UTF-8" })),
                Err(_) => {}
            }
            let lines = || bytes.split(|byte| *byte == b'\n');
            let odd = lines().position(|line| std::str::from_utf8(line).is_err()).map_or(0, |at| at + 1);
            if lines().any(|line| !line.is_ascii() && std::str::from_utf8(line).is_ok()) {
                return Err(format!("line {odd} is not UTF-8, but others are; save the file as UTF-8"));
            }
            let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
            detector.feed(bytes, true);
            detector.guess(None, Utf8Detection::Deny)
        }
    };
    let (text, encoding, is_wrong) = encoding.decode(bytes);
    if is_wrong || text.contains('\0') {
        return Err(format!("this is not text in {}; save it as UTF-8", encoding.name()));
    }
    Ok((text.into_owned(), encoding.name()))
}

/// Converts UTF-16 to UTF-8, and removes the byte-order mark. Other bytes stay as they are.
pub(crate) fn without_mark(bytes: &[u8]) -> io::Result<Cow<'_, [u8]>> {
    match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => Ok(Cow::Borrowed(text)),
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes),
        [1..=0xff, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=0xff, ..] => utf16(bytes, u16::from_be_bytes),
        _ => Ok(Cow::Borrowed(bytes)),
    }
}

/// Without a mark, UTF-16 shows by its zeros: no text has this character, but each Latin letter has such a byte.
fn is_utf16(start: &[u8]) -> bool {
    matches!(start, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..=0xff, 0, ..] | [0, 1..=0xff, ..])
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> io::Result<Cow<'static, [u8]>> {
    let (units, rest) = bytes.as_chunks();
    let text: Result<String, _> = char::decode_utf16(units.iter().map(|bytes| unit(*bytes))).collect();
    match text {
        Ok(text) if rest.is_empty() => Ok(Cow::Owned(text.into_bytes())),
        _ => Err(no_text()),
    }
}

fn no_text() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "this is neither UTF-8 nor UTF-16; save it as UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_of(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_is_the_same_however_it_was_saved() {
        let text = "größe = 1 🌳\r\n";
        let marked = format!("\u{feff}{text}");
        for saved in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            utf16_of(text, u16::to_le_bytes),
            utf16_of(text, u16::to_be_bytes),
            utf16_of(&marked, u16::to_le_bytes),
            utf16_of(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decode(&saved).unwrap(), text, "{saved:?}");
            let lines = as_utf8(Cursor::new(saved.clone())).unwrap().lines();
            assert_eq!(lines.collect::<Result<Vec<_>, _>>().unwrap(), [text.trim_end()], "{saved:?}");
        }
        for short in ["", "a", "ab", "\n"] {
            assert_eq!(decode(short.as_bytes()).unwrap(), short);
            assert_eq!(as_utf8(short.as_bytes()).unwrap().lines().count(), usize::from(!short.is_empty()));
        }
    }

    #[test]
    fn other_bytes_are_refused() {
        // Latin-1, half a character in UTF-16, half a pair, and a program.
        for bytes in [&b"gr\xf6\xdfe"[..], b"\xff\xfea", b"\xff\xfe\x3c\xd8", b"\x7fELF\x02\x01\x01\0\0\0\xff"] {
            let error = decode(bytes).unwrap_err().to_string();
            assert!(error.contains("save it as UTF-8"), "{error}");
        }
    }
}
