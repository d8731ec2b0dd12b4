//! Grants and scopes.

use willow_model::{KeyValues, Origin};
use willow_query::Query;

use super::{super::Scope, *};
use crate::{
    Feature,
    access::{Command, CreateIdentity, Quotas, identity::GRANTS},
    declaration::Declaration as _,
    ids::{Selector, queue_id},
};

fn grant(permissions: &[Permission], condition: &str) -> Grant {
    let condition = condition.parse::<Query>().unwrap().filter;
    Grant { condition, ..Grant::of(permissions.iter().copied().collect()) }
}

fn key_values(text: &str) -> KeyValues {
    KeyValues::parse(Origin::User, text).unwrap()
}

#[test]
fn grants_add_up_and_nothing_is_allowed_without_one() {
    let grants = [
        grant(&[Permission::LocksUse], "team = \"payments\""),
        grant(&[Permission::LocksUse], "env in [\"dev\", \"test\"] and app prefix \"web-\""),
        Grant { space: Some("ci".into()), ..grant(&[Permission::LocksRead], "") },
    ];
    let grants = grants.into();
    let scope = Scope::of(&grants, Permission::LocksUse, None);
    assert!(scope.contains(&key_values("team=payments env=prod")));
    assert!(scope.contains(&key_values("env=dev app=web-1")));
    for outside in ["team=shop", "env=dev", "env=prod app=web-1", "app=web-1"] {
        assert!(!scope.contains(&key_values(outside)), "{outside}");
    }
    assert!(Scope::of(&grants, Permission::LocksRead, Some("ci")).is_all());
    assert!(Scope::of(&grants, Permission::LocksRead, Some("other")).is_nothing());
    assert!(Scope::of(&grants, Permission::LocksForce, Some("ci")).is_nothing());
}

#[test]
fn the_last_of_many_grants_counts_like_the_first() {
    let grants = (0..GRANTS).map(|n| grant(&[Permission::LocksUse], &format!("n = {n} and team exists"))).collect();
    let scope = Scope::of(&grants, Permission::LocksUse, None);
    let may = |n| scope.contains(&key_values(&format!("n={n} team=a")));
    assert_eq!((0..=GRANTS).map(may).position(|may| !may), Some(GRANTS));
    assert!(scope.contains(&key_values("n:u8=31 team=a")), "numbers are compared by their value");
}

#[test]
fn a_rule_for_everybody_is_outside_of_a_team() {
    let grants = [grant(&[Permission::LimitsManage], "team = \"a\"")].into();
    let scope = Scope::of(&grants, Permission::LimitsManage, None);
    assert!(scope.contains(&key_values("team=a env=*")));
    assert!(!scope.contains(&key_values("team=* env=dev")));
}

#[test]
fn a_grant_for_queues_is_about_these_queues() {
    let mut grant = grant(&[Permission::ItemsTake], "os = \"linux\"");
    grant.queues = ["builds".into()].into();
    let scope = Scope::of(&[grant.clone()].into(), Permission::ItemsTake, None);
    let builds = scope.of_queue(&Selector::Id(queue_id("builds")));
    assert!(!builds.is_all() && builds.contains(&key_values("os=linux")));
    assert!(scope.of_queue(&Selector::Name("deploys".into())).is_nothing());
    grant.condition = Filter::all();
    let scope = Scope::of(&[grant].into(), Permission::ItemsTake, None);
    assert!(scope.of_queue(&Selector::Name("builds".into())).is_all());
    assert_eq!(scope.whole_queues(), Some(vec![queue_id("builds")]));
}

#[test]
fn only_conditions_that_never_change_are_accepted() {
    let check = |condition: &str| grant(&[Permission::LocksUse], condition).check();
    for good in ["", "a = 1", "a in [1, 2] and b prefix \"x\" and c exists"] {
        assert_eq!(check(good), Ok(()), "{good}");
    }
    for bad in [
        "a = 1 or b = 2",
        "not a = 1",
        "a != 1",
        "a > 1",
        "metadata.a = 1",
        "_willow_queue_name = \"x\"",
        "a = 1 and a = 2",
    ] {
        assert_eq!(check(bad), Err(NotAllowed::Condition), "{bad}");
    }
    assert_eq!(
        check(&(0..9).map(|n| format!("k{n} = 1")).collect::<Vec<_>>().join(" and ")),
        Err(NotAllowed::Condition)
    );
}

