//! The connection parameters and environment variables of libpq. Each one is honoured or refused, never ignored.

use std::{collections::BTreeMap, ffi::OsString, path::PathBuf, str::FromStr};

use super::address::Pairs;

/// What the relay does with a parameter.
enum Support {
    Honoured,
    /// Only these values describe what the relay does anyway.
    Only(&'static [&'static str]),
}

use Support::{Honoured, Only};

const REFUSED: Support = Only(&[]);

/// The name, the variable that it defaults to, and the support, as of PostgreSQL 18. Other names are refused.
const PARAMETERS: &[(&str, Option<&str>, Support)] = &[
    ("host", Some("PGHOST"), Honoured),
    ("hostaddr", Some("PGHOSTADDR"), Honoured),
    ("port", Some("PGPORT"), Honoured),
    ("dbname", Some("PGDATABASE"), Honoured),
    ("user", Some("PGUSER"), Honoured),
    ("password", Some("PGPASSWORD"), Honoured),
    ("passfile", Some("PGPASSFILE"), Honoured),
    ("channel_binding", Some("PGCHANNELBINDING"), Honoured),
    ("connect_timeout", Some("PGCONNECT_TIMEOUT"), Honoured),
    ("options", Some("PGOPTIONS"), Honoured),
    ("application_name", Some("PGAPPNAME"), Honoured),
    ("fallback_application_name", None, Honoured),
    ("keepalives", None, Honoured),
    ("keepalives_idle", None, Honoured),
    ("keepalives_interval", None, Honoured),
    ("keepalives_count", None, Honoured),
    // The name of `keepalives_count` in `tokio-postgres`.
    ("keepalives_retries", None, Honoured),
    ("tcp_user_timeout", None, Honoured),
    ("load_balance_hosts", Some("PGLOADBALANCEHOSTS"), Honoured),
    // The relay writes, so it cannot use a standby.
    ("target_session_attrs", Some("PGTARGETSESSIONATTRS"), Only(&["any", "read-write", "primary"])),
    ("sslmode", Some("PGSSLMODE"), Honoured),
    ("requiressl", Some("PGREQUIRESSL"), Honoured),
    ("sslnegotiation", Some("PGSSLNEGOTIATION"), Honoured),
    ("sslrootcert", Some("PGSSLROOTCERT"), Honoured),
    ("sslcert", Some("PGSSLCERT"), Honoured),
    ("sslkey", Some("PGSSLKEY"), Honoured),
    ("sslsni", Some("PGSSLSNI"), Honoured),
    ("ssl_min_protocol_version", Some("PGSSLMINPROTOCOLVERSION"), Honoured),
    ("ssl_max_protocol_version", Some("PGSSLMAXPROTOCOLVERSION"), Honoured),
    ("sslcertmode", Some("PGSSLCERTMODE"), Only(&["allow", "disable"])),
    ("sslcompression", Some("PGSSLCOMPRESSION"), Only(&["0"])),
    ("client_encoding", Some("PGCLIENTENCODING"), Only(&["UTF8", "UTF-8", "utf8", "utf-8", "auto"])),
    ("gssencmode", Some("PGGSSENCMODE"), Only(&["disable", "prefer"])),
    ("gssdelegation", Some("PGGSSDELEGATION"), Only(&["0"])),
    ("min_protocol_version", Some("PGMINPROTOCOLVERSION"), Only(&["3.0"])),
    ("max_protocol_version", Some("PGMAXPROTOCOLVERSION"), Only(&["3.0", "3.2", "latest"])),
    ("sslcrl", Some("PGSSLCRL"), REFUSED),
    ("sslcrldir", Some("PGSSLCRLDIR"), REFUSED),
    ("require_auth", Some("PGREQUIREAUTH"), REFUSED),
    ("requirepeer", Some("PGREQUIREPEER"), REFUSED),
    ("krbsrvname", Some("PGKRBSRVNAME"), REFUSED),
    ("gsslib", Some("PGGSSLIB"), REFUSED),
    ("service", Some("PGSERVICE"), REFUSED),
];

/// Variables that libpq turns into settings of the session.
const SESSION_VARIABLES: [(&str, &str); 3] = [("PGDATESTYLE", "datestyle"), ("PGTZ", "timezone"), ("PGGEQO", "geqo")];

