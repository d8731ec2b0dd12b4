//! The two forms of a connection string, as in "Connection Strings" of PostgreSQL's manual.
//!
//! The parser of `tokio-postgres` refuses parameters that it does not know, and fills in defaults that would hide the environment.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;

/// Parameters by name. Values are bytes, because a password need not be UTF-8.
pub(super) type Pairs = BTreeMap<String, Vec<u8>>;

/// Reads `postgresql://user:password@host:port/database?name=value`, or `name=value name='a value'`. An error never quotes the
/// address, which may have a password.
pub(super) fn parse(address: &str) -> Result<Pairs, &'static str> {
    let uri = address.strip_prefix("postgresql://").or_else(|| address.strip_prefix("postgres://"));
    uri.map_or_else(|| keywords(address), self::uri)
}

fn uri(uri: &str) -> Result<Pairs, &'static str> {
    let mut pairs = Pairs::new();
    let mut set = |name: &str, value: &str| {
        if !value.is_empty() {
            pairs.insert(name.to_owned(), percent_decode_str(value).collect());
        }
    };
    let is_in_query = |before: &str| before.split_once('?').is_some_and(|(_, query)| query.contains('='));
    let (credentials, rest) = uri.split_once('@').filter(|(before, _)| !is_in_query(before)).unwrap_or(("", uri));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, dbname) = rest.split_once('/').unwrap_or((rest, ""));
    let (hosts, ports): (Vec<_>, Vec<_>) = servers.split(',').map(host_and_port).collect::<Result<_, _>>()?;
    set("user", user);
    set("password", password);
    set("dbname", dbname);
    set("host", &hosts.join(","));
    if ports.iter().any(|port| !port.is_empty()) {
        set("port", &ports.join(","));
    }
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        match parameter.split_once('=').ok_or("a parameter has no `=`")? {
            // As in JDBC.
            ("ssl", "true") => set("sslmode", "require"),
            (name, value) => set(&percent_decode_str(name).decode_utf8_lossy(), value),
        }
    }
    Ok(pairs)
}

fn host_and_port(server: &str) -> Result<(&str, &str), &'static str> {
    let Some(ipv6) = server.strip_prefix('[') else { return Ok(server.split_once(':').unwrap_or((server, ""))) };
    match ipv6.split_once(']') {
        Some((host, "")) => Ok((host, "")),
        Some((host, rest)) => Ok((host, rest.strip_prefix(':').ok_or("only a port can follow an IPv6 address")?)),
        None => Err("an IPv6 address lacks its `]`"),
    }
}

fn keywords(mut rest: &str) -> Result<Pairs, &'static str> {
    let mut pairs = Pairs::new();
    while !rest.trim().is_empty() {
        let is_name = |name: &str| name.trim().chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
        let pair = rest.split_once('=').filter(|(name, _)| is_name(name));
        let (name, after) = pair.ok_or("it is neither a URL nor a list of `name=value`")?;
        let value;
        (value, rest) = self::value(after.trim_start())?;
        pairs.insert(name.trim().to_owned(), value.into_bytes());
    }
    Ok(pairs)
}

/// The value at the start of `text`, and the text after it.
fn value(text: &str) -> Result<(String, &str), &'static str> {
    let quoted = text.strip_prefix('\'');
    let (mut letters, mut value) = (quoted.unwrap_or(text).chars(), String::new());
    loop {
        match letters.next() {
            Some('\\') => value.extend(letters.next()),
            Some('\'') if quoted.is_some() => break,
            Some(letter) if quoted.is_some() || !letter.is_whitespace() => value.push(letter),
            None if quoted.is_some() => return Err("a quote is not closed"),
            _ => break,
        }
    }
    Ok((value, letters.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(address: &str, expected: &str) {
        let pairs = parse(address).unwrap();
        let shown: Vec<_> = pairs.iter().map(|(name, value)| format!("{name}={}", value.escape_ascii())).collect();
        assert_eq!(shown.join("|"), expected);
    }

    #[test]
    fn both_forms_are_read() {
        check("postgresql://", "");
        check("postgres://a:b%3F%FF@db/shop", "dbname=shop|host=db|password=b?\\xff|user=a");
        check("postgres://a:b/c?d@db", "host=db|password=b/c?d|user=a");
        check("postgres://one,[::1]:6432?user=a@b&ssl=true", "host=one,::1|port=,6432|sslmode=require|user=a@b");
        check("postgres:///shop?host=%2Frun%2Fpg", "dbname=shop|host=/run/pg");
        check(
            r"host = db sslrootcert='/etc/my ca.pem' password=a\ b",
            "host=db|password=a b|sslrootcert=/etc/my ca.pem",
        );
    }

    #[test]
    fn a_malformed_address_is_refused() {
        for address in ["shop", "mysql://a:secret@db/shop?a=b", "host='db", "postgres://[::1", "postgres://db?sslmode"]
        {
            assert!(parse(address).is_err(), "{address}");
        }
    }
}