/// A grant for the reserved keys that start with this prefix.
fn reserved(starts: &[&str], condition: &str) -> Grant {
    let reserved_keys = starts.iter().map(|start| (*start).into()).collect();
    Grant { reserved_keys, ..grant(&[Permission::ReservedKeysSet], condition) }
}

#[test]
fn reserved_keys_are_set_only_with_a_grant_for_them() {
    let refused = |grants: &[Grant], text: &str| {
        let key_values = KeyValues::parse(Origin::Counter, text).unwrap();
        let scope = Scope::of(&grants.into(), Permission::ReservedKeysSet, Some("ci"));
        scope.refused_key(&key_values).map(str::to_owned)
    };
    let refuses = |grants: &[Grant], text: &str, key: &str| assert_eq!(refused(grants, text).as_deref(), Some(key));
    refuses(&[], "a=1 _ci_run=5", "_ci_run");
    assert_eq!(refused(&[], "a=1"), None, "nobody needs a permission for other keys");
    let ci = [reserved(&["_ci_", "_x"], "")];
    assert_eq!(refused(&ci, "_ci_run=5 _x=1 _xy=1 a=1"), None);
    refuses(&ci, "_ci_run=5 _ci=1", "_ci");
    refuses(&ci, "_willow_queue_name=tests", "_willow_queue_name");
    assert_eq!(refused(&[reserved(&[], "")], "_willow_queue_name=tests _a=1"), None);

    // Each key needs one grant that allows it for these key values.
    let tenants = [reserved(&["_tenant"], "_tenant = \"a\""), reserved(&["_run"], "env = \"dev\"")];
    assert_eq!(refused(&tenants, "_tenant=a _run=1 env=dev"), None);
    refuses(&tenants, "_tenant=b _run=1 env=dev", "_tenant");
    refuses(&tenants, "_tenant=a _run=1 env=prod", "_run");
}

#[test]
fn only_beginnings_of_keys_that_can_be_set_are_accepted() {
    for good in ["_", "_ci_", "_w", "_willow_", "_willow_queue_name", "_willowx"] {
        assert_eq!(reserved(&[good], "").check(), Ok(()), "{good}");
    }
    for bad in ["", "ci_", "_willow_queues", "_willow_limiter_rule_name"] {
        assert_eq!(reserved(&[bad], "").check(), Err(NotAllowed::ReservedKeys), "{bad}");
    }
    assert_eq!(reserved(&["_a"; 17], "").check(), Err(NotAllowed::ReservedKeys));
    let without = Grant { permissions: Role::Worker.permissions(), ..reserved(&["_a"], "") };
    assert_eq!(without.check(), Err(NotAllowed::NoReservedKeys));
    let in_queue = Grant { queues: ["q".into()].into(), ..reserved(&[], "") };
    assert!(matches!(in_queue.check(), Err(NotAllowed::NotForQueues(_))));
}

#[test]
fn the_cluster_and_locks_do_not_belong_to_queues_or_spaces() {
    let reader = Grant { space: Some("ci".into()), ..Grant::of(Role::Reader.permissions()) };
    assert!(matches!(reader.check(), Err(NotAllowed::NotForSpace(_))));
    assert_eq!(reader.without_others().check(), Ok(()));
    let worker = Grant { queues: ["q".into()].into(), ..Grant::of(Role::Worker.permissions()) };
    assert!(matches!(worker.check(), Err(NotAllowed::NotForQueues(_))));
    let left: Vec<_> = worker.without_others().permissions.iter().collect();
    assert_eq!(left, [Permission::QueuesRead, Permission::ItemsTake]);
}

