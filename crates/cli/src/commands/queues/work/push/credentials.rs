//! The files with signing secrets and static headers. They can change while the worker runs. No error repeats their content.

use std::path::PathBuf;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD},
};
use http::{HeaderMap, HeaderName, HeaderValue};
use parking_lot::{Mutex, RwLock};
use ring::hmac;

const SECRET_PREFIX: &str = "whsec_";
/// Standard Webhooks recommends 24 to 64 bytes. Some of its own examples are shorter.
const SECRET_MIN_BYTES: usize = 16;
const NEW_SECRET: &str = "generate one with: echo \"whsec_$(openssl rand -base64 32)\"";
/// The headers that the protocol or HTTP itself needs, besides `webhook-…`.
const RESERVED_HEADERS: [&str; 8] = [
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "expect",
    "transfer-encoding",
    "upgrade",
];

pub(super) struct Credentials {
    secrets: Option<Reloaded<Vec<hmac::Key>>>,
    headers: Option<Reloaded<HeaderMap>>,
}

/// What a file contained when it was last valid.
struct Reloaded<T> {
    option: &'static str,
    path: PathBuf,
    parse: fn(&str) -> Result<T, String>,
    value: RwLock<T>,
    /// The last text or error, so that each change is logged once.
    seen: Mutex<Result<String, String>>,
}

impl Credentials {
    pub(super) fn read(secret_file: Option<PathBuf>, header_file: Option<PathBuf>) -> Result<Self, String> {
        if secret_file.as_ref().is_some_and(|path| path.to_string_lossy().starts_with(SECRET_PREFIX) && !path.exists())
        {
            return Err("--secret-file takes the name of a file, not the secret itself".to_owned());
        }
        Ok(Self {
            secrets: secret_file.map(|path| Reloaded::read("--secret-file", path, secrets)).transpose()?,
            headers: header_file.map(|path| Reloaded::read("--header-file", path, headers)).transpose()?,
        })
    }

    pub(super) fn reload(&self) {
        self.secrets.iter().for_each(Reloaded::reload);
        self.headers.iter().for_each(Reloaded::reload);
    }

    pub(super) fn headers(&self) -> HeaderMap {
        self.headers.as_ref().map(|file| file.value.read().clone()).unwrap_or_default()
    }

    /// The value of `webhook-signature`, if there are secrets.
    pub(super) fn signatures(&self, id: &str, timestamp: u64, body: &[u8]) -> Option<String> {
        Some(signatures(&self.secrets.as_ref()?.value.read(), id, timestamp, body))
    }
}

impl<T> Reloaded<T> {
    fn read(option: &'static str, path: PathBuf, parse: fn(&str) -> Result<T, String>) -> Result<Self, String> {
        let fault = |reason: String| format!("{option} {}: {reason}", path.display());
        let text = willow_input::text::read(&path).map_err(|error| fault(error.to_string()))?;
        let value = RwLock::new(parse(&text).map_err(fault)?);
        Ok(Self { option, path, parse, value, seen: Mutex::new(Ok(text)) })
    }

    fn reload(&self) {
        // A pipe, such as that of `<(…)`, can be read only once.
        if self.path.metadata().is_ok_and(|file| !file.is_file()) {
            return;
        }
        let text = willow_input::text::read(&self.path).map_err(|error| error.to_string());
        if std::mem::replace(&mut *self.seen.lock(), text.clone()) == text {
            return;
        }
        let (option, path) = (self.option, self.path.display());
        match text.and_then(|text| (self.parse)(&text)) {
            Ok(value) => {
                *self.value.write() = value;
                tracing::info!("{option} {path} was reloaded");
            }
            Err(reason) => tracing::warn!("{option} {path}: {reason}; its previous content stays in use"),
        }
    }
}

/// Signs as <https://www.standardwebhooks.com> specifies, once with each secret.
fn signatures(secrets: &[hmac::Key], id: &str, timestamp: u64, body: &[u8]) -> String {
    let prefix = format!("{id}.{timestamp}.");
    let signature = |secret| {
        let mut content = hmac::Context::with_key(secret);
        content.update(prefix.as_bytes());
        content.update(body);
        format!("v1,{}", STANDARD.encode(content.sign()))
    };
    secrets.iter().map(signature).collect::<Vec<_>>().join(" ")
}

/// The lines that are neither empty nor comments, with their numbers.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

fn secrets(text: &str) -> Result<Vec<hmac::Key>, String> {
    let secret = |(number, line): (usize, &str)| {
        let fault = |reason: &str| format!("line {number} {reason}; {NEW_SECRET}");
        let encoded = line.strip_prefix(SECRET_PREFIX);
        let encoded = encoded.ok_or_else(|| fault("must start with whsec_, without quotes or a variable name"))?;
        let bytes = STANDARD_NO_PAD.decode(encoded.trim_end_matches('='));
        let bytes = bytes.map_err(|_secret| fault("must have one secret in standard base64 after whsec_"))?;
        if bytes.len() < SECRET_MIN_BYTES {
            return Err(fault(&format!("has a secret of fewer than {SECRET_MIN_BYTES} bytes")));
        }
        Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
    };
    let secrets = lines(text).map(secret).collect::<Result<Vec<_>, _>>()?;
    if secrets.is_empty() { Err(format!("it has no secret; {NEW_SECRET}")) } else { Ok(secrets) }
}

