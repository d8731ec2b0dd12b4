//! Which backups stay, which one is chosen, and that garbage goes.

use super::*;
use crate::Selector;

fn empty_backup(writer: &mut Writer, time_ms: u64, is_complete: bool) -> Entry {
    writer.begin(time_ms).commit(b"contents", is_complete).unwrap()
}

#[test]
fn older_backups_are_thinned_out() {
    let storage = Storage::default();
    let (mut writer, end_ms) = (storage.writer(), START_MS + 9 * DAY_MS + 12 * HOUR_MS);
    for now_ms in (START_MS..=end_ms).step_by(20 * MINUTE_MS as usize) {
        empty_backup(&mut writer, now_ms, true);
        writer.prune(now_ms, WEEK).unwrap();
    }
    let ages: Vec<_> =
        storage.archive().list(None).unwrap().iter().map(|it| (end_ms - it.time_ms) / MINUTE_MS).collect();
    let days = (1..=6).rev().map(|day| (day * 24 + 12) * 60);
    assert_eq!(ages, days.chain((1..24).rev().map(|hour| hour * 60)).chain([40, 20, 0]).collect::<Vec<_>>());
}

#[test]
fn the_newest_complete_backup_and_other_clusters_stay() {
    let (storage, data) = (Storage::default(), Data::of(0..10));
    let (archive, mut writer) = (storage.archive(), storage.writer());
    let other = data.back_up(&mut archive.writer(OTHER_CLUSTER).unwrap(), START_MS).unwrap();
    data.back_up(&mut writer, START_MS + 1).unwrap();
    let complete = data.back_up(&mut writer, START_MS + 2).unwrap();
    empty_backup(&mut writer, START_MS + 3, false);
    let newest = empty_backup(&mut writer, START_MS + 4, false);

    assert_eq!(writer.prune(START_MS + 100 * DAY_MS, WEEK).unwrap().backups, 2);
    assert_eq!(archive.list(None).unwrap(), [other.clone(), complete.clone(), newest]);
    for entry in [other, complete] {
        read(&archive, &entry, &[&data]).unwrap();
    }
}

#[test]
fn a_moving_backlog_needs_bounded_storage() {
    let storage = Storage::default();
    let mut writer = storage.writer();
    for minute in 0..40 {
        // One blob in ten stays for ever, so no pack becomes garbage by itself.
        let mut data = Data::of(minute * 50..minute * 50 + 100);
        data.blobs.extend((0..minute * 50).step_by(10).map(|number| noise(number, 2000)));
        let now_ms = START_MS + minute * MINUTE_MS;
        let entry = data.back_up(&mut writer, now_ms).unwrap();
        writer.prune(now_ms, Duration::ZERO).unwrap();
        read(&storage.archive(), &entry, &[&data]).unwrap();
        assert!(storage.bytes() < data.blobs.len() * 2000 * 2, "{minute}: {}", storage.bytes());
    }
    assert!(writer.uploaded_bytes() < 2050 * 2200 * 3 / 2, "{}", writer.uploaded_bytes());
}

#[test]
fn small_packs_are_merged() {
    let (storage, mut data) = (Storage::default(), Data::default());
    let mut writer = storage.writer();
    for number in 0..100 {
        data.blobs.push(noise(number, 2000));
        data.back_up(&mut writer, START_MS + number).unwrap();
    }
    writer.prune(START_MS + 100, Duration::ZERO).unwrap();
    assert!(storage.paths("packs").len() < 40);
}

#[test]
fn erased_data_goes_within_the_retention_and_a_day() {
    let (storage, mut data) = (Storage::default(), Data::of(0..100));
    let mut writer = storage.writer();
    data.back_up(&mut writer, START_MS).unwrap();
    let erased = data.blobs.remove(50);
    for hour in 1..=8 * 24 + 1 {
        data.back_up(&mut writer, START_MS + hour * HOUR_MS).unwrap();
        writer.prune(START_MS + hour * HOUR_MS, WEEK).unwrap();
        assert!(hour != 7 * 24 || storage.has(&erased[500..540]));
    }
    assert!(!storage.has(&erased[500..540]));
}

#[test]
fn a_backup_is_chosen_by_id_or_time_and_never_from_a_concurrent_cluster() {
    let archive = Archive::in_memory();
    let refusal = |selector: Selector| archive.find(&selector, None).unwrap_err().to_string();
    let find = |selector: Selector| archive.find(&selector, None).unwrap();
    assert!(refusal(Selector::Latest).contains("has no backups"));
    let [mut old, mut restored] = [CLUSTER, OTHER_CLUSTER].map(|cluster| archive.writer(cluster).unwrap());
    let incomplete = empty_backup(&mut old, START_MS + 30, false);
    assert!(refusal(Selector::Latest).ends_with(&format!("give its id {}", incomplete.id)));

    let [first, second] = [10, 20].map(|ms| empty_backup(&mut old, START_MS + ms, true));
    assert_eq!(find(Selector::Latest), second);
    assert_eq!(find(Selector::At(START_MS + 19)), first);
    assert_eq!(find(Selector::Id(incomplete.id.clone())), incomplete);
    assert!(refusal(Selector::At(START_MS)).ends_with(&format!("the oldest is {}", first.id)));

    let successor = empty_backup(&mut restored, START_MS + 40, true);
    assert_eq!(find(Selector::Latest), successor);
    assert_eq!(archive.find(&Selector::Latest, Some(CLUSTER)), Ok(second));

    let production = empty_backup(&mut old, START_MS + 50, true);
    let trial = empty_backup(&mut restored, START_MS + 60, true);
    let refusal = refusal(Selector::Latest);
    assert!(refusal.contains(&production.id) && refusal.contains(&trial.id), "{refusal}");
}

#[test]
fn a_server_that_has_started_empty_does_not_hide_the_lost_cluster() {
    const EMPTY: &str = "f00000000000000000000000000000c3";
    let archive = Archive::in_memory();
    let lost = empty_backup(&mut archive.writer(CLUSTER).unwrap(), START_MS, true);
    assert_eq!(archive.unrelated_cluster(OTHER_CLUSTER), Ok(None));
    empty_backup(&mut archive.writer(EMPTY).unwrap(), START_MS + 10, true);
    assert_eq!(archive.unrelated_cluster(EMPTY), Ok(Some(CLUSTER.to_owned())));
    assert!(matches!(archive.find(&Selector::Latest, None), Err(Error::Ambiguous(text)) if text.contains(&lost.id)));
    assert_eq!(archive.find(&Selector::At(START_MS + 9), None), Ok(lost));
}
