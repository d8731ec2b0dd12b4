//! Access control.

use willow_api::{ErrorCode, Problem, access as api, login};
use willow_core::access::{
    self, Directory, Grant, Identity, Issuer, Keys, Permission, PermissionSet, Proof, Quotas, Role, Token,
};
use willow_query::{Filter, Query};

use super::invalid;
use crate::{auth::key_set, reply::Failure};

/// Reads the grants of a request.
pub(crate) fn grants(grants: Vec<api::Grant>) -> Result<Vec<Grant>, Failure> {
    at_most(access::GRANTS, grants.len(), "grants")?;
    let read = |(at, given): (usize, api::Grant)| grant(given, &format!("grants[{at}]"));
    grants.into_iter().enumerate().map(read).collect()
}

fn grant(given: api::Grant, field: &str) -> Result<Grant, Failure> {
    let api::Grant { allow, space, queues, condition, reserved_keys } = given;
    let (mut single, mut roles) = (Vec::new(), Vec::new());
    for name in &allow {
        match (Permission::named(name), Role::ALL.iter().find(|role| role.as_str() == name)) {
            (Some(permission), _) => single.push(permission),
            (None, Some(role)) => roles.extend(role.permissions().iter()),
            (None, None) => return Err(no_such_permission(name, &format!("{field}.allow"))),
        }
    }
    let condition = if condition.trim().is_empty() {
        Filter::all()
    } else {
        let query = condition
            .parse::<Query>()
            .map_err(|error| Problem::new(ErrorCode::InvalidQuery, error.to_string()).at(format!("{field}.where")))?;
        if query != Query::of(query.filter.clone()) {
            let detail = "`where` accepts only conditions, without an order or a limit";
            return Err(Problem::new(ErrorCode::InvalidQuery, detail).at(format!("{field}.where")).into());
        }
        query.filter
    };
    let limits = Grant {
        permissions: PermissionSet::default(),
        space: space.map(Into::into),
        queues: queues.into_iter().map(Into::into).collect(),
        condition,
        reserved_keys: reserved_keys.into_iter().map(Into::into).collect(),
    };
    let of_roles = Grant { permissions: roles.into_iter().collect(), ..limits.clone() }.without_others();
    let permissions = single.into_iter().chain(of_roles.permissions.iter()).collect();
    let grant = Grant { permissions, ..limits };
    grant.check().map_err(|error| Problem::new(ErrorCode::InvalidGrant, error.to_string()).at(field))?;
    Ok(grant)
}

/// The permission with this name.
pub(crate) fn permission(name: &str, field: &str) -> Result<Permission, Failure> {
    Permission::named(name).ok_or_else(|| no_such_permission(name, field))
}

fn no_such_permission(name: &str, field: &str) -> Failure {
    let permissions = Permission::ALL.iter().map(|permission| permission.as_str());
    let roles = Role::ALL.iter().map(|role| role.as_str());
    let known: Vec<_> = permissions.chain(roles).collect();
    let detail = format!("there is no permission or role {name}; choose from {}", known.join(", "));
    Problem::new(ErrorCode::InvalidGrant, detail).at(field).into()
}

/// A grant, for a reply.
pub(crate) fn shown(grant: &Grant) -> api::Grant {
    api::Grant {
        allow: grant.permissions.iter().map(|permission| permission.as_str().to_owned()).collect(),
        space: grant.space.as_deref().map(str::to_owned),
        queues: grant.queues.iter().map(|queue| queue.to_string()).collect(),
        condition: if grant.condition.is_all() { String::new() } else { grant.condition.to_string() },
        reserved_keys: grant.reserved_keys.iter().map(|start| start.to_string()).collect(),
    }
}

/// Credentials other than tokens.
pub(crate) fn proofs(certificates: Vec<String>, claims: Vec<api::Claims>) -> Result<Vec<Proof>, Failure> {
    at_most(access::PROOFS, certificates.len(), "certificates")?;
    at_most(access::PROOFS, claims.len(), "claims")?;
    let claims = claims.into_iter().map(|api::Claims { issuer, claims }| Proof::Claims {
        issuer: issuer.into(),
        claims: claims.into_iter().map(|(claim, value)| (claim.into(), value.into())).collect(),
    });
    Ok(certificates.into_iter().map(|name| Proof::Certificate(name.into())).chain(claims).collect())
}

fn at_most(most: usize, count: usize, field: &str) -> Result<(), Failure> {
    if count <= most { Ok(()) } else { Err(invalid::out_of_bounds(field, format!("at most {most}")).into()) }
}

