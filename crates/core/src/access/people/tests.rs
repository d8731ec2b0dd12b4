use willow_encoding::Layout;

use super::super::{Command, CreateIdentity, Directory, Issuer, Keys, Permission, Provider, Role, UpdateIdentity};
use super::*;
use crate::{LogVersion, Refusal};

const LIFETIME_MS: u64 = 60_000;

fn company(url: &str) -> Command {
    let provider = Provider {
        label: "Acme".into(),
        client_secret: None,
        scopes: "openid".into(),
        name_claim: "email".into(),
        groups_claim: "groups".into(),
        authorization_url: "https://id.example/authorize".into(),
        token_url: "https://id.example/token".into(),
        userinfo_url: None,
        lifetime_ms: LIFETIME_MS,
    };
    let (keys, provider) = (Keys::Url("https://id.example/keys".into()), Some(Box::new(provider)));
    Command::PutIssuer(Issuer { name: "acme".into(), url: url.into(), audience: "willow".into(), keys, provider })
}

fn members(group: &str) -> Proof {
    Proof::Claims { issuer: "acme".into(), claims: [("groups".into(), group.into())].into() }
}

fn group(name: &str, grants: Vec<Grant>, quotas: Quotas) -> Command {
    let (proofs, by) = (vec![members(name)], "".into());
    Command::Create(CreateIdentity { name: name.into(), grants, proofs, token: None, quotas, by, is_first: false })
}

fn grant(role: Role) -> Grant {
    Grant::of(role.permissions())
}

fn update(name: &str) -> UpdateIdentity {
    let (grants, other_proofs, quotas) = (None, None, None);
    UpdateIdentity { name: name.into(), grants, other_proofs, revoke_tokens: false, quotas, by: "".into() }
}

/// A provider, and groups with the names of their roles.
fn with_groups() -> AccessControl {
    let mut access = AccessControl::default();
    access.apply(company("https://id.example"), 0).unwrap();
    for (role, most) in [(Role::Admin, None), (Role::Reader, Some(5)), (Role::Worker, Some(9))] {
        let quotas = Quotas { calls_per_second: most, calls_at_once: None };
        access.apply(group(role.as_str(), vec![grant(role)], quotas), 0).unwrap();
    }
    access
}

fn log_in(name: &str, groups: &[&str], token: &str) -> LogIn {
    let claims = [("groups".into(), groups.iter().map(|group| (*group).into()).collect())].into();
    LogIn { provider: "acme".into(), subject: name.into(), name: name.into(), claims, token: TokenHash::of(token) }
}

fn enter(access: &mut AccessControl, name: &str, groups: &[&str], token: &str) {
    access.apply(Command::LogIn(log_in(name, groups, token)), 0).unwrap();
}

fn by_token(access: &AccessControl, token: &str) -> Option<Arc<Identity>> {
    Directory::of(access).by_token(token, 0).cloned()
}

#[test]
fn a_person_has_the_rights_of_all_their_groups_until_the_login_ends() {
    let mut access = with_groups();
    enter(&mut access, "zo\u{eb}+ci@example.com", &["worker", "football", "reader"], "t");
    let zoe = by_token(&access, "t").unwrap();
    assert_eq!(*zoe.grants, [grant(Role::Reader), grant(Role::Worker)]);
    assert_eq!(zoe.quotas.calls_per_second, Some(9));
    assert!(Directory::of(&access).by_token("t", LIFETIME_MS).is_none());
    enter(&mut access, "ann", &["reader", "admin"], "a");
    let ann = by_token(&access, "a").unwrap();
    assert_eq!((&*ann.grants, ann.quotas), (&[grant(Role::Admin)][..], Quotas::default()));
    let last = access.apply(Command::Delete { name: "admin".into() }, 0);
    assert_eq!(last, Err(Refusal::Access(Error::NoAdministrator)), "a login ends, so ann does not count");
    let restored = AccessControl::restore(&access.save()).unwrap();
    assert_eq!(by_token(&restored, "a"), Some(ann));
}

#[test]
fn what_a_group_loses_its_members_lose() {
    let mut access = with_groups();
    enter(&mut access, "ann", &["worker", "reader"], "t");
    let mut after = |command| {
        access.apply(command, 0).unwrap();
        let ann = access.identity("ann").unwrap();
        (ann.right.epoch, ann.grants.to_vec(), ann.tokens().count())
    };
    let worker = |role| Command::Update(UpdateIdentity { grants: Some(vec![grant(role)]), ..update("worker") });
    let proofs = |other_proofs| Command::Update(UpdateIdentity { other_proofs, ..update("reader") });
    assert_eq!(after(worker(Role::Admin)), (0, vec![grant(Role::Admin)], 1), "more rights end no waits");
    let both = vec![grant(Role::Reader), grant(Role::Producer)];
    assert_eq!(after(worker(Role::Producer)), (1, both.clone(), 1));
    assert_eq!(after(proofs(Some(vec![members("guests"), members("reader")]))), (1, both, 1));
    assert_eq!(after(proofs(Some(vec![members("guests")]))), (2, vec![grant(Role::Producer)], 1));
    assert_eq!(after(Command::Delete { name: "worker".into() }), (3, vec![], 0));
}

