//! Mistakes in settings. Without these checks, a server would silently use another folder than the one that was meant.

use std::path::{Component, Path};

/// Why such a value must be a mistake, and how to correct it.
#[must_use]
pub fn mistake(value: &str) -> Option<&'static str> {
    const QUOTES: [char; 2] = ['"', '\''];
    if value.contains('\r') {
        Some(
            "it ends with a carriage return, because its file has Windows line endings; remove them, as `dos2unix` does",
        )
    } else if value.contains(char::is_control) {
        Some("it contains an invisible character; retype it")
    } else if value.starts_with(QUOTES) || value.ends_with(QUOTES) {
        Some("it has quotes, and only a shell would remove them; write it without quotes")
    } else if value.trim() != value {
        Some("it begins or ends with a space; remove the space")
    } else {
        None
    }
}

/// The same for the path of a file or a folder.
#[must_use]
pub fn mistake_in_path(path: &Path) -> Option<&'static str> {
    let is_for_shells = |part: Component<'_>| part.as_os_str().as_encoded_bytes().starts_with(b"$");
    if path.as_os_str().is_empty() {
        Some("it is empty; write a path")
    } else if path.as_os_str().as_encoded_bytes().starts_with(b"~") || path.components().any(is_for_shells) {
        Some("only a shell expands ~ and variables; write the whole path")
    } else {
        mistake(&path.to_string_lossy())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistaken_paths_are_refused_with_the_reason() {
        for (path, reason) in [
            ("\"/var/lib/willow\"", "quotes"),
            ("'data'", "quotes"),
            ("data\r", "Windows line endings"),
            ("data\t", "invisible character"),
            ("data ", "a space"),
            (" /data", "a space"),
            ("~", "the whole path"),
            ("~/willow", "the whole path"),
            ("$HOME/willow", "the whole path"),
            ("/data/${NAME}", "the whole path"),
            ("", "empty"),
        ] {
            let found = mistake_in_path(Path::new(path));
            assert!(found.is_some_and(|found| found.contains(reason)), "{path:?}: {found:?}");
        }
        for path in
            ["willow-data", "/var/lib/my data", "./~/a", "/srv/Größe", "C:\\willow", "/a/b~", "it's/here", "/a$b"]
        {
            assert_eq!(mistake_in_path(Path::new(path)), None, "{path:?}");
        }
    }
}