/// The limits of an identity.
pub(crate) fn quotas(quotas: api::Quotas) -> Result<Quotas, Failure> {
    let api::Quotas { calls_per_second, calls_at_once } = quotas;
    for (field, value) in [("quotas.calls_per_second", calls_per_second), ("quotas.calls_at_once", calls_at_once)] {
        if value == Some(0) {
            return Err(invalid::out_of_bounds(field, "at least 1").into());
        }
    }
    Ok(Quotas { calls_per_second, calls_at_once })
}

/// An identity, for a reply.
pub(crate) fn identity(identity: &Identity, now_ms: u64) -> api::Identity {
    let token = |token: &Token| api::TokenInfo {
        age_ms: now_ms.saturating_sub(token.made_ms),
        expires_in_ms: token.ends_ms.map(|ends_ms| ends_ms.saturating_sub(now_ms)),
        last_used_ago_ms: token.used_ms.map(|used_ms| now_ms.saturating_sub(used_ms)),
    };
    let certificates = identity.proofs.iter().filter_map(|proof| match proof {
        Proof::Certificate(name) => Some(name.to_string()),
        _ => None,
    });
    let claims = identity.proofs.iter().filter_map(|proof| match proof {
        Proof::Claims { issuer, claims } => Some(api::Claims {
            issuer: issuer.to_string(),
            claims: claims.iter().map(|(claim, value)| (claim.to_string(), value.to_string())).collect(),
        }),
        _ => None,
    });
    let Quotas { calls_per_second, calls_at_once } = identity.quotas;
    api::Identity {
        name: identity.name.to_string(),
        grants: identity.grants.iter().map(shown).collect(),
        tokens: identity.tokens().filter(|token| token.ends_ms.is_none_or(|at| at > now_ms)).map(token).collect(),
        certificates: certificates.collect(),
        claims: claims.collect(),
        quotas: api::Quotas { calls_per_second, calls_at_once },
        changed_by: identity.changed.by.to_string(),
        changed_ago_ms: now_ms.saturating_sub(identity.changed.at_ms),
        pending_groups: Vec::new(),
        person: identity.person.as_ref().map(|person| login::Person {
            provider: person.provider.to_string(),
            subject: Some(person.subject.to_string()),
            groups: person.groups.iter().map(ToString::to_string).collect(),
        }),
    }
}

/// All identities and issuers, by name.
pub(crate) fn list(directory: &Directory, identities: &[Identity], now_ms: u64) -> api::AccessList {
    let identities = identities.iter().map(|one| identity(one, now_ms)).collect();
    let issuer = |issuer: &Issuer| api::Issuer {
        name: issuer.name.to_string(),
        url: issuer.url.to_string(),
        audience: issuer.audience.to_string(),
        keys_url: if let Keys::Url(url) = &issuer.keys { Some(url.to_string()) } else { None },
    };
    let issuers = directory.issuers.iter().filter(|issuer| issuer.provider.is_none()).map(issuer).collect();
    let providers = directory.issuers.iter().filter_map(provider).collect();
    api::AccessList { is_on: directory.is_on, identities, issuers, providers }
}

/// An issuer at which people log in, for a reply.
pub(crate) fn provider(issuer: &Issuer) -> Option<login::Provider> {
    let provider = issuer.provider.as_ref()?;
    Some(login::Provider {
        name: issuer.name.to_string(),
        label: provider.label.to_string(),
        url: issuer.url.to_string(),
        client_id: issuer.audience.to_string(),
        has_secret: provider.client_secret.is_some(),
        scopes: provider.scopes.split(' ').map(str::to_owned).collect(),
        name_claim: provider.name_claim.to_string(),
        groups_claim: provider.groups_claim.to_string(),
        lifetime_ms: provider.lifetime_ms,
    })
}

/// Reads an issuer.
pub(crate) fn issuer(name: String, request: api::PutIssuerRequest) -> Result<Issuer, Failure> {
    let api::PutIssuerRequest { url, audience, keys_url, keys } = request;
    let refused = |field: &str, detail: &str| Err(Problem::new(ErrorCode::InvalidField, detail).at(field).into());
    let keys = match (keys_url, keys) {
        (Some(url), None) if url.starts_with("https://") => Keys::Url(url.into()),
        (Some(_), None) => return refused("keys_url", "the URL must begin with https://"),
        (None, Some(keys)) => {
            let text = keys.to_string();
            let has_keys = keys["keys"].as_array().is_some_and(|keys| !keys.is_empty());
            match key_set(text.as_bytes()) {
                Ok(usable) if has_keys && usable.is_empty() => {
                    return refused(
                        "keys",
                        "none of these keys can check signatures; they must be RSA, EC or Ed25519 keys",
                    );
                }
                Ok(_) => Keys::Set(text.into()),
                Err(reason) => return refused("keys", &reason),
            }
        }
        _ => return refused("keys_url", "give either keys_url or keys"),
    };
    Ok(Issuer { name: name.into(), url: url.into(), audience: audience.into(), keys, provider: None })
}
