//! What a provider says about a person, and what of it matters to Willow.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use willow_api::{ErrorCode, Problem, login::GROUPS_CLAIM};
use willow_core::access::{self, Directory, Issuer, LogIn, Provider, TokenHash, has_value};

use crate::{
    auth::{
        attributes::text,
        email::{EMAIL, Verification},
    },
    reply::Failure,
};

/// Groups that a message names.
const GROUPS_SHOWN: usize = 10;

/// The claims of a person, while they are collected.
pub(super) struct Claims<'a> {
    all: Value,
    issuer: &'a Issuer,
    provider: &'a Provider,
    /// The values of each claim for which some identity asks.
    wanted: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// What the provider says about the claim `email` in `all`.
    email: Verification,
    /// Why some claims may be missing.
    missing_userinfo: Option<String>,
}

/// A person for whom a provider vouches.
#[derive(Debug)]
pub(crate) struct Account {
    /// Their name, or why they have none.
    name: Result<Box<str>, String>,
    provider: Box<str>,
    subject: Box<str>,
    /// Only values for which some identity asks. People can be in thousands of groups.
    claims: access::Claims,
    /// What to tell them if they are in no group that has grants.
    about_groups: String,
    /// Whether some identity asks for their email address, but it is not verified.
    is_email_ignored: bool,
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
        Self {
            email: Verification::of(&of_id_token),
            all: of_id_token,
            issuer,
            provider,
            wanted,
            missing_userinfo: None,
        }
    }

    /// Whether a claim that matters is missing. Many providers keep their ID tokens small.
    pub(super) fn lack_some(&self) -> bool {
        let mut names = self.wanted.keys().copied().chain([&*self.provider.name_claim, GROUPS_CLAIM]);
        names.any(|name| self.get(name).is_null() || self.is_email(name) && self.email == Verification::Unknown)
    }

    /// Adds the claims of the userinfo. Those of the ID token stay.
    pub(super) fn add(&mut self, userinfo: Value) -> Result<(), String> {
        // OpenID Connect Core 1.0, 5.3.2.
        if userinfo["sub"] != self.all["sub"] {
            return Err("it is for another subject (`sub`)".to_owned());
        }
        self.email = Verification::of_both(&self.all, &userinfo);
        if let (Value::Object(all), Value::Object(more)) = (&mut self.all, userinfo) {
            for (name, value) in more {
                let known = all.entry(name).or_insert(Value::Null);
                if known.is_null() {
                    *known = value;
                }
            }
        }
        Ok(())
    }

    pub(super) fn note_missing_userinfo(&mut self, reason: String) {
        self.missing_userinfo = Some(reason);
    }

    pub(super) fn account(self) -> Account {
        let of_interest = |(claim, wanted): (&&str, &BTreeSet<&str>)| {
            let values = self.values(claim);
            // One value is enough for each that is wanted.
            let first =
                |wanted: &&str| values.iter().find(|value| has_value(value, wanted)).map(|value| Box::from(&**value));
            (Box::from(*claim), wanted.iter().filter_map(first).collect())
        };
        let asks_for_email = |email: String| {
            let wanted = self.wanted.iter().filter(|(claim, _)| self.is_email(claim)).flat_map(|(_, values)| values);
            wanted.into_iter().any(|wanted| has_value(&email, wanted))
        };
        Account {
            name: self.name(),
            provider: self.issuer.name.clone(),
            subject: self.all["sub"].as_str().unwrap_or_default().into(),
            claims: self.wanted.iter().map(of_interest).collect(),
            about_groups: self.about_groups(),
            is_email_ignored: self.email != Verification::Verified
                && text(&self.all[EMAIL]).is_some_and(asks_for_email),
        }
    }

    /// A name gives no rights. So an email address will do if the provider never says whether it is verified, like Entra ID.
    fn name(&self) -> Result<Box<str>, String> {
        let claim = &*self.provider.name_claim;
        let name = text(self.get(claim)).filter(|name| !name.is_empty());
        let name = name.ok_or_else(|| format!("you have no name here: {}", self.about_missing(claim)))?;
        match (self.email, &self.missing_userinfo) {
            (Verification::Unverified, _) if self.is_email(claim) => {
                Err("your provider has not verified your email address; verify it there, and log in again".to_owned())
            }
            (Verification::Unknown, Some(_)) if self.is_email(claim) => Err(format!(
                "your email address may be unverified: {}; try again, or ask an administrator to choose another --name-claim",
                self.about_missing("email_verified")
            )),
            _ => Ok(name.into()),
        }
    }

    /// What the provider calls a claim.
    fn at_provider<'b>(&'b self, name: &'b str) -> &'b str {
        if name == GROUPS_CLAIM { &self.provider.groups_claim } else { name }
    }

    fn is_email(&self, name: &str) -> bool {
        self.at_provider(name) == EMAIL
    }

    /// A claim. A name with dots can lead into objects, or be a URL.
    fn get(&self, name: &str) -> &Value {
        let name = self.at_provider(name);
        self.all.get(name).unwrap_or_else(|| name.split('.').fold(&self.all, |object, part| &object[part]))
    }

    /// The values of a claim that can give rights.
    fn values(&self, name: &str) -> Vec<String> {
        match self.get(name) {
            _ if self.is_email(name) && self.email != Verification::Verified => Vec::new(),
            Value::Array(values) => values.iter().filter_map(text).collect(),
            value => text(value).into_iter().collect(),
        }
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
            "the provider sends no claim `{claim}` about you; ask an administrator to check your account, the scopes, \
             and that the provider adds this claim to the ID token or the userinfo"
        )
    }
}

impl Account {
    /// The command that gives the person this token, or why they are not let in.
    pub(crate) fn log_in(&self, directory: &Directory, token: &str) -> Result<LogIn, Failure> {
        let name = self.name.as_ref().map_err(super::failed)?;
        if !directory.identities().any(|group| group.has_member(&self.provider, &self.claims)) {
            return Err(self.without_rights());
        }
        Ok(self.command(name, self.claims.clone(), token))
    }

    /// The commands that end all logins of the person, under whatever name: a login without claims does this. There are none
    /// for an unknown person, so anonymous clients cannot fill the log.
    pub(crate) fn end_logins(&self, directory: &Directory) -> Vec<LogIn> {
        let own = directory.identities().filter(|one| one.is_person(&self.provider, &self.subject));
        let logged_in = own.filter(|one| !one.proofs.is_empty());
        logged_in.map(|one| self.command(&one.name, access::Claims::new(), &super::new_token())).collect()
    }

    fn command(&self, name: &str, claims: access::Claims, token: &str) -> LogIn {
        let (provider, subject) = (self.provider.clone(), self.subject.clone());
        LogIn { provider, subject, name: name.into(), claims, token: TokenHash::of(token) }
    }

    /// The person may do nothing.
    pub(crate) fn without_rights(&self) -> Failure {
        let Self { subject, about_groups, .. } = self;
        let name = self.name.as_deref().unwrap_or(subject);
        let about_email = match self.is_email_ignored {
            true => {
                "your email address is ignored, because the provider does not mark it as verified (`email_verified`); "
            }
            false => "",
        };
        let detail = format!(
            "you are {name:.200}, but have no permissions here: {about_email}{about_groups} (your `sub` is \
             {subject:.200})"
        );
        Problem::new(ErrorCode::Forbidden, detail.replace(char::is_control, " ")).into()
    }
}
