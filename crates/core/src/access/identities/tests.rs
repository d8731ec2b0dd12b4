use super::super::{Directory, Keys, Role};
use super::*;

fn token(text: &str, ends_in_ms: Option<u64>) -> NewToken {
    NewToken { hash: TokenHash::of(text), ends_in_ms }
}

fn create(name: &str, role: Role, token: NewToken) -> Command {
    create_with(name, role, Vec::new(), Some(token))
}

fn create_with(name: &str, role: Role, proofs: Vec<Proof>, token: Option<NewToken>) -> Command {
    let grants = vec![Grant::of(role.permissions())];
    Command::Create(CreateIdentity {
        name: name.into(),
        grants,
        proofs,
        token,
        quotas: Quotas::default(),
        by: "".into(),
        is_first: false,
    })
}

fn update(name: &str) -> UpdateIdentity {
    let (grants, other_proofs, quotas) = (None, None, None);
    UpdateIdentity { name: name.into(), grants, other_proofs, revoke_tokens: false, quotas, by: "".into(), keeps: None }
}

/// Access control with the administrator `root` and the worker `ci`.
fn with_two() -> AccessControl {
    let mut access = AccessControl::default();
    access.apply(create("root", Role::Admin, token("1", None)), 0, LogVersion::NEWEST).unwrap();
    access.apply(create("ci", Role::Worker, token("2", Some(5))), 0, LogVersion::NEWEST).unwrap();
    access
}

#[test]
fn there_is_always_an_administrator() {
    let mut access = AccessControl::default();
    let refused = Err(Error::NoAdministrator);
    for (role, ends_ms) in [(Role::Operator, None), (Role::Admin, Some(5))] {
        assert_eq!(access.apply(create("a", role, token("1", ends_ms)), 0, LogVersion::NEWEST), refused);
    }
    assert!(!access.is_on());
    let mut access = with_two();
    assert_eq!(access.apply(Command::Delete { name: "root".into() }, 0, LogVersion::NEWEST), refused);
    assert_eq!(
        access.apply(Command::Update(UpdateIdentity { revoke_tokens: true, ..update("root") }), 0, LogVersion::NEWEST),
        refused
    );
    assert_eq!(
        access.apply(Command::Update(UpdateIdentity { grants: Some(vec![]), ..update("root") }), 0, LogVersion::NEWEST),
        refused
    );
    access
        .apply(create_with("other", Role::Admin, vec![Proof::Certificate("ops".into())], None), 0, LogVersion::NEWEST)
        .unwrap();
    access.apply(Command::Delete { name: "root".into() }, 0, LogVersion::NEWEST).unwrap();
    assert!(access.identity("root").is_none());
}

#[test]
fn only_a_lost_permission_raises_the_epoch() {
    let grant = |permission: Permission, space: Option<&str>| Grant {
        space: space.map(Into::into),
        ..Grant::of([permission].into_iter().collect())
    };
    let own = grant(Permission::LimitsUse, Some("shop"));
    let changes = [
        (vec![own.clone()], false),
        (vec![own.clone(), grant(Permission::LimitsUse, Some("other"))], false),
        (vec![own.clone(), grant(Permission::ItemsAdd, None)], false),
        (vec![own.clone(), grant(Permission::LimitsUse, None)], false),
        (vec![grant(Permission::LimitsUse, None)], false),
        (vec![grant(Permission::LimitsUse, Some("other"))], true),
        (vec![grant(Permission::ItemsAdd, None)], true),
    ];
    for (grants, ends_waits) in changes {
        let mut access = with_two();
        let epochs = [vec![own.clone()], grants.clone()].map(|grants| {
            let update = UpdateIdentity { grants: Some(grants), ..update("ci") };
            access.apply(Command::Update(update), 0, LogVersion::NEWEST).unwrap();
            access.identity("ci").unwrap().right.epoch
        });
        assert_eq!(epochs[1] > epochs[0], ends_waits, "{grants:?}");
    }
}

#[test]
fn the_epoch_rises_with_lost_rights_and_numbers_do_not_return() {
    let mut access = with_two();
    let right = |access: &AccessControl, name: &str| access.identity(name).unwrap().right;
    assert_eq!(right(&access, "ci"), Right { identity: IdentityNumber(2), epoch: 0 });
    let quotas = Some(Quotas { calls_at_once: Some(1), ..Quotas::default() });
    access.apply(Command::Update(UpdateIdentity { quotas, ..update("ci") }), 0, LogVersion::NEWEST).unwrap();
    assert_eq!(right(&access, "ci").epoch, 0);
    access
        .apply(Command::Update(UpdateIdentity { revoke_tokens: true, ..update("ci") }), 0, LogVersion::NEWEST)
        .unwrap();
    assert_eq!((right(&access, "ci").epoch, access.identity("ci").unwrap().tokens().count()), (1, 0));
    access.apply(Command::Delete { name: "ci".into() }, 0, LogVersion::NEWEST).unwrap();
    access.apply(create("ci", Role::Reader, token("3", None)), 0, LogVersion::NEWEST).unwrap();
    assert_eq!(right(&access, "ci"), Right { identity: IdentityNumber(3), epoch: 0 });
}

