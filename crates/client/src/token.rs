//! The token by which a client identifies itself.

use std::{
    fmt,
    path::PathBuf,
    time::{Duration, Instant},
};

use http::HeaderValue;
use parking_lot::Mutex;

use crate::Error;

/// How long the client uses a token before it reads its file again.
const READ_AGAIN: Duration = Duration::from_secs(1);

/// A token, sent with every call. It is never printed.
#[derive(Clone, PartialEq, Eq)]
pub enum Token {
    /// The token itself.
    Text(String),
    /// A file with the token. If it changes, new calls use the new token.
    File(PathBuf),
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(_) => f.write_str("Text(..)"),
            Self::File(path) => f.debug_tuple("File").field(path).finish(),
        }
    }
}

/// The `Authorization` header with a token.
#[derive(Debug)]
pub(crate) struct Authorization {
    token: Token,
    last: Mutex<Last>,
}

/// The last header that was made.
#[derive(Debug)]
struct Last {
    header: HeaderValue,
    made: Instant,
}

impl Authorization {
    /// # Errors
    /// If the file cannot be read, or does not contain a token.
    pub(crate) fn new(token: &Token) -> Result<Self, Error> {
        let last = Last { header: header(token)?, made: Instant::now() };
        Ok(Self { token: token.clone(), last: Mutex::new(last) })
    }

    /// The header for the next call.
    pub(crate) fn header(&self) -> HeaderValue {
        let mut last = self.last.lock();
        if matches!(self.token, Token::File(_)) && last.made.elapsed() >= READ_AGAIN {
            last.made = Instant::now();
            match header(&self.token) {
                Ok(header) => last.header = header,
                // The file may be in the middle of being replaced.
                Err(error) => tracing::warn!(%error, "keeping the previous token"),
            }
        }
        last.header.clone()
    }
}

fn header(token: &Token) -> Result<HeaderValue, Error> {
    let (text, source) = match token {
        Token::Text(text) => (text.clone(), "the token".to_owned()),
        Token::File(path) => {
            let text = willow_input::text::read(path)
                .map_err(|error| Error::BadOption(format!("the token in {}: {error}", path.display())))?;
            (text, format!("the token in {}", path.display()))
        }
    };
    let text = text.trim();
    // The error must not contain the token.
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Error::BadOption(format!(
            "{source} is not valid: it must be one word of visible ASCII characters"
        )));
    }
    let mut header = HeaderValue::from_str(&format!("Bearer {text}"))
        .map_err(|error| Error::BadOption(format!("{source}: {error}")))?;
    // So it is not printed, and HTTP/2 does not keep it in its table.
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_sent_and_never_printed() {
        let token = Token::Text("s3cret\n".to_owned());
        let authorization = Authorization::new(&token).unwrap();
        assert_eq!(authorization.header(), "Bearer s3cret");
        let options = crate::Options { token: Some(token), ..crate::Options::default() };
        let printed = format!("{options:?} {authorization:?} {:?}", authorization.header());
        assert!(!printed.contains("s3cret"), "{printed}");
    }

    #[test]
    fn a_token_that_is_none_is_refused_without_a_copy_of_it() {
        for bad in ["", " \n", "s3cret s3cret", "s3cret\r\nx: y", "s3cret\u{e9}"] {
            let error = Authorization::new(&Token::Text(bad.to_owned())).unwrap_err().to_string();
            assert!(!error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn a_file_is_read_again_and_a_bad_one_changes_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("token");
        assert!(Authorization::new(&Token::File(file.clone())).is_err(), "there is none");
        std::fs::write(&file, "one\n").unwrap();
        let authorization = Authorization::new(&Token::File(file.clone())).unwrap();
        let after = |text: &str| {
            std::fs::write(&file, text).unwrap();
            let mut last = authorization.last.lock();
            last.made = last.made.checked_sub(READ_AGAIN).unwrap();
            drop(last);
            authorization.header()
        };
        assert_eq!(after("two\n"), "Bearer two");
        assert_eq!(after("\u{feff}two\r\n"), "Bearer two", "as editors on Windows save it");
        assert_eq!(after(""), "Bearer two");
        assert_eq!(after("three"), "Bearer three");
    }
}
