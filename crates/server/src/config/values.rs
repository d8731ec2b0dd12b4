//! Reads the values of settings as people write them.

use std::net::{SocketAddr, ToSocketAddrs as _};

use serde::{Deserialize, Deserializer, de::Error as _};

/// The address that `host:port` stands for. The host can be a name, such as `localhost`.
///
/// # Errors
/// If there is no such address.
pub fn resolve(text: &str) -> Result<SocketAddr, String> {
    let text = text.trim();
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    let write = "write an address and a port, such as 127.0.0.1:7070 or localhost:7070";
    let found = text.to_socket_addrs().map_err(|error| format!("{text:?} cannot be used ({error}); {write}"))?;
    // Many programs look for `localhost` only at its IPv4 address.
    let best = found.min_by_key(SocketAddr::is_ipv6);
    best.ok_or_else(|| format!("{text:?} has no address; {write}"))
}

pub(super) fn address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SocketAddr, D::Error> {
    resolve(&String::deserialize(deserializer)?).map_err(D::Error::custom)
}

pub(super) fn some_address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SocketAddr>, D::Error> {
    Option::<String>::deserialize(deserializer)?.map(|text| resolve(&text).map_err(D::Error::custom)).transpose()
}

/// Reads `true`, or a word that means the same in environment variables.
pub(super) fn switch<'de, D: Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Form {
        Bool(bool),
        Number(u64),
        Text(String),
    }
    let word = match Form::deserialize(deserializer)? {
        Form::Bool(is_on) => return Ok(is_on),
        Form::Number(number) => number.to_string(),
        Form::Text(text) => text.to_lowercase(),
    };
    match &*word {
        "true" | "yes" | "on" | "1" => Ok(true),
        "false" | "no" | "off" | "0" => Ok(false),
        _ => Err(D::Error::custom(format!("{word:?} is neither true nor false"))),
    }
}

/// Reads a name, which may look like a number. An empty one is none.
pub(super) fn some_name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "it must be a name, in quotes")]
    enum Form {
        Number(u64),
        Text(String),
    }
    let name = Option::<Form>::deserialize(deserializer)?.map(|form| match form {
        Form::Number(number) => number.to_string(),
        Form::Text(text) => text.trim().to_owned(),
    });
    Ok(name.filter(|name| !name.is_empty()))
}

/// Like [`list`].
pub(super) fn paths<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<std::path::PathBuf>, D::Error> {
    Ok(list(deserializer)?.into_iter().map(Into::into).collect())
}

/// Reads a list, or text with commas, as in an environment variable.
pub(super) fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Form {
        Text(String),
        List(Vec<String>),
    }
    let items = match Form::deserialize(deserializer)? {
        Form::Text(text) => text.split(',').map(str::to_owned).collect(),
        Form::List(items) => items,
    };
    let trimmed = items.iter().map(|item| item.trim());
    Ok(trimmed.filter(|item| !item.is_empty()).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use crate::Config;

    #[test]
    fn an_address_can_have_the_name_of_a_host() {
        let listen = |text: &str| serde_json::from_value::<Config>(serde_json::json!({ "listen": text }));
        assert_eq!(listen("localhost:7070").unwrap().listen, Config::default().listen);
        assert_eq!(listen("[::1]:1").unwrap().listen, "[::1]:1".parse().unwrap());
        for bad in ["localhost", "127.0.0.1", "localhost:77070", "7070"] {
            let error = listen(bad).unwrap_err().to_string();
            assert!(error.contains(bad) && error.contains("such as 127.0.0.1:7070"), "{error}");
        }
        let config: Config = serde_json::from_str(r#"{"peer_listen": "localhost:7171"}"#).unwrap();
        assert_eq!(config.peer_listen, "127.0.0.1:7171".parse().ok());
    }

    #[test]
    fn a_zone_is_any_name_and_mistakes_in_placement_are_refused_by_setting() {
        let config = |json: &str| serde_json::from_str::<Config>(json).unwrap();
        let zones = ["1", r#"" eu-west-1a ""#, r#""""#].map(|zone| config(&format!(r#"{{"zone": {zone}}}"#)).zone);
        assert_eq!(zones, [Some("1".to_owned()), Some("eu-west-1a".to_owned()), None]);
        for (json, setting) in [
            (r#"{"zone": "a,b"}"#, "zone"),
            (r#"{"leader_zone": "a"}"#, "leader_zone"),
            (r#"{"election_timeout_ms": 299}"#, "election_timeout_ms"),
            (r#"{"election_timeout_ms": 5001}"#, "election_timeout_ms"),
            (r#"{"rebuild_after_ms": 0}"#, "rebuild_after_ms"),
        ] {
            assert_eq!(config(json).validate().unwrap_err().name, setting);
        }
    }

    #[test]
    fn a_switch_can_be_any_usual_word() {
        let bootstrap = |json: &str| serde_json::from_str::<Config>(&format!(r#"{{"bootstrap": {json}}}"#));
        for (json, is_on) in [("true", true), ("1", true), (r#""Yes""#, true), (r#""True""#, true), (r#""off""#, false)]
        {
            assert_eq!(bootstrap(json).unwrap().bootstrap, is_on, "{json}");
        }
        assert!(bootstrap("2").is_err() && bootstrap(r#""maybe""#).is_err() && bootstrap(r#""""#).is_err());
    }

    #[test]
    fn a_list_may_be_text_with_commas() {
        let join = |json: &str| serde_json::from_str::<Config>(json).unwrap().join;
        assert_eq!(join(r#"{"join": "a:1, b:2,"}"#), ["a:1", "b:2"]);
        assert_eq!(join(r#"{"join": ["a:1", "b:2"]}"#), ["a:1", "b:2"]);
    }
}
