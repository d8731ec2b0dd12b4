use willow_encoding::Layout;

use super::{
    super::{Command, CreateIdentity, Directory, Issuer, Keys, Permission, Provider, Role, UpdateIdentity},
    *,
};
use crate::LogVersion;

const BY_SUBJECT: LogVersion = Feature::PeopleBySubject.since();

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
    UpdateIdentity { name: name.into(), grants, other_proofs, revoke_tokens: false, quotas, by: "".into(), keeps: None }
}

/// A provider, and groups with the names of their roles.
fn with_groups() -> AccessControl {
    let mut access = AccessControl::default();
    access.apply(company("https://id.example"), 0, LogVersion::NEWEST).unwrap();
    for (role, most) in [(Role::Admin, None), (Role::Reader, Some(5)), (Role::Worker, Some(9))] {
        let quotas = Quotas { calls_per_second: most, calls_at_once: None };
        access.apply(group(role.as_str(), vec![grant(role)], quotas), 0, LogVersion::NEWEST).unwrap();
    }
    access
}

fn log_in(name: &str, groups: &[&str], token: &str) -> LogIn {
    let claims = [("groups".into(), groups.iter().map(|group| (*group).into()).collect())].into();
    LogIn { provider: "acme".into(), subject: name.into(), name: name.into(), claims, token: TokenHash::of(token) }
}

fn enter(access: &mut AccessControl, name: &str, groups: &[&str], token: &str) {
    access.apply(Command::LogIn(log_in(name, groups, token)), 0, LogVersion::NEWEST).unwrap();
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
    let last = access.apply(Command::Delete { name: "admin".into() }, 0, LogVersion::NEWEST);
    assert_eq!(last, Err(Error::NoAdministrator), "a login ends, so ann does not count");
    let restored = AccessControl::restore(&access.save()).unwrap();
    assert_eq!(by_token(&restored, "a"), Some(ann));
}

#[test]
fn what_a_group_loses_its_members_lose() {
    let mut access = with_groups();
    enter(&mut access, "ann", &["worker", "reader"], "t");
    let mut after = |command| {
        access.apply(command, 0, LogVersion::NEWEST).unwrap();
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
    assert!(!access.is_current(before));
}

#[test]
fn logging_out_ends_one_login_and_too_many_end_the_oldest() {
    let mut access = with_groups();
    for number in 0..=LOGINS {
        enter(&mut access, "ann", &["reader"], &number.to_string());
    }
    access.apply(Command::LogOut { name: "ann".into(), token: TokenHash::of("2") }, 0, LogVersion::NEWEST).unwrap();
    assert_eq!(["0", "1", "2", "3"].map(|token| by_token(&access, token).is_some()), [false, true, false, true]);
}

#[test]
fn nobody_takes_over_the_identity_of_another() {
    let mut access = with_groups();
    enter(&mut access, "ann", &["reader"], "1");
    let first = access.identity("ann").unwrap().right.identity;
    let other = |name| Command::LogIn(LogIn { subject: "other".into(), ..log_in(name, &["reader"], "2") });
    for name in ["admin", "ann"] {
        assert_eq!(access.apply(other(name), 0, LogVersion::NEWEST), Err(Error::NameOfAnother { name: name.into() }));
    }
    access.apply(other("ann"), LIFETIME_MS, LogVersion::NEWEST).unwrap();
    assert_ne!(access.identity("ann").unwrap().right.identity, first);
    assert!(access.apply(other("a\nb"), 0, LogVersion::NEWEST).is_err());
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
        assert_eq!(access.apply(change, 0, LogVersion::NEWEST), Err(Error::IsPerson { name: "ann".into() }));
    }
    access
        .apply(Command::Update(UpdateIdentity { revoke_tokens: true, ..update("ann") }), 0, LogVersion::NEWEST)
        .unwrap();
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
        access.apply(change, 0, LogVersion::NEWEST).unwrap();
        assert_eq!((by_token(&access, "t").is_some(), access.fences().all(|it| it.identity.0 == 0)), (stays, stays));
    }
}

