//! The bytes of a segment are replicated state, so every build must seal the same ones.

use willow_core::{
    LogVersion,
    queue::{Dequeue, Report},
};

use super::{ack, nack, without_dead_letters_in_memory};
use crate::support::queue::{Bench, dequeue, item, with};

/// If this fails, replicas with different builds would diverge. Another format needs a `Feature`.
#[test]
fn version_20_seals_these_bytes() {
    let mut bench = Bench::with_version(LogVersion(20), without_dead_letters_in_memory());
    for number in 0..128_usize {
        let keys = format!("task=t{} doc=d{number} k{}={}", number % 3, number % 70, number % 2);
        let priority = Some(number as i32 % 3 - 1);
        bench.enqueue(with(item(&keys, &format!("data {number}")), |options| options.priority = priority));
        bench.logged.pass(number as u64 * 7 % 300);
        let consumer = Some(format!("w{}", number % 2).into());
        let delivery = bench.take(Dequeue { consumer, ..dequeue("", 1, 0) }).remove(0);
        bench.logged.pass(number as u64 % 5);
        let how = [ack(None), ack(Some("result")), nack("Timeout: late", true)][number % 3].clone();
        let (logs, progress) = (Some(format!("log {number}").as_bytes().into()), Some("half".into()));
        bench.settle(&delivery, how, (number % 4 == 0).then(|| Report { logs, progress, ..Report::default() }));
    }
    assert!(bench.logged.payloads.is_empty());
    bench.logged.pass(20 * 60_000);
    // The narrow part, the wide part and the bodies of each class, unless they are small enough for the summary.
    let mut parts = blake3::Hasher::new();
    bench.logged.payloads.values().for_each(|part| _ = parts.update(part));
    let (parts, state) = (parts.finalize().to_hex(), blake3::Hash::from(bench.logged.machine.digest()).to_hex());
    assert_eq!((bench.logged.payloads.len(), &parts[..16], &state[..16]), (7, "e7827a6ccaf6ecc3", "d1ffbaac143663fb"));
}
