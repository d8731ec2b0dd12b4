//! Authenticates a request, by its bearer token or by its client certificate.

use std::sync::Arc;

use http::{HeaderMap, header};
use willow_api::{ErrorCode, Problem};
use willow_node::Unavailable;

use super::login;
use crate::{
    app::App,
    auth::{
        ClientCertificate, Principal,
        attributes::Attributes,
        signed::{self, Unverified},
    },
    convert::refusal,
    reply::Failure,
};

/// Why it is not known who sends a request.
#[derive(Debug)]
pub(crate) struct Unidentified {
    pub(crate) failure: Failure,
    /// If [`App::read_issuer_keys`] reads the keys at this URL again, the caller may be known.
    pub(crate) keys_url: Option<Box<str>>,
}

impl From<Failure> for Unidentified {
    fn from(failure: Failure) -> Self {
        Self { failure, keys_url: None }
    }
}

/// Finds out who sends a request. `certificate` is the client's certificate, if it has one.
pub(crate) fn identify(
    app: &App,
    headers: &HeaderMap,
    certificate: Option<&ClientCertificate>,
) -> Result<Principal, Unidentified> {
    let Some(outage) = app.backend.outage() else {
        return look_up(app, headers, certificate).map_err(|unknown| {
            // The token may be newer than what this node knows.
            let may_be_new = unknown.keys_url.is_none() && token(headers).is_some() && !app.backend.has_new_directory();
            if may_be_new { Failure::from(refusal::unavailable(&Unavailable::NoLeader)).into() } else { unknown }
        });
    };
    // A node that has lost data may not know a valid token, or even that access control is on.
    match look_up(app, headers, certificate) {
        Ok(principal)
            if matches!(principal, Principal::Identity(_, _))
                || !app.config().is_reachable()
                || outage != Unavailable::Repairing =>
        {
            Ok(principal)
        }
        _ => Err(Failure::from(refusal::unavailable(&outage)).into()),
    }
}

fn look_up(app: &App, headers: &HeaderMap, certificate: Option<&ClientCertificate>) -> Result<Principal, Unidentified> {
    let directory = app.backend.directory();
    if !directory.is_on {
        if app.waits_for_administrator() {
            return Err(not_authenticated(
                "the cluster has no administrator yet; its first node creates one, and writes the token to the file \
                 admin-token in its data directory",
            )
            .into());
        }
        return Ok(Principal::Unrestricted);
    }
    let mut authorizations = headers.get_all(header::AUTHORIZATION).iter();
    let Some(authorization) = authorizations.next() else {
        let certificate = certificate.filter(|shown| !shown.has_ended());
        return certificate
            .and_then(|shown| Principal::with(Attributes::Certificate(Arc::clone(&shown.names)), &directory))
            .ok_or_else(|| needs_token("this server requires authentication").into());
    };
    if authorizations.next().is_some() {
        return Err(not_authenticated("the request has the header Authorization more than once; send it once").into());
    }
    let token = authorization
        .to_str()
        .ok()
        .and_then(bearer)
        .ok_or_else(|| not_authenticated("the header Authorization must be `Bearer`, a space, and a token"))?;
    if signed::is_signed(token) {
        let identity = app.signed_tokens.identify(&directory, token, app.backend.wall_clock_ms());
        return identity
            .map_err(|Unverified { reason, keys_url }| Unidentified { failure: not_authenticated(&reason), keys_url });
    }
    match directory.by_token(token, app.backend.now_ms()) {
        Some(identity) => Ok(Principal::Identity(Arc::clone(identity), None)),
        None if token.starts_with(login::TOKEN_START) => {
            Err(not_authenticated("your login has ended; log in again, with `willow login` or in the console").into())
        }
        None => {
            let reason = "the token is not valid: it has ended, was revoked, or never existed; get a new one";
            Err(not_authenticated(reason).into())
        }
    }
}

/// The token of a request.
pub(crate) fn token(headers: &HeaderMap) -> Option<&str> {
    bearer(headers.get(header::AUTHORIZATION)?.to_str().ok()?)
}

/// The token in the header `Authorization`. The scheme may have any case (RFC 9110, 11.1).
fn bearer(authorization: &str) -> Option<&str> {
    let (scheme, token) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim()).filter(|token| !token.is_empty())
}

fn not_authenticated(detail: &str) -> Failure {
    Problem::new(ErrorCode::Unauthenticated, detail).into()
}

pub(super) fn needs_token(reason: &str) -> Failure {
    let problem = Problem::new(ErrorCode::Unauthenticated, reason);
    problem.advise("send your token with `Authorization: Bearer`").into()
}