#[test]
fn too_many_grants_are_refused_and_not_left_out() {
    let mut access = with_groups();
    let in_space = |number: usize| Grant {
        space: Some(format!("s{number}").into()),
        ..Grant::of([Permission::LocksUse].into_iter().collect())
    };
    access.apply(group("many", (0..GRANTS).map(in_space).collect(), Quotas::default()), 0, LogVersion::NEWEST).unwrap();
    enter(&mut access, "ann", &["many"], "t");
    let refused =
        access.apply(Command::LogIn(log_in("ann", &["many", "reader"], "u")), 0, LogVersion::NEWEST).unwrap_err();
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
    assert!(access.apply(bob(), 0, LogVersion::NEWEST).is_err());
    access.apply(bob(), LIFETIME_MS, LogVersion::NEWEST).unwrap();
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

/// A login of the person whose `sub` is `ann`.
fn ann_as(name: &str, groups: &[&str], token: &str) -> Command {
    Command::LogIn(LogIn { subject: "ann".into(), ..log_in(name, groups, token) })
}

/// Ann has the login `1` as `old`, and the login `2` as `new`.
fn renamed_in(version: LogVersion) -> AccessControl {
    let mut access = with_groups();
    access.apply(ann_as("old", &["reader", "worker"], "1"), 0, version).unwrap();
    access.apply(ann_as("new", &["reader"], "2"), 1, version).unwrap();
    access
}

fn names_by_token<const N: usize>(access: &AccessControl, tokens: [&str; N]) -> [String; N] {
    tokens.map(|token| by_token(access, token).map_or_else(|| "-".to_owned(), |one| one.name.to_string()))
}

#[test]
fn a_renamed_person_keeps_their_number_and_their_logins() {
    let mut access = with_groups();
    access.apply(ann_as("old", &["reader", "worker"], "1"), 0, BY_SUBJECT).unwrap();
    let before = access.identity("old").unwrap().right;
    access.apply(ann_as("new", &["reader"], "2"), 0, BY_SUBJECT).unwrap();
    let ann = by_token(&access, "1").unwrap();
    assert_eq!((&*ann.name, ann.right.identity, &*ann.grants), ("new", before.identity, &[grant(Role::Reader)][..]));
    assert_eq!((access.identity("old"), access.is_current(before)), (None, false));
    // A node that has not heard of the new name yet.
    access.apply(Command::LogOut { name: "old".into(), token: TokenHash::of("1") }, 0, BY_SUBJECT).unwrap();
    assert_eq!(names_by_token(&access, ["1", "2"]), ["-", "new"]);
}

#[test]
fn from_version_8_on_all_logins_of_a_person_end_together_whatever_their_name() {
    let ends = [
        Command::Update(UpdateIdentity { revoke_tokens: true, ..update("new") }),
        Command::Delete { name: "new".into() },
        ann_as("new", &[], "3"),
    ];
    let seven = LogVersion(7);
    for end in ends {
        for (stored_in, ended_in, first) in
            [(seven, seven, "old"), (seven, BY_SUBJECT, "-"), (BY_SUBJECT, BY_SUBJECT, "-")]
        {
            let mut access = AccessControl::restore(&renamed_in(stored_in).save()).unwrap();
            enter(&mut access, "bob", &["reader"], "b");
            let right = by_token(&access, "1").unwrap().right;
            access.apply(end.clone(), 2, ended_in).unwrap();
            let case = format!("{end:?}, stored in {stored_in}, ended in {ended_in}");
            assert_eq!(names_by_token(&access, ["1", "2", "b"]), [first, "-", "bob"], "{case}");
            let is_fenced = access.fences().any(|fence| fence.identity == right.identity && fence.epoch > right.epoch);
            assert_eq!(is_fenced, first == "-", "{case}");
        }
    }
}

#[test]
fn the_next_login_merges_the_aliases_of_version_7() {
    let mut access = renamed_in(LogVersion(7));
    assert_eq!(names_by_token(&access, ["1", "2"]), ["old", "new"]);
    access.apply(ann_as("new", &["reader"], "3"), 2, BY_SUBJECT).unwrap();
    assert_eq!(names_by_token(&access, ["1", "2", "3"]), ["new"; 3]);
    assert_eq!((access.identity("old"), &*by_token(&access, "1").unwrap().grants), (None, &[grant(Role::Reader)][..]));
}

#[test]
fn a_name_that_passes_to_another_subject_brings_nothing_with_it() {
    let mut access = renamed_in(BY_SUBJECT);
    enter(&mut access, "old", &["worker"], "3");
    let (ann, other) = (by_token(&access, "1").unwrap(), by_token(&access, "3").unwrap());
    assert_ne!(ann.right.identity, other.right.identity);
    assert_eq!((&*other.grants, other.tokens().count()), (&[grant(Role::Worker)][..], 1));
    access.apply(Command::Update(UpdateIdentity { revoke_tokens: true, ..update("old") }), 2, BY_SUBJECT).unwrap();
    assert_eq!(names_by_token(&access, ["1", "2", "3"]), ["new", "new", "-"]);
}

#[test]
fn a_name_in_use_is_refused_but_does_not_protect_a_person_without_grants() {
    let mut access = renamed_in(BY_SUBJECT);
    enter(&mut access, "bob", &["reader"], "b");
    for name in ["bob", "admin"] {
        let refused = access.apply(ann_as(name, &["reader"], "3"), 2, BY_SUBJECT);
        assert_eq!(refused, Err(Error::NameOfAnother { name: name.into() }));
    }
    assert_eq!(names_by_token(&access, ["1", "3", "b"]), ["new", "-", "bob"]);
    access.apply(ann_as("bob", &[], "3"), 2, BY_SUBJECT).unwrap();
    assert_eq!(names_by_token(&access, ["1", "3", "b"]), ["-", "-", "bob"]);
}

#[test]
fn failure_224_members_stay_logged_in_if_the_claims_of_their_group_are_widened() {
    for (claim, stays) in [("read*", true), ("reader*", true), ("readers", false)] {
        let mut access = with_groups();
        enter(&mut access, "ann", &["reader"], "t");
        let change = UpdateIdentity { other_proofs: Some(vec![members(claim)]), ..update("reader") };
        access.apply(Command::Update(change), 0, LogVersion::NEWEST).unwrap();
        assert_eq!(by_token(&access, "t").is_some(), stays, "{claim}");
    }
}