#[test]
fn a_new_token_replaces_the_old_one_after_a_while() {
    let mut access = with_two();
    let mut add = |text: &str, now_ms, others_end_in_ms| {
        let (name, token) = ("ci".into(), token(text, None));
        access
            .apply(Command::AddToken { name, token, others_end_in_ms, by: "".into() }, now_ms, LogVersion::NEWEST)
            .unwrap();
        access.identity("ci").unwrap().tokens().map(|token| (token.hash, token.ends_ms)).collect::<Vec<_>>()
    };
    assert_eq!(add("3", 1, 9), [(TokenHash::of("2"), Some(5)), (TokenHash::of("3"), None)]);
    assert_eq!(add("4", 2, 8), [(TokenHash::of("3"), Some(10)), (TokenHash::of("4"), None)]);
    assert_eq!(add("5", 20, 0), [(TokenHash::of("5"), None)], "the others end at once");
}

#[test]
fn failure_213_every_way_to_invalidate_a_credential_is_a_revocation() {
    let mut access = with_two();
    let claims = Proof::Claims { issuer: "ci".into(), claims: [("repo".into(), "shop".into())].into() };
    let mut epochs_after = |command, now_ms| {
        access.apply(command, now_ms, LogVersion::NEWEST).unwrap();
        ["ci", "shop"].map(|name| access.identity(name).map_or(0, |it| it.right.epoch))
    };
    let add = |text, others_end_in_ms| Command::AddToken {
        name: "ci".into(),
        token: token(text, None),
        others_end_in_ms,
        by: "".into(),
    };
    assert_eq!(epochs_after(add("3", 9), 1), [0, 0], "both are valid");
    assert_eq!(epochs_after(add("4", 9), 6), [0, 0], "the oldest has expired");
    assert_eq!(epochs_after(add("5", 9), 7), [1, 0], "a third token");
    assert_eq!(epochs_after(add("6", 0), 99), [2, 0], "the old one is not kept");

    let put = |audience: &str, keys: &str| {
        let (name, url, keys) = ("ci".into(), "https://ci.example".into(), Keys::Set(keys.into()));
        Command::PutIssuer(Issuer { name, url, audience: audience.into(), keys, provider: None })
    };
    epochs_after(put("willow", "1"), 99);
    epochs_after(create_with("shop", Role::Reader, vec![claims], None), 99);
    assert_eq!(epochs_after(put("willow", "2"), 99), [2, 0], "keys rotate");
    assert_eq!(epochs_after(put("other", "2"), 99), [2, 1]);
    assert_eq!(epochs_after(Command::DeleteIssuer { name: "ci".into() }, 99), [2, 2]);
}

#[test]
fn names_and_proofs_are_checked() {
    let mut access = with_two();
    for name in ["", "..", "a/b", "a b", &"x".repeat(129)] {
        let refused = access.apply(create(name, Role::Reader, token("9", None)), 0, LogVersion::NEWEST);
        assert_eq!(refused, Err(Error::BadName), "{name}");
    }
    let claims = |value: &str| Proof::Claims { issuer: "ci".into(), claims: [("repo".into(), value.into())].into() };
    assert!(
        access.apply(create_with("all", Role::Reader, vec![claims("*")], None), 0, LogVersion::NEWEST).is_err(),
        "everybody would be this identity"
    );
    access.apply(create_with("shop", Role::Reader, vec![claims("shop/*")], None), 0, LogVersion::NEWEST).unwrap();
    let issuer = |url: &str| {
        Command::PutIssuer(Issuer {
            name: "ci".into(),
            url: url.into(),
            audience: "willow".into(),
            provider: None,
            keys: Keys::Url("https://ci.example/keys".into()),
        })
    };
    assert!(access.apply(issuer(""), 0, LogVersion::NEWEST).is_err());
    access.apply(issuer("https://old.example"), 0, LogVersion::NEWEST).unwrap();
    access.apply(issuer("https://ci.example"), 0, LogVersion::NEWEST).unwrap();
    assert_eq!(access.issuers().map(|issuer| &*issuer.url).collect::<Vec<_>>(), ["https://ci.example"]);
    access.apply(Command::DeleteIssuer { name: "ci".into() }, 0, LogVersion::NEWEST).unwrap();
    assert_eq!(access.issuers().count(), 0);
}