#[test]
fn nobody_gives_more_than_they_have() {
    let own = [grant(&[Permission::LocksUse, Permission::LocksRead], "team in [\"a\", \"b\"] and env exists")];
    let exceeds = |condition: &str| Grant::exceeds(&grant(&[Permission::LocksUse], condition), &own);
    assert_eq!(exceeds("team = \"a\" and env prefix \"d\""), None);
    assert_eq!(exceeds("team in [\"a\"] and env = 1 and more = 1"), None);
    for more in ["", "team = \"a\"", "env exists", "team = \"c\" and env = 1", "team prefix \"a\" and env = 1"] {
        assert_eq!(exceeds(more), Some(Permission::LocksUse), "{more}");
    }
    let own = [reserved(&["_ci_", "_x"], "")];
    assert_eq!(Grant::exceeds(&reserved(&["_ci_run", "_x"], "a = 1"), &own), None);
    for more in [&["_ci"][..], &["_ci_", "_y"], &[]] {
        assert_eq!(Grant::exceeds(&reserved(more, ""), &own), Some(Permission::ReservedKeysSet), "{more:?}");
    }
    assert!(!Grant::allow_everything(&[Grant { reserved_keys: ["_a".into()].into(), ..Grant::everything() }]));
    let in_space = Grant { space: Some("ci".into()), ..Grant::of(Role::Producer.permissions()) };
    let everywhere = Grant::of(Role::Producer.permissions());
    assert_eq!(Grant::exceeds(&in_space, std::slice::from_ref(&everywhere)), None);
    assert_eq!(Grant::exceeds(&everywhere, &[in_space]), Some(Permission::ItemsAdd));
}

#[test]
fn names_read_back() {
    for permission in Permission::ALL {
        assert_eq!(Permission::named(permission.as_str()), Some(*permission));
        assert!(permission.description().ends_with('.'));
    }
    let text = Grant { space: Some("ci".into()), ..grant(&[Permission::LocksUse], "team = \"a\"") }.to_string();
    assert_eq!(text, "locks.use in space ci where team = \"a\"");
    let text = reserved(&["_ci_", "_x"], "a = 1").to_string();
    assert_eq!(text, "reserved_keys.set with reserved keys _ci_*, _x* where a = 1");
}

#[test]
fn limits_use_implies_limits_check_without_changing_stored_grants() {
    let older = Permission::ALL.iter().copied().take_while(|one| *one != Permission::LimitsCheck);
    assert_eq!(Grant::everything(), Grant::of(older.collect()));
    let [worker, gateway] = [Role::Worker, Role::Gateway].map(|role| [Grant::of(role.permissions())]);
    assert_eq!(Grant::exceeds(&gateway[0], &worker), None);
    assert_eq!(Grant::exceeds(&grant(&[Permission::LimitsUse], ""), &gateway), Some(Permission::LimitsUse));

    let since = |grants: [Grant; 1]| {
        let (name, by, grants, proofs, quotas) = ("a".into(), "".into(), grants.into(), Vec::new(), Quotas::default());
        Command::Create(CreateIdentity { name, grants, proofs, token: None, quotas, by, is_first: false }).since()
    };
    assert_eq!([worker, gateway].map(since), [Feature::AccessControl.since(), Feature::Checks.since()]);
}

/// A grant for some of two queues, and some of three values of two keys. No bit stands for all, also those that no grant names.
fn grant_of_bits((queues, x, y): (u8, u8, u8)) -> Grant {
    let chosen = |bits: u8| (0..3).filter(move |at| bits >> at & 1 == 1).map(|at| at.to_string());
    let test = |(key, bits)| (bits > 0).then(|| format!("{key} in [{}]", Vec::from_iter(chosen(bits)).join(", ")));
    let condition = Vec::from_iter([("x", x), ("y", y)].into_iter().filter_map(test)).join(" and ");
    Grant { queues: chosen(queues).map(Into::into).collect(), ..grant(&[Permission::ItemsTake], &condition) }
}

proptest::proptest! {
    #[test]
    fn failure_207_a_grant_is_covered_if_others_allow_as_much_together(
        old in (0..4_u8, 0..8_u8, 0..8_u8),
        new in proptest::collection::vec((0..4_u8, 0..8_u8, 0..8_u8), 0..12),
    ) {
        let (old, new) = (grant_of_bits(old), Vec::from_iter(new.into_iter().map(grant_of_bits)));
        let allows = |grants: &[Grant], case: u8| {
            let scope = Scope::of(&grants.into(), Permission::ItemsTake, None);
            let item = key_values(&format!("x={} y={}", case % 4, case / 4 % 4));
            scope.of_queue(&Selector::Name((case / 16).to_string().into())).contains(&item)
        };
        let loses_nothing = (0..48).all(|case| !allows(std::slice::from_ref(&old), case) || allows(&new, case));
        assert_eq!(old.is_covered_by_union(&new), loses_nothing);
    }
}
