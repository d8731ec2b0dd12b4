//! Where the database is, as users of `psql` say it, and how to connect to it.

mod address;
mod failure;
mod parameters;
mod password_file;
mod tls;
mod verifier;

use std::{ffi::OsString, net::IpAddr, path::PathBuf, str::FromStr, time::Duration};

use rand::seq::SliceRandom as _;
use tokio::time::timeout;
use tokio_postgres::{
    Client, Config, Socket,
    config::{ChannelBinding, LoadBalanceHosts, SslMode, TargetSessionAttrs},
    tls::MakeTlsConnect,
};
use tokio_postgres_rustls::MakeRustlsConnect;

pub(crate) use failure::reason;

use crate::Error;
use failure::Failure;
use parameters::Parameters;
use password_file::PasswordFile;
use tls::Tls;

/// By default, TCP notices a dead network after three times this many seconds.
const SILENCE_S: u64 = 10;
const CONNECT_TIMEOUT_S: i64 = 10;
/// `connect_timeout` holds for each IP address of a host. Together with the login, a host gets this many times as long.
const TIMEOUTS_PER_HOST: u32 = 3;
const DEFAULT_PORT: u16 = 5432;
/// Where builds of libpq look for the socket by default. A password file calls them `localhost`.
const DEFAULT_SOCKET_FOLDERS: [&str; 3] = ["/var/run/postgresql", "/run/postgresql", "/tmp"];
const EXAMPLE: &str = "write it as postgresql://USER@HOST/DATABASE";

type Connection = tokio_postgres::Connection<Socket, <MakeRustlsConnect as MakeTlsConnect<Socket>>::Stream>;

/// A PostgreSQL database.
#[derive(Clone)]
pub struct Database {
    /// What is the same for all hosts.
    config: Config,
    hosts: Vec<Host>,
    tls: Tls,
    password_file: Option<PasswordFile>,
    has_password: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Host {
    /// A name, an IP address, or the folder of a Unix socket.
    name: String,
    address: Option<IpAddr>,
    port: u16,
}

/// Never shows the password.
impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database").field("hosts", &self.hosts).field("config", &self.config).finish_non_exhaustive()
    }
}

impl FromStr for Database {
    type Err = Error;

    /// Reads `postgresql://user:password@host/database?sslmode=verify-full`, or `host=… user=… dbname=…`. What the address leaves out
    /// comes from the environment variables of libpq, such as `PGSSLMODE`.
    fn from_str(address: &str) -> Result<Self, Error> {
        Self::new(address, &|name| std::env::var_os(name)).map_err(Error::BadAddress)
    }
}

impl Database {
    fn new(address: &str, variable: &dyn Fn(&str) -> Option<OsString>) -> Result<Self, String> {
        let pairs = address::parse(address.trim()).map_err(|reason| format!("{reason}; {EXAMPLE}"))?;
        let has_password = pairs.contains_key("password");
        let parameters = Parameters::new(pairs, variable)?;
        let named = parameters.text("passfile").map(|path| PasswordFile { path: PathBuf::from(path), is_named: true });
        let usual = || parameters.in_home(".pgpass").map(|path| PasswordFile { path, is_named: false });
        Ok(Self {
            hosts: hosts(&parameters)?,
            config: config(&parameters)?,
            tls: Tls::new(&parameters)?,
            password_file: named.or_else(usual).filter(|_| parameters.password().is_none()),
            has_password,
        })
    }

    /// Whether the address itself has a password.
    #[must_use]
    pub fn has_password(&self) -> bool {
        self.has_password
    }

    /// Connects to the first host that accepts. The error is permanent only if that of every host is.
    pub(crate) async fn connect(&self) -> Result<(Client, Connection), Error> {
        let mut hosts: Vec<_> = self.hosts.iter().collect();
        if self.config.get_load_balance_hosts() == LoadBalanceHosts::Random {
            hosts.shuffle(&mut rand::rng());
        }
        let (mut reasons, mut is_transient) = (Vec::new(), false);
        for host in hosts {
            let failure = match Box::pin(self.connect_to(host)).await {
                Ok(connected) => return Ok(connected),
                Err(failure) => failure,
            };
            is_transient |= matches!(failure, Failure::Unavailable(_));
            let reason = match failure {
                Failure::Unavailable(reason) | Failure::Refused(reason) | Failure::Untrusted(reason) => reason,
                Failure::NoPassword => self.password(host).err().unwrap_or_else(|| {
                    "it asks for a password; put it into the address, PGPASSWORD or the password file".to_owned()
                }),
            };
            reasons.push(if self.hosts.len() == 1 { reason } else { format!("{}:{}: {reason}", host.name, host.port) });
        }
        Err(if is_transient { Error::Unavailable(reasons.join("; ")) } else { Error::Refused(reasons.join("; ")) })
    }