#[test]
fn a_login_without_groups_ends_the_older_ones() {
    let mut access = with_groups();
    enter(&mut access, "bob", &["football"], "b");
    assert!(access.identity("bob").is_none());
    enter(&mut access, "ann", &["reader"], "1");
    let before = by_token(&access, "1").unwrap().right;
    enter(&mut access, "ann", &[], "2");
    assert_eq!((by_token(&access, "1"), by_token(&access, "2")), (None, None));
    assert_eq!(access.check(before), Err(Refusal::RightsChanged));
}

#[test]
fn logging_out_ends_one_login_and_too_many_end_the_oldest() {
    let mut access = with_groups();
    for number in 0..=LOGINS {
        enter(&mut access, "ann", &["reader"], &number.to_string());
    }
    access.apply(Command::LogOut { name: "ann".into(), token: TokenHash::of("2") }, 0).unwrap();
    assert_eq!(["0", "1", "2", "3"].map(|token| by_token(&access, token).is_some()), [false, true, false, true]);
}

#[test]
fn nobody_takes_over_the_identity_of_another() {
    let mut access = with_groups();
    enter(&mut access, "ann", &["reader"], "1");
    let first = access.identity("ann").unwrap().right.identity;
    let other = |name| Command::LogIn(LogIn { subject: "other".into(), ..log_in(name, &["reader"], "2") });
    for name in ["admin", "ann"] {
        assert_eq!(access.apply(other(name), 0), Err(Error::NameOfAnother { name: name.into() }.into()));
    }
    access.apply(other("ann"), LIFETIME_MS).unwrap();
    assert_ne!(access.identity("ann").unwrap().right.identity, first);
    assert!(access.apply(other("a\nb"), 0).is_err());
}

#[test]
fn only_groups_decide_what_a_person_may_do() {
    let mut access = with_groups();
    enter(&mut access, "ann", &["reader"], "1");
    let token = NewToken { hash: TokenHash::of("2"), ends_in_ms: None };
    for change in [
        Command::Update(UpdateIdentity { grants: Some(vec![Grant::everything()]), ..update("ann") }),
        Command::Update(UpdateIdentity { other_proofs: Some(vec![members("x")]), ..update("ann") }),
        Command::AddToken { name: "ann".into(), token, others_end_in_ms: 0, by: "".into() },
    ] {
        assert_eq!(access.apply(change, 0), Err(Error::IsPerson { name: "ann".into() }.into()));
    }
    access.apply(Command::Update(UpdateIdentity { revoke_tokens: true, ..update("ann") }), 0).unwrap();
    assert_eq!(by_token(&access, "1"), None);
}

#[test]
fn people_are_forgotten_with_their_provider() {
    for (change, stays) in [
        (company("https://id.example"), true),
        (company("https://other.example"), false),
        (Command::DeleteIssuer { name: "acme".into() }, false),
    ] {
        let mut access = with_groups();
        enter(&mut access, "ann", &["reader"], "t");
        access.apply(change, 0).unwrap();
        assert_eq!((by_token(&access, "t").is_some(), access.fences().count() == 0), (stays, stays));
    }
}

#[test]
fn too_many_grants_are_refused_and_not_left_out() {
    let mut access = with_groups();
    let in_space = |number: usize| Grant {
        space: Some(format!("s{number}").into()),
        ..Grant::of([Permission::LocksUse].into_iter().collect())
    };
    access.apply(group("many", (0..GRANTS).map(in_space).collect(), Quotas::default()), 0).unwrap();
    enter(&mut access, "ann", &["many"], "t");
    let refused = access.apply(Command::LogIn(log_in("ann", &["many", "reader"], "u")), 0).unwrap_err();
    assert!(refused.to_string().contains("up to 32 different grants"), "{refused}");
}

#[test]
fn a_full_cluster_forgets_somebody_who_is_logged_out() {
    let mut access = with_groups();
    enter(&mut access, "ann", &["reader"], "t");
    let ann = access.identity("ann").unwrap().clone();
    for number in 1..PEOPLE {
        let right = access.new_right().unwrap();
        access.identities.insert(Identity { name: number.to_string().into(), right, ..ann.clone() });
    }
    let bob = || Command::LogIn(log_in("bob", &["reader"], "b"));
    assert!(access.apply(bob(), 0).is_err());
    access.apply(bob(), LIFETIME_MS).unwrap();
    assert_eq!(["ann", "1", "bob"].map(|name| access.identity(name).is_some()), [false, true, true]);
}

/// During an upgrade, an older node would drop the settings of a provider, and could not read a login.
#[test]
fn nothing_of_this_reaches_an_older_log() {
    let log_out = Command::LogOut { name: "ann".into(), token: TokenHash::of("t") };
    for command in [company("https://id.example"), Command::LogIn(log_in("ann", &[], "t")), log_out] {
        assert_eq!(crate::Command::from(command).since(), LogVersion(7));
    }
    let Command::PutIssuer(issuer) = company("https://id.example") else { unreachable!() };
    let plain = crate::Command::from(Command::PutIssuer(Issuer { provider: None, ..issuer }));
    let written = willow_encoding::write_marked(Layout::Growing, Vec::new(), &plain).unwrap();
    assert_eq!((plain.since(), written.since), (LogVersion(2), 0));
}