#[test]
fn failure_224_only_narrower_claims_are_a_revocation() {
    let claims = |pairs: &[(&str, &str)]| {
        let claims = pairs.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
        vec![Proof::Claims { issuer: "ci".into(), claims }]
    };
    let changes: [(&[_], &[_], bool); 6] = [
        (&[("sub", "job")], &[("sub", "jo*")], false),
        (&[("sub", "jo*")], &[("sub", "j*")], false),
        (&[("sub", "job"), ("repo", "shop")], &[("sub", "job")], false),
        (&[("sub", "jo*")], &[("sub", "job")], true),
        (&[("sub", "j*")], &[("sub", "j**")], true),
        (&[("sub", "job")], &[("sub", "job"), ("repo", "s*")], true),
    ];
    for (old, new, is_revocation) in changes {
        let mut access = AccessControl::default();
        let (grants, proofs, quotas) = (vec![Grant::everything()], claims(old), Quotas::default());
        let token = Some(NewToken { hash: TokenHash::of("job"), ends_in_ms: None });
        let job = CreateIdentity { name: "job".into(), grants, proofs, token, quotas, by: "".into(), is_first: true };
        access.apply(Command::Create(job), 0, LogVersion::NEWEST).unwrap();
        let change = Command::Update(UpdateIdentity { other_proofs: Some(claims(new)), ..update("job") });
        let changed = access.apply(change, 0, LogVersion::NEWEST).unwrap().unwrap();
        assert_eq!(changed.right.epoch > 0, is_revocation, "{old:?} to {new:?}");
    }
}

/// Whether an identity with the first proof loses rights to a new one with this name and the second.
fn is_taken_over(old: Proof, (name, new): (&str, Proof)) -> bool {
    let mut access = with_two();
    for (name, audience) in [("a-alike", "willow"), ("a-other", "other"), ("ci", "willow")] {
        let (url, keys) = ("https://ci.example".into(), Keys::Set("{}".into()));
        let issuer = Issuer { name: name.into(), url, audience: audience.into(), keys, provider: None };
        access.apply(Command::PutIssuer(issuer), 0, LogVersion::NEWEST).unwrap();
    }
    for (name, proof) in [("m", old), (name, new)] {
        access.apply(create_with(name, Role::Worker, vec![proof], None), 0, LogVersion::NEWEST).unwrap();
    }
    let right = access.identity("m").unwrap().right;
    access.fences().any(|fence| fence == right)
}

#[test]
fn failure_245_an_identity_loses_rights_if_another_may_take_its_callers() {
    let of = |issuer: &str, name: &str, value: &str| Proof::Claims {
        issuer: issuer.into(),
        claims: [(name.into(), value.into())].into(),
    };
    let (sub, certificate) = (|value| of("ci", "sub", value), || Proof::Certificate("ops".into()));
    for (old, new, expected) in [
        (sub("job"), ("a", sub("job")), true),
        (sub("job"), ("a", sub("j*")), true),
        (sub("j*"), ("a", sub("job")), true),
        (sub("j*"), ("a", sub("jo*")), true),
        (sub("job"), ("a", of("ci", "repo", "shop")), true),
        (sub("job"), ("z", of("a-alike", "sub", "job")), true),
        (certificate(), ("z", certificate()), true),
        (sub("job"), ("z", sub("job")), false),
        (sub("job"), ("a", sub("other")), false),
        (sub("job*"), ("a", sub("jo")), false),
        (sub("job"), ("a", of("a-other", "sub", "job")), false),
        (certificate(), ("a", certificate()), false),
    ] {
        assert_eq!(is_taken_over(old.clone(), new.clone()), expected, "{old:?} {new:?}");
    }
    willow_model::bugs::switch(Some(willow_model::bugs::Bug::TakeoverRaisesNoEpoch));
    let is_noticed = is_taken_over(sub("job"), ("a", sub("job")));
    willow_model::bugs::switch(None);
    assert!(!is_noticed);
}

#[test]
fn failure_245_callers_without_an_identity_lose_their_rights_with_the_first_one() {
    let (off, on) = (Directory::of(&AccessControl::default()), Directory::of(&with_two()));
    assert_eq!(on.lost_rights_since(&off), [Right { identity: IdentityNumber::ANONYMOUS, epoch: 0 }.deleted()]);
    assert_eq!(on.lost_rights_since(&on), []);
}

#[test]
fn a_new_issuer_takes_callers_over_unless_it_is_refused() {
    let put = |name: &str| {
        let (url, keys) = ("https://ci.example".into(), Keys::Set("{}".into()));
        Command::PutIssuer(Issuer { name: name.into(), url, audience: "willow".into(), keys, provider: None })
    };
    for (others, is_accepted) in [(0, true), (99, false)] {
        let mut access = with_two();
        let mut apply = |command| access.apply(command, 0, LogVersion::NEWEST);
        for name in (0..others).map(|n| format!("z{n}")).chain(["old".to_owned()]) {
            apply(put(&name)).unwrap();
        }
        for issuer in ["old", "new"] {
            let claims = Proof::Claims { issuer: issuer.into(), claims: [("sub".into(), "job".into())].into() };
            apply(create_with(issuer, Role::Worker, vec![claims], None)).unwrap();
        }
        assert_eq!(apply(put("new")).is_ok(), is_accepted);
        assert_eq!(access.identity("old").unwrap().right.epoch, u32::from(is_accepted));
    }
}
