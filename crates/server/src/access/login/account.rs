//! What a provider says about a person, and what of it matters to Willow.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use willow_api::{ErrorCode, Problem, login::GROUPS_CLAIM};
use willow_core::access::{self, Directory, Issuer, LogIn, Provider, TokenHash, has_value};

use crate::{access::signed::text, reply::Failure};

/// Groups that a message names.
const GROUPS_SHOWN: usize = 10;

/// The claims of a person, while they are collected.
pub(super) struct Claims<'a> {
    all: Value,
    issuer: &'a Issuer,
    provider: &'a Provider,
    /// The values of each claim for which some identity asks.
    wanted: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// Why some claims may be missing.
    missing_userinfo: Option<String>,
}

/// A person for whom a provider vouches.
#[derive(Debug)]
pub(crate) struct Account {
    pub(crate) name: Box<str>,
    provider: Box<str>,
    subject: Box<str>,
    /// Only values for which some identity asks. People can be in thousands of groups.
    claims: access::Claims,
    /// What to tell them if they are in no group that has grants.
    about_groups: String,
}

impl<'a> Claims<'a> {
    pub(super) fn new(
        of_id_token: Value,
        directory: &'a Directory,
        issuer: &'a Issuer,
        provider: &'a Provider,
    ) -> Self {
        let mut wanted: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for (name, value) in directory.identities().flat_map(|identity| identity.claims_of(&issuer.name)).flatten() {
            wanted.entry(name).or_default().insert(value);
        }
        Self { all: of_id_token, issuer, provider, wanted, missing_userinfo: None }
    }

    /// Whether a claim that matters is missing. Many providers keep their ID tokens small.
    pub(super) fn lack_some(&self) -> bool {
        let mut names = self.wanted.keys().copied().chain([&*self.provider.name_claim, GROUPS_CLAIM]);
        names.any(|name| self.get(name).is_null())
    }

    /// Adds the claims of the userinfo. Those of the ID token stay.
    pub(super) fn add(&mut self, userinfo: Value) -> Result<(), String> {
        // OpenID Connect Core 1.0, 5.3.2.
        if userinfo["sub"] != self.all["sub"] {
            return Err("it is about somebody else (`sub`)".to_owned());
        }
        if let (Value::Object(all), Value::Object(more)) = (&mut self.all, userinfo) {
            for (name, value) in more {
                all.entry(name).or_insert(value);
            }
        }
        Ok(())
    }

    pub(super) fn note_missing_userinfo(&mut self, reason: String) {
        self.missing_userinfo = Some(reason);
    }

    pub(super) fn account(self) -> Result<Account, String> {
        let name_claim = &*self.provider.name_claim;
        if name_claim == "email" && self.has_unverified_email() {
            return Err(
                "your provider has not verified your email address; verify it there, and log in again".to_owned()
            );
        }
        let name = text(self.get(name_claim)).filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| format!("you have no name here: {}", self.about_missing(name_claim)))?;
        let of_interest = |(claim, wanted): (&&str, &BTreeSet<&str>)| {
            let values = self.values(claim);
            // One value is enough for each that is wanted.
            let first =
                |wanted: &&str| values.iter().find(|value| has_value(value, wanted)).map(|value| Box::from(&**value));
            (Box::from(*claim), wanted.iter().filter_map(first).collect())
        };
        Ok(Account {
            name: name.into(),
            provider: self.issuer.name.clone(),
            subject: self.all["sub"].as_str().unwrap_or_default().into(),
            claims: self.wanted.iter().map(of_interest).collect(),
            about_groups: self.about_groups(),
        })
    }

    /// A claim. A name with dots can lead into objects, or be a URL.
    fn get(&self, name: &str) -> &Value {
        let name = if name == GROUPS_CLAIM { &self.provider.groups_claim } else { name };
        self.all.get(name).unwrap_or_else(|| name.split('.').fold(&self.all, |object, part| &object[part]))
    }

    fn values(&self, name: &str) -> Vec<String> {
        match self.get(name) {
            _ if name == "email" && self.has_unverified_email() => Vec::new(),
            Value::Array(values) => values.iter().filter_map(text).collect(),
            value => text(value).into_iter().collect(),
        }
    }

    /// Then anybody may have typed it. Some providers write the claim as a text.
    fn has_unverified_email(&self) -> bool {
        text(&self.all["email_verified"]).is_some_and(|verified| verified == "false")
    }

    fn about_groups(&self) -> String {
        let (groups, claim) = (self.values(GROUPS_CLAIM), &*self.provider.groups_claim);
        let advice = "ask an administrator to add you to a group that has grants";
        match groups.len() {
            0 if !self.all["_claim_names"][claim].is_null() => {
                "you are in too many groups for a token; ask an administrator to let the provider send only those for Willow"
                    .to_owned()
            }
            0 if self.get(GROUPS_CLAIM).is_null() => self.about_missing(claim),
            0 => format!("you are in no group; {advice}"),
            count => {
                let shown: Vec<_> = groups.iter().take(GROUPS_SHOWN).map(|group| format!("{group:.100}")).collect();
                let more = if count > GROUPS_SHOWN { format!(" and {} more", count - GROUPS_SHOWN) } else { String::new() };
                format!("none of your groups ({}{more}) has a grant; {advice}", shown.join(", "))
            }
        }
    }

    fn about_missing(&self, claim: &str) -> String {
        if let Some(reason) = &self.missing_userinfo {
            return format!(
                "the ID token has no claim `{claim}`, and the provider's userinfo cannot be read: {reason}"
            );
        }
        format!(
            "the provider sends no claim `{claim}` about you; ask an administrator to check your account, and the scopes"
        )
    }
}

impl Account {
    /// The command that gives the person this token.
    pub(crate) fn log_in(&self, token: &str) -> LogIn {
        let Self { name, provider, subject, claims, .. } = self;
        let (name, provider, subject) = (name.clone(), provider.clone(), subject.clone());
        LogIn { provider, subject, name, claims: claims.clone(), token: TokenHash::of(token) }
    }

    /// Whether a login would change nothing: the person is in no group, and has no rights to lose.
    pub(crate) fn is_stranger(&self, directory: &Directory) -> bool {
        let is_logged_in =
            |one: &access::Identity| one.name == self.name && one.person.is_some() && !one.proofs.is_empty();
        !directory.identities().any(|one| one.has_member(&self.provider, &self.claims) || is_logged_in(one))
    }

    /// The person may do nothing.
    pub(crate) fn without_rights(&self) -> Failure {
        let detail = format!("you are {:.200}, but may do nothing here: {}", self.name, self.about_groups);
        Problem::new(ErrorCode::Forbidden, detail.replace(char::is_control, " ")).into()
    }
}