    async fn connect_to(&self, host: &Host) -> Result<(Client, Connection), Failure> {
        let mut config = self.config.clone();
        config.host(&host.name).port(host.port).ssl_negotiation(self.tls.negotiation);
        if let Some(address) = host.address {
            config.hostaddr(address);
        }
        // What is wrong with the file matters only if the server asks for a password.
        if let Ok(Some(password)) = self.password(host) {
            config.password(password);
        }
        let longest = config.get_connect_timeout().map_or(Duration::MAX, |one| one.saturating_mul(TIMEOUTS_PER_HOST));
        let is_socket = host.name.starts_with('/') && host.address.is_none();
        let mut first_refusal = None;
        for mode in if is_socket { &[SslMode::Disable] } else { self.tls.attempts } {
            let connected = timeout(longest, config.ssl_mode(*mode).connect(self.tls.connector.clone())).await;
            let silent = |_| Failure::Unavailable(format!("it has not accepted the connection within {longest:?}"));
            match connected.map_err(silent)?.map_err(Failure::from) {
                Ok(connected) => return Ok(connected),
                Err(Failure::Refused(reason)) => drop(first_refusal.get_or_insert(reason)),
                Err(failure) => return Err(failure),
            }
        }
        Err(Failure::Refused(first_refusal.unwrap_or_default()))
    }

    fn password(&self, host: &Host) -> Result<Option<Vec<u8>>, String> {
        let Some(file) = &self.password_file else { return Ok(None) };
        let name = if DEFAULT_SOCKET_FOLDERS.contains(&&*host.name) { "localhost" } else { &host.name };
        let user = self.config.get_user().unwrap_or_default();
        file.find([name, &host.port.to_string(), self.config.get_dbname().unwrap_or(user), user])
    }
}

fn hosts(parameters: &Parameters) -> Result<Vec<Host>, String> {
    let [names, addresses, ports] = ["host", "hostaddr", "port"].map(|name| parameters.list(name));
    let count = names.len().max(addresses.len());
    if ![0, count].contains(&names.len()) || ![0, count].contains(&addresses.len()) {
        return Err(parameters.invalid("hostaddr", "a list with one address for each host"));
    }
    if ![0, 1, count].contains(&ports.len()) {
        return Err(parameters.invalid("port", "one port, or a list with one for each host"));
    }
    let host = |at: usize| {
        let of = |list: &[&str], at: usize| list.get(at).filter(|value| !value.is_empty()).map(ToString::to_string);
        let (address, port) = (of(&addresses, at), of(&ports, if ports.len() == 1 { 0 } else { at }));
        let name = of(&names, at).or_else(|| address.clone());
        let (address, port) = (address.map(|text| text.parse()).transpose(), port.map(|text| text.parse()).transpose());
        Ok(Host {
            name: name.ok_or_else(|| format!("it names no host, and PGHOST does not either; {EXAMPLE}"))?,
            address: address.map_err(|_| parameters.invalid("hostaddr", "an IP address"))?,
            port: port.map_err(|_| parameters.invalid("port", "a number up to 65535"))?.unwrap_or(DEFAULT_PORT),
        })
    };
    (0..count.max(1)).map(host).collect()
}