/// A value, and the parameter or variable that it came from.
struct Given {
    origin: &'static str,
    value: Vec<u8>,
}

/// The parameters of the address, and those of the environment that it does not have.
pub(super) struct Parameters {
    given: BTreeMap<&'static str, Given>,
    session_options: Vec<String>,
    home: Option<PathBuf>,
}

impl Parameters {
    pub(super) fn new(mut pairs: Pairs, variable: &dyn Fn(&str) -> Option<OsString>) -> Result<Self, String> {
        let variable = |name: &str| variable(name).filter(|value| !value.is_empty());
        let mut given = BTreeMap::new();
        for (name, variable_name, support) in PARAMETERS {
            let of_address = pairs.remove(*name).map(|value| Given { origin: name, value });
            let of_variable = |origin| Some(Given { origin, value: variable(origin)?.into_encoded_bytes() });
            let found = of_address.or_else(|| variable_name.and_then(of_variable));
            if let Some(found) = found.filter(|found| !found.value.is_empty()) {
                check(&found, support)?;
                given.insert(*name, found);
            }
        }
        if let Some(name) = pairs.keys().next() {
            return Err(format!("the relay does not support the parameter `{name}`; remove it"));
        }
        let option = |(name, setting): &(&str, &str)| {
            let value = variable(name)?.to_string_lossy().replace('\\', r"\\").replace(' ', r"\ ");
            (!value.eq_ignore_ascii_case("default")).then(|| format!("-c {setting}={value}"))
        };
        let session_options = SESSION_VARIABLES.iter().filter_map(option).collect();
        Ok(Self { given, session_options, home: variable("HOME").map(PathBuf::from) })
    }

    pub(super) fn password(&self) -> Option<&[u8]> {
        self.given.get("password").map(|given| &*given.value)
    }

    /// Every value except the password is UTF-8.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.given.get(name).and_then(|given| str::from_utf8(&given.value).ok())
    }

    /// The values of a parameter that has one for each host.
    pub(super) fn list(&self, name: &str) -> Vec<&str> {
        self.text(name).map(|list| list.split(',').map(str::trim).collect()).unwrap_or_default()
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, String> {
        self.text(name).map(|text| text.parse().map_err(|_| self.invalid(name, "a whole number"))).transpose()
    }

    /// What the value stands for, among `choices`.
    pub(super) fn choice<T: Copy>(&self, name: &str, choices: &[(&str, T)]) -> Result<Option<T>, String> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let found = choices.iter().find(|(choice, _)| *choice == text).map(|(_, meaning)| Some(*meaning));
        let names: Vec<_> = choices.iter().map(|(choice, _)| *choice).collect();
        found.ok_or_else(|| self.invalid(name, &format!("one of {}", names.join(", "))))
    }

    /// An error that names the parameter as the user has given it. It leaves out the value: in a malformed URL, that can be a part of
    /// the password.
    pub(super) fn invalid(&self, name: &str, expected: &str) -> String {
        format!("{} must be {expected}", self.given.get(name).map_or(name, |given| given.origin))
    }

    /// The command-line options for the server.
    pub(super) fn options(&self) -> String {
        let options = self.text("options").into_iter().chain(self.session_options.iter().map(String::as_str));
        options.collect::<Vec<_>>().join(" ")
    }

    /// A file that libpq uses by default, relative to the home directory.
    pub(super) fn in_home(&self, path: &str) -> Option<PathBuf> {
        self.home.as_ref().map(|home| home.join(path))
    }
}

fn check(Given { origin, value }: &Given, support: &Support) -> Result<(), String> {
    let is_password = matches!(*origin, "password" | "PGPASSWORD");
    match (str::from_utf8(value), support) {
        (Err(_), _) if !is_password => Err(format!("{origin} is not UTF-8")),
        (Ok(_), Only([])) => Err(format!("the relay does not support {origin}; remove it")),
        (Ok(text), Only(values)) if !values.contains(&text) => {
            Err(format!("the relay does not support {origin}={text}; it can be {}", values.join(", ")))
        }
        _ => Ok(()),
    }
}
