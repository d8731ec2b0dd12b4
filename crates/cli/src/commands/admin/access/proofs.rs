//! The options for proofs other than a token.

use std::collections::BTreeMap;

use willow_api::{
    access::{AccessList, Claims},
    login::GROUPS_CLAIM,
};

use crate::output::failure::Failure;

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("vouched").args(["claims", "groups"]).multiple(true))]
pub(super) struct Proofs {
    /// Name in a client certificate that authenticates this identity (mutual TLS); can be repeated
    #[arg(long = "certificate", value_name = "NAME")]
    pub(super) certificates: Vec<String>,
    /// Users in this group at their provider receive these grants when they log in; can be repeated
    #[arg(long = "group", id = "groups", value_name = "GROUP")]
    groups: Vec<String>,
    /// Issuer whose signed tokens authenticate this identity if they match every --claim; or the provider for --group
    /// and --claim
    #[arg(long, visible_alias = "provider", value_name = "NAME", requires = "vouched")]
    issuer: Option<String>,
    /// Claim that the signed token or the user must have; a trailing `*` is a wildcard
    #[arg(long = "claim", id = "claims", value_name = "CLAIM=VALUE", value_parser = claim, requires = "issuer")]
    claims: Vec<(String, String)>,
}

impl Proofs {
    /// The sets of claims. Each is enough.
    pub(super) fn claims(&self, access: &AccessList) -> Result<Vec<Claims>, Failure> {
        let claims = BTreeMap::from_iter(self.claims.clone());
        if claims.contains_key("email") {
            eprintln!(
                "note: an email address counts only if the issuer has verified it, and it can pass to another user; prefer \
                 --claim sub=…, or --claim oid=… at Microsoft Entra ID"
            );
        }
        if self.groups.is_empty() {
            return Ok(self.issuer.clone().map(|issuer| Claims { issuer, claims }).into_iter().collect());
        }
        if claims.contains_key(GROUPS_CLAIM) {
            return Err(Failure::usage("give either --group or --claim groups=…"));
        }
        let issuer = self.provider(access)?;
        let of_group = |group: &String| {
            let claims = claims.clone().into_iter().chain([(GROUPS_CLAIM.to_owned(), group.clone())]).collect();
            Claims { issuer: issuer.to_owned(), claims }
        };
        Ok(self.groups.iter().map(of_group).collect())
    }

    /// The provider that has the groups.
    fn provider<'a>(&self, access: &'a AccessList) -> Result<&'a str, Failure> {
        let names: Vec<&str> = access.providers.iter().map(|provider| provider.name.as_str()).collect();
        let chosen: Vec<_> =
            names.iter().filter(|name| self.issuer.as_deref().is_none_or(|one| one == **name)).collect();
        match chosen[..] {
            [name] => Ok(name),
            _ if names.is_empty() => {
                Err(Failure::usage("groups need a provider; add it with `willow access provider put`"))
            }
            _ => Err(Failure::usage(format!(
                "specify the group's provider with --provider, one of: {}",
                names.join(", ")
            ))),
        }
    }
}

fn claim(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write it like repository=acme/shop")?;
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn groups_belong_to_the_only_provider_or_to_the_named_one() {
        let issuers = |providers: &[&str], issuer: Option<&str>| {
            let provider = |name| {
                json!({"name": name, "label": "", "url": "", "client_id": "", "has_secret": false, "scopes": [], "name_claim": "",
                    "groups_claim": "", "lifetime_ms": 0})
            };
            let providers = serde_json::from_value(providers.iter().map(provider).collect()).unwrap();
            let (groups, issuer) = (vec!["dev".to_owned(), "ops".to_owned()], issuer.map(str::to_owned));
            let proofs = Proofs { certificates: Vec::new(), groups, issuer, claims: Vec::new() };
            let claims = proofs.claims(&AccessList { providers, ..AccessList::default() }).ok()?;
            Some(
                claims
                    .iter()
                    .map(|one| format!("{} of {}", one.claims["groups"], one.issuer))
                    .collect::<Vec<_>>()
                    .join(", "),
            )
        };
        assert_eq!(issuers(&["a"], None).as_deref(), Some("dev of a, ops of a"));
        assert_eq!(issuers(&["a", "b"], Some("b")).as_deref(), Some("dev of b, ops of b"));
        assert_eq!([issuers(&[], None), issuers(&["a", "b"], None), issuers(&["a"], Some("b"))], [None, None, None]);
    }
}