fn config(parameters: &Parameters) -> Result<Config, String> {
    let mut config = Config::new();
    match parameters.text("user") {
        Some(user) => config.user(user),
        None => config.user(whoami::username().map_err(|error| format!("it names no user ({error}); {EXAMPLE}"))?),
    };
    if let Some(password) = parameters.password() {
        config.password(password);
    }
    if let Some(dbname) = parameters.text("dbname") {
        config.dbname(dbname);
    }
    if let Some(options) = Some(parameters.options()).filter(|options| !options.is_empty()) {
        config.options(options);
    }
    let name = parameters.text("application_name").or_else(|| parameters.text("fallback_application_name"));
    config.application_name(name.unwrap_or("willow relay"));
    if parameters.text("target_session_attrs").is_some_and(|wanted| wanted != "any") {
        config.target_session_attrs(TargetSessionAttrs::ReadWrite);
    }
    let bindings = [
        ("disable", ChannelBinding::Disable),
        ("prefer", ChannelBinding::Prefer),
        ("require", ChannelBinding::Require),
    ];
    config.channel_binding(parameters.choice("channel_binding", &bindings)?.unwrap_or(ChannelBinding::Prefer));
    let orders = [("disable", LoadBalanceHosts::Disable), ("random", LoadBalanceHosts::Random)];
    config.load_balance_hosts(parameters.choice("load_balance_hosts", &orders)?.unwrap_or(LoadBalanceHosts::Disable));

    // Zero stands for no limit, or for the default of the system.
    let connect_timeout_s = parameters.number("connect_timeout")?.unwrap_or(CONNECT_TIMEOUT_S);
    if let Ok(seconds @ 1..) = u64::try_from(connect_timeout_s) {
        config.connect_timeout(Duration::from_secs(seconds));
    }
    config.keepalives(parameters.number::<u32>("keepalives")? != Some(0));
    if let seconds @ 1.. = parameters.number("keepalives_idle")?.unwrap_or(SILENCE_S) {
        config.keepalives_idle(Duration::from_secs(seconds));
    }
    if let seconds @ 1.. = parameters.number("keepalives_interval")?.unwrap_or(SILENCE_S) {
        config.keepalives_interval(Duration::from_secs(seconds));
    }
    if let count @ 1.. =
        parameters.number("keepalives_count")?.or(parameters.number("keepalives_retries")?).unwrap_or(2)
    {
        config.keepalives_retries(count);
    }
    if let ms @ 1.. = parameters.number("tcp_user_timeout")?.unwrap_or(3000 * SILENCE_S) {
        config.tcp_user_timeout(Duration::from_millis(ms));
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database(address: &str, variables: &[(&str, &str)]) -> Result<Database, String> {
        Database::new(address, &|name| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| value.into())
        })
    }

    #[test]
    fn the_environment_fills_in_what_the_address_leaves_out() {
        let variables =
            [("PGHOST", "other"), ("PGPORT", "6432"), ("PGUSER", "ann"), ("PGSSLMODE", "require"), ("PGTZ", "UTC")];
        let found = database("postgres://one,two/shop?keepalives_count=7&tcp_user_timeout=500", &variables).unwrap();
        let hosts: Vec<_> = found.hosts.iter().map(|host| (&*host.name, host.port)).collect();
        assert_eq!(hosts, [("one", 6432), ("two", 6432)]);
        assert_eq!((found.config.get_user(), found.config.get_options()), (Some("ann"), Some("-c timezone=UTC")));
        assert_eq!(found.config.get_keepalives_retries(), Some(7));
        assert_eq!(found.config.get_tcp_user_timeout(), Some(&Duration::from_millis(500)));
        assert_eq!(found.tls.attempts, [SslMode::Require]);
        assert_eq!(database("sslmode=disable", &variables).unwrap().tls.attempts, [SslMode::Disable]);
    }

    #[test]
    fn what_cannot_be_honoured_is_refused_by_its_name() {
        for (address, variable, expected) in [
            ("postgres://db/shop?sslmode=full", ("", ""), "sslmode must be one of disable"),
            ("host=db", ("PGSSLMODE", "full"), "PGSSLMODE must be one of"),
            ("host=db", ("PGSSLCRL", "list.crl"), "does not support PGSSLCRL"),
            ("host=db", ("PGSERVICE", "shop"), "does not support PGSERVICE"),
            ("host=db", ("PGGSSENCMODE", "require"), "PGGSSENCMODE=require; it can be disable, prefer"),
            ("host=db target_session_attrs=standby", ("", ""), "it can be any, read-write, primary"),
            ("host=db sslpassword=secret", ("", ""), "the parameter `sslpassword`"),
            ("host=db ssl_max_protocol_version=TLSv1.1", ("", ""), "at least TLSv1.2"),
            ("host=a,b,c port=1,2", ("", ""), "one for each host"),
            ("postgres://db/shop?sslcert=a.pem", ("", ""), "give both"),
            ("user=a", ("", ""), "names no host"),
            ("host=db sslmode=verify-ca", ("PGSSLROOTCERT", "/no/such.pem"), "/no/such.pem"),
        ] {
            let error = database(address, &[variable]).unwrap_err();
            assert!(error.contains(expected) && !error.contains("secret"), "{address}: {error}");
        }
    }

    #[test]
    fn the_password_is_never_shown() {
        let database = database("postgres://a:secret@db/shop", &[]).unwrap();
        assert!(database.has_password() && !format!("{database:?}").contains("secret"));
    }
}
