//! Compresses with LZ4 and, if there is a key, encrypts with [age](https://age-encryption.org/v1).

use std::{
    fmt,
    io::{Read, Write},
    path::Path,
};

use age::{DecryptError, Decryptor, Encryptor, Identity, Recipient, pq, x25519};

use crate::Error;

/// The first bytes of an age file. As the length of compressed data, they would exceed [`MAX_BYTES`].
const AGE_MAGIC: &[u8] = b"age-";
/// The most that is sealed at once. It keeps a damaged length from exhausting the memory.
const MAX_BYTES: usize = 256 << 20;

/// The first key encrypts, and all decrypt.
#[derive(Default)]
pub(crate) struct Codec {
    keys: Vec<Key>,
}

struct Key {
    secret: Box<dyn Identity + Send + Sync>,
    public: Box<dyn Recipient + Send + Sync>,
    /// The public key as text. A post-quantum one is cut to the length of the others.
    name: String,
}

impl Key {
    fn parse(line: &str) -> Option<Self> {
        if let Ok(secret) = line.parse::<x25519::Identity>() {
            let public = secret.to_public();
            return Some(Self { name: public.to_string(), secret: Box::new(secret), public: Box::new(public) });
        }
        let secret = line.parse::<pq::Identity>().ok()?;
        let public = secret.to_public();
        Some(Self { name: format!("{:.62}", public.to_string()), secret: Box::new(secret), public: Box::new(public) })
    }

    fn encrypt(&self, plain: &[u8]) -> Result<Vec<u8>, age::EncryptError> {
        let encryptor = Encryptor::with_recipients(std::iter::once(&*self.public as &dyn Recipient))?;
        let mut writer = encryptor.wrap_output(Vec::with_capacity(plain.len() + 4096))?;
        writer.write_all(plain)?;
        Ok(writer.finish()?)
    }
}

/// Why sealed bytes cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unreadable {
    NoKey,
    WrongKey,
    Damaged,
}

impl fmt::Debug for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Codec").field("recipient", &self.recipient()).finish()
    }
}

impl Codec {
    pub(crate) fn with_key_file(path: &Path) -> Result<Self, Error> {
        let file = path.to_string_lossy();
        if file.to_ascii_uppercase().contains("AGE-SECRET-KEY-") {
            return Err(Error::Key(
                "the backup key file is a key itself; save it in a file, and give that path".into(),
            ));
        }
        let invalid = |reason: String| {
            Error::Key(format!(
                "the backup key file {file} {reason}; give the key of the existing backups, or for new ones, create one with \
                 `age-keygen -o FILE`"
            ))
        };
        let text = willow_input::text::read(path).map_err(|error| invalid(format!("cannot be read: {error}")))?;
        Self::with_keys(&text).map_err(invalid)
    }

    /// Errors never quote the text.
    pub(crate) fn with_keys(text: &str) -> Result<Self, String> {
        let lines = text.lines().map(str::trim).zip(1..).filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
        let parse = |(line, number): (&str, u32)| {
            Key::parse(line).ok_or_else(|| format!("has no secret key (AGE-SECRET-KEY-...) in line {number}"))
        };
        let keys = lines.map(parse).collect::<Result<Vec<_>, _>>()?;
        if keys.is_empty() { Err("has no key".to_owned()) } else { Ok(Self { keys }) }
    }

    /// The public key for which new data is encrypted.
    pub(crate) fn recipient(&self) -> Option<String> {
        self.keys.first().map(|key| key.name.clone())
    }

    pub(crate) fn seal(&self, plain: &[u8]) -> Result<Vec<u8>, Error> {
        if plain.len() > MAX_BYTES {
            return Err(Error::Settings(format!("{} bytes are too large for one object of a backup", plain.len())));
        }
        let compressed = lz4_flex::block::compress_prepend_size(plain);
        let Some(key) = self.keys.first() else { return Ok(compressed) };
        key.encrypt(&compressed).map_err(|error| Error::Key(format!("encryption failed: {error}")))
    }

    pub(crate) fn open(&self, sealed: &[u8]) -> Result<Vec<u8>, Unreadable> {
        if !sealed.starts_with(AGE_MAGIC) {
            return decompress(sealed);
        }
        let decryptor = Decryptor::new_buffered(sealed).map_err(|_| Unreadable::Damaged)?;
        let mut reader = match decryptor.decrypt(self.keys.iter().map(|key| &*key.secret as &dyn Identity)) {
            Ok(reader) => reader,
            Err(_) if self.keys.is_empty() => return Err(Unreadable::NoKey),
            Err(DecryptError::NoMatchingKeys) => return Err(Unreadable::WrongKey),
            Err(_) => return Err(Unreadable::Damaged),
        };
        let mut compressed = Vec::with_capacity(sealed.len());
        reader.read_to_end(&mut compressed).map_err(|_| Unreadable::Damaged)?;
        decompress(&compressed)
    }
}

fn decompress(compressed: &[u8]) -> Result<Vec<u8>, Unreadable> {
    match lz4_flex::block::uncompressed_size(compressed) {
        Ok((size, rest)) if size <= MAX_BYTES => {
            lz4_flex::block::decompress(rest, size).map_err(|_| Unreadable::Damaged)
        }
        _ => Err(Unreadable::Damaged),
    }
}
