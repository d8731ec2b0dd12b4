//! How long access control takes for one call: `cargo bench -p willow-core --bench access`.
//!
//! Each node does this for each call: it finds the identity of the token, finds out what the identity may do, and compares
//! the key values of the resource.
//!
//! A caller that calls often has its grants in the caches of the processor. If all identities of a large cluster call in
//! turn, none of them has.
#![expect(clippy::disallowed_types, reason = "a benchmark reads the clock")]
#![expect(clippy::print_stdout, clippy::unwrap_used, reason = "a benchmark talks and may fail")]

use std::{hint::black_box, time::Instant};

use willow_core::access::{
    Change, Directory, Grant, Identity, IdentityNumber, Permission, Proof, Quotas, Right, Scope, Token, TokenHash,
};
use willow_model::{KeyValues, Origin};
use willow_query::Query;

/// Calls that are measured together. Few enough that other programs rarely interrupt them.
const CALLS: usize = 50;
const ROUNDS: usize = 4_000;
/// The most that a cluster may have.
const IDENTITIES: usize = 10_000;
/// The most that an identity may have.
const GRANTS: usize = 32;

fn main() {
    println!("{:<44} {:>20} {:>20}", "", "10,000 in turn", "one calls often");
    println!("{:<44} {:>9} {:>10} {:>9} {:>10}", "one call", "p50 ns", "p99 ns", "p50 ns", "p99 ns");
    measure("an administrator", || vec![Grant::everything()]);
    measure("one grant: team = \"payments\"", || vec![grant("team = \"payments\"")]);
    measure("32 grants, only the last one fits", || {
        let others = (1..GRANTS).map(|team| grant(&format!("team = \"team {team}\"")));
        others.chain([grant("team = \"payments\"")]).collect()
    });
    let eight = |team: &str| {
        grant(&format!("a = 1 and b = 1 and c = 1 and d = 1 and e = 1 and f = 1 and g = 1 and team = \"{team}\""))
    };
    measure("... with 8 keys each, the last keys decide", || {
        (1..GRANTS).map(|team| eight(&format!("team {team}"))).chain([eight("payments")]).collect()
    });
}

fn grant(condition: &str) -> Grant {
    let condition = condition.parse::<Query>().unwrap().filter;
    Grant { condition, ..Grant::of([Permission::LocksUse].into_iter().collect()) }
}

/// The time of a call by one of many identities. Each has such grants, and shares no memory with the others.
fn measure(name: &str, grants: impl Fn() -> Vec<Grant>) {
    let names: Vec<_> = (0..IDENTITIES).map(|n| format!("willow_token_of_a_usual_length_{n:012}")).collect();
    let identities = (0..).zip(&names).map(|(number, name)| Identity {
        name: name.as_str().into(),
        right: Right { identity: IdentityNumber(number), epoch: 0 },
        grants: grants().into(),
        proofs: vec![Proof::Token(Token { hash: TokenHash::of(name), made_ms: 0, ends_ms: None, used_ms: None })],
        quotas: Quotas::default(),
        changed: Change::default(),
        person: None,
        grants_changed_ms: 0,
    });
    let directory = Directory::with(identities, []);
    let (in_turn, often) = (time(&directory, &names), time(&directory, &names[..1]));
    println!("{name:<44} {:>9} {:>10} {:>9} {:>10}", in_turn.0, in_turn.1, often.0, often.1);
}

/// The usual time of a call, and that of a slow one, in ns.
fn time(directory: &Directory, tokens: &[String]) -> (u128, u128) {
    let resource = KeyValues::parse(Origin::User, "a=1 b=1 c=1 d=1 e=1 f=1 g=1 team=payments").unwrap();
    let mut times: Vec<_> = (0..ROUNDS)
        .map(|round| {
            let begin = Instant::now();
            for call in 0..CALLS {
                let token = &tokens[(round * CALLS + call * 7) % tokens.len()];
                let identity = directory.by_token(black_box(token), 1).unwrap();
                let scope = Scope::of(&identity.grants, Permission::LocksUse, Some("default"));
                assert!(scope.contains(black_box(&resource)));
            }
            begin.elapsed().as_nanos() / CALLS as u128
        })
        .collect();
    times.sort_unstable();
    (times[ROUNDS / 2], times[ROUNDS * 99 / 100])
}
