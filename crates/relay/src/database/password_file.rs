//! `~/.pgpass`: lines of `host:port:database:user:password`, as in "The Password File" of PostgreSQL's manual.

use std::{fs, io::ErrorKind, os::unix::fs::PermissionsExt as _, path::PathBuf};

#[derive(Clone, Debug)]
pub(super) struct PasswordFile {
    pub(super) path: PathBuf,
    /// Whether the user has named it. The default file need not exist.
    pub(super) is_named: bool,
}

impl PasswordFile {
    /// The password for a host, port, database and user. The file is read each time, so that passwords can be rotated.
    pub(super) fn find(&self, wanted: [&str; 4]) -> Result<Option<Vec<u8>>, String> {
        let fault = |reason: &dyn std::fmt::Display| format!("the password file {}: {reason}", self.path.display());
        let mode = match fs::metadata(&self.path) {
            Ok(metadata) => metadata.permissions().mode(),
            Err(error) if error.kind() == ErrorKind::NotFound && !self.is_named => return Ok(None),
            Err(error) => return Err(fault(&error)),
        };
        if mode & 0o077 != 0 {
            return Err(fault(&"other users have access to it; run `chmod 600` on it"));
        }
        Ok(find_in(&fs::read(&self.path).map_err(|error| fault(&error))?, wanted))
    }
}

fn find_in(file: &[u8], wanted: [&str; 4]) -> Option<Vec<u8>> {
    let lines = file.split(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"#"));
    lines.map(|line| line.strip_suffix(b"\r").unwrap_or(line)).find_map(|mut line| {
        for wanted in wanted {
            let (value, rest) = field(line);
            if !line.starts_with(b"*:") && value != wanted.as_bytes() {
                return None;
            }
            line = rest?;
        }
        Some(field(line).0)
    })
}

/// The first field without its escapes, and what follows its colon.
fn field(line: &[u8]) -> (Vec<u8>, Option<&[u8]>) {
    let (mut bytes, mut value) = (line.iter(), Vec::new());
    loop {
        match bytes.next() {
            None => return (value, None),
            Some(b':') => return (value, Some(bytes.as_slice())),
            Some(b'\\') => value.push(bytes.next().copied().unwrap_or(b'\\')),
            Some(byte) => value.push(*byte),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_counts() {
        let file =
            b"# db:*:*:*:comment\ndb:5432:shop\ndb:6432:*:ann:port\n\\:\\:1:*:*:ann:a\\:b\\\\\r\n*:*:shop:ann:any\n";
        let find = |host, user| find_in(file, [host, "5432", "shop", user]);
        assert_eq!(find("::1", "ann").unwrap(), br"a:b\");
        assert_eq!(find("db", "ann").unwrap(), b"any");
        assert_eq!(find("db", "bob"), None);
    }
}
