//! What is written is read back, and is uploaded once.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::{Location, Selector};

/// How much `work` uploads.
fn uploaded(writer: &mut Writer, work: impl FnOnce(&mut Writer)) -> u64 {
    let before = writer.uploaded_bytes();
    work(writer);
    writer.uploaded_bytes() - before
}

#[test]
fn parts_are_read_in_order_without_an_abandoned_one() {
    let folder = tempfile::tempdir().unwrap();
    let archive = Archive::open(&Location::Directory(folder.path().join("new/backups")), None).unwrap();
    let mut writer = archive.writer(CLUSTER).unwrap();
    let huge = Data { rows: vec![7; 300_000], blobs: vec![noise(1, 600_000), Vec::new(), noise(1, 600_000)] };
    let (first, empty, lost) = (Data::of(0..400), Data::default(), [9; 16]);
    let mut draft = writer.begin(START_MS);
    first.write(&mut draft).unwrap();
    draft.part().record(b"abandoned", &noise(2, 100_000)).unwrap();
    empty.write(&mut draft).unwrap();
    huge.write(&mut draft).unwrap();
    let mut part = draft.part();
    part.lost_blob(lost);
    part.finish().unwrap();
    let entry = draft.commit(b"contents", true).unwrap();

    assert_eq!(archive.find(&Selector::Latest, None).as_ref(), Ok(&entry));
    read(&archive, &entry, &[&first, &empty, &huge]).unwrap();
    let mut reader = archive.read(&entry).unwrap();
    assert_eq!(reader.blobs(&[lost]), Ok(vec![None]));
    assert!(matches!(reader.blobs(&[[8; 16]]), Err(Error::Damaged(_))));
    let manifest = folder.path().join("new/backups").join(entry.path());
    assert_eq!(manifest.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[test]
fn only_changes_are_uploaded_even_by_a_new_writer() {
    let (storage, mut data) = (Storage::default(), Data::of(0..2000));
    let mut writer = storage.writer();
    assert!(uploaded(&mut writer, |writer| drop(data.back_up(writer, START_MS))) > 4_400_000);
    assert!(uploaded(&mut writer, |writer| drop(data.back_up(writer, START_MS + 1))) < 200);

    // This shifts the boundaries of all records.
    data.rows.splice(1000..1000, noise(77, 333));
    data.blobs.push(noise(77_777, 2000));
    let mut writer = storage.writer();
    let entry = data.back_up(&mut writer, START_MS + 2).unwrap();
    assert!(writer.uploaded_bytes() < 25_000, "{}", writer.uploaded_bytes());
    read(&storage.archive(), &entry, &[&data]).unwrap();
}

#[test]
fn an_idle_part_beside_a_busy_one_is_rewritten_once() {
    let (storage, idle) = (Storage::default(), Data::of(0..5));
    let (mut writer, mut kept, mut rewrites) = (storage.writer(), None, 0);
    for minute in 1..20 {
        let (mut draft, busy) =
            (writer.begin(START_MS + minute * MINUTE_MS), Data::of(minute * 100..minute * 100 + 30));
        if !kept.as_ref().is_some_and(|part| draft.reuse(part)) {
            rewrites += u32::from(kept.replace(idle.write(&mut draft).unwrap()).is_some());
        }
        busy.write(&mut draft).unwrap();
        let entry = draft.commit(b"contents", true).unwrap();
        read(&storage.archive(), &entry, &[&idle, &busy]).unwrap();
    }
    assert_eq!(rewrites, 1);
    assert!(!storage.writer().begin(START_MS).can_reuse(&kept.unwrap()), "it belongs to another writer");
}

#[test]
fn a_failure_of_any_request_leaves_only_whole_backups_and_the_next_one_resumes() {
    let (old, new) = (Data::of(0..50), Data::of(40..500));
    for failing in 0.. {
        let storage = Storage::default();
        let mut writer = storage.writer();
        old.back_up(&mut writer, START_MS).unwrap();
        let requests = Arc::new(Mutex::new(0));
        let counted = Arc::clone(&requests);
        storage.hook(&mut writer, move |_, _| {
            let mut count = counted.lock();
            *count += 1;
            if *count == failing + 1 { Err(outage()) } else { Ok(()) }
        });
        let (_failed, _too) = (new.back_up(&mut writer, START_MS + 1), writer.prune(START_MS + 1, Duration::ZERO));
        if *requests.lock() <= failing {
            assert!(failing > 20);
            break;
        }
        for entry in storage.archive().list(None).unwrap() {
            read(&storage.archive(), &entry, &[if entry.time_ms == START_MS { &old } else { &new }]).unwrap();
        }
        let entry = new.back_up(&mut writer, START_MS + 2).unwrap();
        read(&storage.archive(), &entry, &[&new]).unwrap();
        assert!(writer.uploaded_bytes() < 1_250_000, "{failing}: {}", writer.uploaded_bytes());

        let later_ms = START_MS + 2 * DAY_MS;
        writer.prune(later_ms, Duration::ZERO).unwrap();
        let left = ["backups", "trees", "pins", "deleting"].map(|kind| storage.paths(kind).len());
        assert_eq!(left, [1, 1, 0, 0], "{failing}");
    }
}

#[test]
fn damage_to_any_object_is_an_error_that_names_it() {
    let (storage, data) = (Storage::default(), Data::of(0..20));
    for archive in [storage.archive(), storage.with_keys(&new_key())] {
        storage.0.0.lock().clear();
        let entry = data.back_up(&mut archive.writer(CLUSTER).unwrap(), START_MS).unwrap();
        for (path, whole) in storage.objects() {
            let flipped = |at: usize| [&whole[..at], &[!whole[at]], &whole[at + 1..]].concat();
            let ends = [whole[..whole.len() - 1].to_vec(), Vec::new(), flipped(whole.len() - 1)];
            for damaged in ends.into_iter().chain([flipped(whole.len() * 3 / 4)]) {
                storage.0.put(&path, damaged.into()).unwrap();
                let error = read(&archive, &entry, &[&data]).unwrap_err();
                assert!(matches!(&error, Error::Damaged(text) if text.contains(&path)), "{path}: {error}");
            }
            storage.0.put(&path, whole).unwrap();
        }
    }
}

#[test]
fn a_pack_that_disappears_or_is_truncated_is_uploaded_again() {
    is_uploaded_again(|store, pack| store.delete(pack));
    is_uploaded_again(|store, pack| store.put(pack, Bytes::from_static(b"rest")));
}

fn is_uploaded_again(damage: impl Fn(&Memory, &str) -> Result<(), Error>) {
    let (storage, data) = (Storage::default(), Data::of(0..300));
    let mut writer = storage.writer();
    let first = data.back_up(&mut writer, START_MS).unwrap();
    damage(&storage.0, &storage.paths("packs")[0]).unwrap();
    assert!(matches!(read(&storage.archive(), &first, &[&data]), Err(Error::Damaged(_))));
    let mut successor = storage.writer();

    assert!(matches!(data.back_up(&mut writer, START_MS + 1), Err(Error::Conflict(_))));
    for writer in [&mut writer, &mut successor] {
        read(&storage.archive(), &data.back_up(writer, START_MS + 2).unwrap(), &[&data]).unwrap();
    }
}

#[test]
fn a_key_hides_the_data_and_can_be_replaced() {
    let (storage, data, old_key, key) = (Storage::default(), Data::of(0..20), new_key(), new_key());
    let back_up = |archive: &Archive, time_ms| {
        let mut writer = archive.writer(CLUSTER).unwrap();
        (data.back_up(&mut writer, time_ms).unwrap(), writer)
    };
    let secrets = [&data.blobs[3][500..540], &data.rows[500..540]];
    back_up(&storage.archive(), START_MS);
    assert!(secrets.iter().all(|secret| storage.has(secret)));

    let (old, mut writer) = back_up(&storage.with_keys(&old_key), START_MS + 1);
    writer.prune(START_MS + 1, Duration::ZERO).unwrap();
    assert!(!secrets.iter().any(|secret| storage.has(secret)));
    assert!(!storage.has(b"contents") && !storage.has(&id_of(&data.blobs[3])));
    let refusal = |archive: Archive| read(&archive, &old, &[&data]).unwrap_err().to_string();
    assert!(refusal(storage.archive()).contains("give its key"));
    assert!(storage.archive().writer(CLUSTER).unwrap_err().to_string().contains("would not be encrypted"));
    assert!(refusal(storage.with_keys(&key)).contains("another key"));

    let both = storage.with_keys(&format!("# created: today\n{key}\n\n{old_key}\n"));
    let (new, _) = back_up(&both, START_MS + 2);
    read(&both, &old, &[&data]).unwrap();
    read(&storage.with_keys(&key), &new, &[&data]).unwrap();
    assert!(!format!("{both:?}").contains(&key));
}

#[test]
fn a_bad_key_file_is_refused_without_quoting_it() {
    let folder = tempfile::tempdir().unwrap();
    let (file, location) = (folder.path().join("key"), Location::Directory(folder.path().to_owned()));
    let refusal = || Archive::open(&location, Some(&file)).unwrap_err().to_string();
    assert!(refusal().contains("cannot be read"));
    std::fs::write(&file, "# nothing\n").unwrap();
    assert!(refusal().contains("has no key"));
    std::fs::write(&file, format!("{}\nhunter2\n", new_key())).unwrap();
    assert!(refusal().contains("in line 2") && !refusal().contains("hunter2"));
    let key = new_key();
    assert!(!Archive::open(&location, Some(key.as_ref())).unwrap_err().to_string().contains(&key));
}

#[test]
fn a_key_file_from_windows_is_read() {
    let folder = tempfile::tempdir().unwrap();
    let (file, location) = (folder.path().join("key"), Location::Directory(folder.path().to_owned()));
    let text = format!("\u{feff}# created: today\r\n{}\r\n", new_key());
    for bytes in [text.clone().into_bytes(), text.encode_utf16().flat_map(u16::to_le_bytes).collect()] {
        std::fs::write(&file, bytes).unwrap();
        Archive::open(&location, Some(&file)).unwrap();
    }
}
