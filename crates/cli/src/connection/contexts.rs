//! Contexts: servers with their tokens. `willow login` keeps them in a file that only its owner can read.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    fs::DirBuilder,
    io::{ErrorKind, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
};

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization as _;

use crate::output::failure::Failure;

/// All contexts of a user.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Contexts {
    /// The name of the context in use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) in_use: Option<String>,
    /// By name.
    #[serde(default)]
    pub(crate) contexts: BTreeMap<String, Context>,
}

/// A server, and how to identify oneself there. It has a secret, so it cannot be printed.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Context {
    /// One URL, or several of one cluster, separated by commas.
    pub(crate) server: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) ca_file: Option<PathBuf>,
    /// Empty after `willow logout`.
    pub(crate) token: String,
}

impl Context {
    /// Whether all these URLs belong to the server of the context.
    pub(crate) fn is_for(&self, server: &str) -> bool {
        urls(server).all(|url| urls(&self.server).any(|own| own == url))
    }
}

/// The name of a context. Systems write letters such as `ö` as one character or as two, and both mean the same name.
pub(crate) fn name(text: &str) -> Result<String, Infallible> {
    Ok(text.nfc().collect())
}

fn urls(server: &str) -> impl Iterator<Item = &str> {
    server.split(',').map(|url| url.trim().trim_end_matches('/')).filter(|url| !url.is_empty())
}

impl Contexts {
    /// Reads the file. Without a file that this user can read, there are no contexts.
    pub(crate) fn load() -> Result<Self, Failure> {
        let Some(path) = path() else { return Ok(Self::default()) };
        let text = match willow_input::text::read(&path) {
            Ok(text) => text,
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
                return Ok(Self::default());
            }
            Err(error) => return Err(Failure::Other(anyhow::Error::new(error).context(path.display().to_string()))),
        };
        // The message of the parser would show the line, and so perhaps a token.
        Self::parse(&text).map_err(|error| {
            let line = text[..error.span().map_or(0, |span| span.start)].lines().count().max(1);
            Failure::usage(format!("{}, line {line}, is not valid; correct it, or delete the file", path.display()))
        })
    }

    fn parse(text: &str) -> Result<Self, toml::de::Error> {
        let Self { in_use, contexts } = toml::from_str(text)?;
        let name = |text: String| text.nfc().collect::<String>();
        let contexts = contexts.into_iter().map(|(its_name, context)| (name(its_name), context)).collect();
        Ok(Self { in_use: in_use.map(name), contexts })
    }

    /// Writes the file.
    pub(crate) fn save(&self) -> Result<(), Failure> {
        let path = path().context("there is no directory for contexts; set HOME or XDG_CONFIG_HOME")?;
        let save = || {
            let folder = path.parent().context("it needs a folder")?;
            DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
            // Only its owner can read such a file.
            let mut file = tempfile::NamedTempFile::new_in(folder)?;
            file.write_all(toml::to_string(self)?.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(&path)?;
            anyhow::Ok(())
        };
        Ok(save().with_context(|| format!("{} cannot be written", path.display()))?)
    }

    /// The name under which a login at this server is kept.
    pub(crate) fn name_for(&self, server: &str) -> String {
        let has_server = |name: &&String| self.contexts.get(*name).is_some_and(|context| context.server == server);
        self.in_use.as_ref().filter(has_server).cloned().unwrap_or_else(|| host(server).to_owned())
    }

    /// The context with this name, or else the one in use.
    pub(crate) fn choose(self, name: Option<&str>) -> Result<Option<Context>, Failure> {
        match name.or(self.in_use.as_deref()) {
            Some(name) => self.get(name).cloned().map(Some),
            None => Ok(None),
        }
    }

    /// The context with this name.
    pub(crate) fn get(&self, name: &str) -> Result<&Context, Failure> {
        let missing =
            || format!("there is no context {name}; `willow context list` shows all, `willow login` adds one");
        self.contexts.get(name).ok_or_else(|| Failure::usage(missing()))
    }
}

/// The host and the port of the first URL.
fn host(server: &str) -> &str {
    let url = urls(server).next().unwrap_or_default();
    let after_scheme = url.split_once("://").map_or(url, |(_, rest)| rest);
    after_scheme.split('/').next().unwrap_or_default()
}

/// `~/.config/willow/contexts.toml`, unless `XDG_CONFIG_HOME` names another folder than `~/.config`.
fn path() -> Option<PathBuf> {
    let folder = |name| std::env::var_os(name).map(PathBuf::from).filter(|folder| folder.is_absolute());
    let config = folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")))?;
    Some(config.join("willow/contexts.toml"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_context_is_for_its_servers_only() {
        let server = "https://n1.example:7070,https://n2.example:7070/".to_owned();
        let context = Context { server, ca_file: None, token: "s3cret".to_owned() };
        for own in ["https://n1.example:7070/", "https://n2.example:7070, https://n1.example:7070"] {
            assert!(context.is_for(own), "{own}");
        }
        let others = [
            "http://n1.example:7070",
            "https://n1.example",
            "https://n1.example:7070.evil.example",
            "https://n1.example:7070,https://n3.example:7070",
        ];
        for other in others {
            assert!(!context.is_for(other), "{other}");
        }
    }

    #[test]
    fn contexts_read_back() {
        let context =
            Context { server: "https://a".to_owned(), ca_file: Some("/ca.pem".into()), token: "t".to_owned() };
        let contexts =
            Contexts { in_use: Some("a:7070".to_owned()), contexts: [("a:7070".to_owned(), context)].into() };
        assert_eq!(
            (&*contexts.name_for("https://a"), &*contexts.name_for("https://b:1/x,https://c")),
            ("a:7070", "b:1")
        );
        let read = Contexts::parse(&toml::to_string(&contexts).unwrap()).unwrap();
        assert!(read.choose(None).ok().flatten().is_some_and(|context| context.token == "t"));
    }
    #[test]
    fn a_name_is_found_however_its_letters_are_written() {
        let (one, two) = ("B\u{fc}ro", "Bu\u{308}ro");
        for in_file in [one, two] {
            let file =
                format!("in_use = \"{in_file}\"\n[contexts.\"{in_file}\"]\nserver = \"https://a\"\ntoken = \"t\"\n");
            let contexts = Contexts::parse(&file).unwrap();
            for typed in [one, two].map(name) {
                assert!(contexts.get(&typed.unwrap()).is_ok());
            }
            assert!(contexts.choose(None).ok().flatten().is_some());
        }
    }
}