fn headers(text: &str) -> Result<HeaderMap, String> {
    const FORMAT: &str = "write one header per line, such as `Authorization: Bearer TOKEN`";
    let mut headers = HeaderMap::new();
    for (number, line) in lines(text) {
        let header = line.split_once(':').filter(|(_, value)| !value.is_empty()).and_then(|(name, value)| {
            Some((HeaderName::try_from(name).ok()?, HeaderValue::try_from(value.trim()).ok()?))
        });
        let (name, value) = header.ok_or_else(|| format!("line {number} is not a header with a value; {FORMAT}"))?;
        if RESERVED_HEADERS.contains(&name.as_str()) || name.as_str().starts_with("webhook-") {
            return Err(format!("line {number} sets {name}, which the worker controls; remove it"));
        }
        headers.try_append(name, value).map_err(|_full| "it has too many headers")?;
    }
    if headers.is_empty() { Err(format!("it has no header; {FORMAT}")) } else { Ok(headers) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in the tests of the Standard Webhooks libraries.
    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
    const SIGNATURE: &str = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
    const OTHER: &str = "whsec_AAECAwQFBgcICQoLDA0ODw==";

    fn sign(credentials: &Credentials) -> String {
        credentials.signatures("msg_p5jXN8AQM9LWM0D4loKWxJek", 1_614_265_330, br#"{"test": 2432232314}"#).unwrap()
    }

    fn file(bytes: impl AsRef<[u8]>) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        file
    }

    fn with_secrets(bytes: impl AsRef<[u8]>) -> Result<Credentials, String> {
        Credentials::read(Some(file(bytes).path().into()), None)
    }

    #[test]
    fn the_example_of_the_specification_is_signed_however_its_secret_was_saved() {
        let utf16: Vec<u8> = format!("\u{feff}{SECRET}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let texts = [
            SECRET.to_owned(),
            format!("{SECRET}\n"),
            format!("\u{feff}{SECRET}\r\n"),
            format!("# since May\n\n  {SECRET} \t\n\n"),
        ];
        for bytes in texts.map(String::into_bytes).into_iter().chain([utf16]) {
            assert_eq!(sign(&with_secrets(&bytes).unwrap()), SIGNATURE, "{bytes:?}");
        }
        assert_eq!(sign(&with_secrets(OTHER).unwrap()), sign(&with_secrets(OTHER.trim_end_matches('=')).unwrap()));
    }

    #[test]
    fn a_rotation_signs_with_each_secret_and_survives_a_broken_file() {
        let file = file(SECRET);
        let credentials = Credentials::read(Some(file.path().into()), None).unwrap();
        let after = |text: &str| {
            std::fs::write(&file, text).unwrap();
            credentials.reload();
            sign(&credentials)
        };
        let new = sign(&with_secrets(OTHER).unwrap());
        assert_eq!(after(""), SIGNATURE);
        assert_eq!(after(&format!("{OTHER}\n{SECRET}\n")), format!("{new} {SIGNATURE}"));
        assert_eq!(after(OTHER), new);
        std::fs::remove_file(&file).unwrap();
        credentials.reload();
        assert_eq!(sign(&credentials), new);
    }

    #[test]
    fn an_invalid_secret_is_refused_without_being_repeated() {
        for (text, reason) in [
            ("# later\n".to_owned(), "no secret"),
            (SECRET.replace("whsec_", ""), "line 1 must start with whsec_"),
            (format!("\n\"{SECRET}\""), "line 2 must start with whsec_, without quotes"),
            (format!("SECRET={SECRET}"), "variable name"),
            (format!("{SECRET} {OTHER}"), "one secret"),
            ("whsec_MfKQ".to_owned(), "fewer than 16 bytes"),
        ] {
            let error = with_secrets(&text).err().unwrap();
            assert!(error.contains(reason) && !error.contains("MfKQ"), "{text}: {error}");
        }
        let error = Credentials::read(Some(SECRET.into()), None).err().unwrap();
        assert!(error.contains("name of a file") && !error.contains("MfKQ"), "{error}");
    }

    #[test]
    fn a_header_file_has_one_header_per_line() {
        let read = headers("# API\r\nAuthorization: Bearer a:b \r\nX-Tag:1\r\nx-tag: 2").unwrap();
        assert_eq!(read["authorization"], "Bearer a:b");
        assert_eq!(read.get_all("x-tag").iter().collect::<Vec<_>>(), ["1", "2"]);
        for (text, reason) in [
            ("", "no header"),
            ("Bearer hunter2", "line 1 is not a header"),
            ("Authorization: \n", "line 1 is not a header with a value"),
            ("a: b\nContent-Length: hunter2", "line 2 sets content-length"),
            ("Webhook-Id: hunter2", "sets webhook-id"),
        ] {
            let error = headers(text).unwrap_err();
            assert!(error.contains(reason) && !error.contains("hunter2"), "{text}: {error}");
        }
    }
}
