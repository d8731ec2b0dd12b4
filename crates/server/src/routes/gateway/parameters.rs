//! Parses the URL of a forward-auth request. Errors can reach the public, so they name parameters, but never values.

use std::borrow::Cow;

use http::{HeaderMap, HeaderName, HeaderValue, header};
use willow_api::{ErrorCode, Problem};
use willow_core::limiter::{CheckEntry, Costs};
use willow_model::{
    KeyValues, Origin, Value, ValueType,
    limits::{COST_MAX, KEY_BYTES, PAIRS, UNITS},
    text,
};

use super::values;
use crate::reply::Failure;

/// Each key and each cost with a default, and the other options.
const PARAMETERS: usize = 2 * (PAIRS + UNITS) + 4;

/// What the URL and the headers that it names ask for.
#[derive(Debug)]
pub(super) enum Parsed {
    /// The request id is empty if there is none.
    Check { entry: CheckEntry, request_id: Vec<u8> },
    /// This header is missing, has conflicting values, or does not have the expected content.
    BadHeader { name: HeaderName, expected: &'static str },
}

/// Whether the URL asks for 403 as the status of a refusal.
pub(super) fn asks_for_403(query: &str) -> bool {
    form_urlencoded::parse(query.as_bytes()).any(|(name, text)| name == "_status" && text == "403")
}

pub(super) fn parse(query: &str, headers: &HeaderMap) -> Result<Parsed, Failure> {
    let all: Vec<_> = form_urlencoded::parse(query.as_bytes()).take(PARAMETERS + 1).collect();
    let mut parser = Parser {
        all: &all,
        headers,
        pairs: Vec::new(),
        amount: None,
        is_used: false,
        costs: Vec::new(),
        request_id: None,
        bad_header: None,
    };
    for (at, (name, text)) in all.iter().enumerate() {
        let parsed = match at {
            PARAMETERS => Err("the URL has too many parameters; remove some".into()),
            _ if all[..at].iter().any(|(earlier, _)| earlier == name) => Err("it is repeated; give it once".into()),
            _ => parser.parameter(name, text),
        };
        parsed.map_err(|reason| invalid(name, &reason))?;
    }
    let Parser { pairs, amount, is_used, costs, request_id, bad_header, .. } = parser;
    if pairs.is_empty() {
        return Err(invalid("query", "it has no key values; add one, as in ?tenant=7 or ?_header.tenant=X-Tenant"));
    }
    let key_values = KeyValues::collect(Origin::User, pairs).map_err(|error| invalid("query", &error.to_string()))?;
    let costs = Costs::from_iter(costs);
    costs.check().map_err(|bounds| invalid("_cost", &bounds))?;
    // The check before the request has counted the request itself.
    let amount = amount.unwrap_or_else(|| (!is_used || costs.is_empty()).into());
    let (entry, request_id) =
        (CheckEntry { key_values, amount, costs, is_used }, request_id.unwrap_or_default().to_vec());
    Ok(bad_header.map_or(Parsed::Check { entry, request_id }, |(name, expected)| Parsed::BadHeader { name, expected }))
}

/// What is wrong with a parameter, and how to fix it.
type Reason = Cow<'static, str>;

struct Parser<'a> {
    all: &'a [(Cow<'a, str>, Cow<'a, str>)],
    headers: &'a HeaderMap,
    pairs: Vec<(&'a str, Value)>,
    amount: Option<u64>,
    is_used: bool,
    costs: Vec<(&'a str, u64)>,
    request_id: Option<&'a [u8]>,
    bad_header: Option<(HeaderName, &'static str)>,
}

impl<'a> Parser<'a> {
    fn parameter(&mut self, name: &'a str, text: &'a str) -> Result<(), Reason> {
        match name.split_once('.').map_or((name, None), |(option, rest)| (option, Some(rest))) {
            _ if !name.starts_with('_') => {
                let (key, value_type) = typed_key(name)?;
                self.pairs.push((key, literal(text, value_type)?));
            }
            ("_header", Some(key)) => self.pair_from_header(key, header_name(text)?)?,
            ("_default", Some(key)) if self.options("_header.").any(|(it, _)| values::split_type(it).0 == key) => {}
            ("_default", Some(_)) => return Err("no _header has this key; add one, and put any type there".into()),
            ("_status", None) if matches!(text, "403" | "429") => {}
            ("_status", None) => return Err("it must be 429 or 403".into()),
            ("_amount", None) => self.amount = Some(number(text)?),
            ("_cost", Some(unit)) => {
                let (amount, is_default) = (cost(text)?, self.options("_cost_header.").any(|(it, _)| it == unit));
                self.costs.extend((!is_default).then_some((unit, amount)));
            }
            ("_cost_header", Some(unit)) => self.cost_from_header(unit, header_name(text)?),
            ("_used", None) => self.is_used = text.parse().map_err(|_| "it must be true or false")?,
            ("_request_id" | "_request_id_header", None) if self.request_id.is_some() => {
                return Err("give either _request_id or _request_id_header".into());
            }
            ("_request_id", None) => self.request_id = Some(text.as_bytes()),
            ("_request_id_header", None) => {
                self.request_id = Some(self.header(&header_name(text)?).unwrap_or_default())
            }
            _ => {
                return Err("there is no such option, and keys cannot start with _; the options are _header.KEY, \
                    _default.KEY, _status, _amount, _cost.UNIT, _cost_header.UNIT, _used, _request_id and \
                    _request_id_header"
                    .into());
            }
        }
        Ok(())
    }

    fn pair_from_header(&mut self, key: &'a str, name: HeaderName) -> Result<(), Reason> {
        let (key, value_type) = typed_key(key)?;
        let default = self.options("_default.").find(|(it, _)| *it == key).map(|(_, text)| text);
        let value = match (self.header(&name), default) {
            // Like the header, the default may be a string under a forced type: `anonymous` beside numeric ids.
            (Some([]), Some(text)) => {
                literal(text, value_type).unwrap_or_else(|_| values::value(text.as_bytes(), value_type))
            }
            (Some([]) | None, _) => {
                self.bad_header = Some((name, "one value"));
                // A placeholder, so that an invalid URL is reported whatever the headers are.
                Value::Bool(false)
            }
            (Some(bytes), _) => values::value(bytes, value_type),
        };
        self.pairs.push((key, value));
        Ok(())
    }

    /// `_cost.UNIT` is the default. If it is invalid, that parameter reports the error.
    fn cost_from_header(&mut self, unit: &'a str, name: HeaderName) {
        let amount = match self.header(&name) {
            Some([]) => self.options("_cost.").find(|(it, _)| *it == unit).and_then(|(_, text)| cost(text).ok()),
            digits => digits.and_then(capped_cost),
        };
        if amount.is_none() {
            self.bad_header = Some((name, "one non-negative integer"));
        }
        self.costs.push((unit, amount.unwrap_or(0)));
    }

    /// The parameters with this prefix, without it.
    fn options(&self, prefix: &'static str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.all.iter().filter_map(move |(name, text)| Some((name.strip_prefix(prefix)?, &**text)))
    }

    /// The value of a header, which is empty if it is missing. `None` if it has different values: whichever counted, the
    /// application might use the other one.
    fn header(&self, name: &HeaderName) -> Option<&'a [u8]> {
        let mut lines = self.headers.get_all(name).into_iter().map(HeaderValue::as_bytes).map(<[u8]>::trim_ascii);
        let first = lines.next().unwrap_or_default();
        lines.all(|line| line == first).then_some(first)
    }
}

fn typed_key(name: &str) -> Result<(&str, Option<ValueType>), Reason> {
    match values::split_type(name) {
        _ if name.starts_with('_') => Err("a gateway cannot set reserved keys; remove the leading _ of the key".into()),
        (_, None) if name.contains(':') => Err("expected a type after the colon, such as string, i64 or u32".into()),
        typed => Ok(typed),
    }
}

/// A value in the URL. Unlike in a header, quotes make it a string.
fn literal(text: &str, value_type: Option<ValueType>) -> Result<Value, Reason> {
    if let Some(value_type) = value_type.filter(|value_type| *value_type != ValueType::String) {
        let mismatch = |_| format!("the value is not a valid {value_type}; change the value or the type").into();
        return Value::parse_as(text, value_type).map_err(mismatch);
    }
    Ok(match text.starts_with('"').then(|| text::unquote(text)) {
        Some(Ok((string, len))) if len == text.len() => values::value(string.as_bytes(), Some(ValueType::String)),
        _ => values::value(text.as_bytes(), value_type),
    })
}

fn header_name(text: &str) -> Result<HeaderName, Reason> {
    match text.parse() {
        Ok(header::AUTHORIZATION) => Err("Authorization carries the gateway's own token; name another header".into()),
        Ok(name) => Ok(name),
        Err(_) => Err("it must be the name of a header, such as X-Tenant".into()),
    }
}

fn number(text: &str) -> Result<u64, Reason> {
    text.parse().map_err(|_| "it must be a non-negative integer".into())
}

fn cost(text: &str) -> Result<u64, Reason> {
    let cost = text.parse().ok().filter(|cost| *cost <= COST_MAX);
    cost.ok_or_else(|| format!("it must be an integer from 0 to {COST_MAX}").into())
}

/// A cost in a header. No number is too large, because usage must not escape by its size.
fn capped_cost(digits: &[u8]) -> Option<u64> {
    digits.iter().try_fold(0, |cost, byte| Some(COST_MAX.min(cost * 10 + u64::from(char::from(*byte).to_digit(10)?))))
}

fn invalid(name: &str, reason: &str) -> Failure {
    let name = &name[..name.floor_char_boundary(KEY_BYTES)];
    Problem::new(ErrorCode::InvalidParameter, format!("{name}: {reason}")).at(name).into()
}
