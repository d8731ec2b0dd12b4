//! A former leader still writes, while the new one collects garbage.

use std::sync::mpsc::{self, Receiver, Sender};

use super::*;

/// Runs a writer on its own thread, and holds each of its requests back until the test allows it.
struct Stepped {
    waits: Receiver<()>,
    go: Sender<()>,
    is_done: bool,
}

impl Stepped {
    fn start(storage: &Storage, mut writer: Writer, work: impl FnOnce(&mut Writer) + Send + 'static) -> Self {
        let ((waiting, waits), (go, allowed)) = (mpsc::channel(), mpsc::channel());
        storage.hook(&mut writer, move |_, _| {
            waiting.send(()).unwrap();
            allowed.recv().map_err(|_| outage())
        });
        std::thread::spawn(move || work(&mut writer));
        let is_done = waits.recv().is_err();
        Self { waits, go, is_done }
    }

    /// Allows this many requests, and returns whether the work has ended.
    fn run(&mut self, requests: usize) -> bool {
        for _ in 0..requests {
            if self.is_done {
                break;
            }
            self.go.send(()).unwrap();
            self.is_done = self.waits.recv().is_err();
        }
        self.is_done
    }
}

/// More than either side makes.
const REQUESTS: usize = 22;

#[test]
fn no_backup_loses_a_pack_however_writer_and_collector_alternate() {
    let (old, new) = (Data::of(0..2), Data::of(10..12));
    let (mut committed, mut refused) = (0, 0);
    let turns = (0..9).flat_map(|first| (0..REQUESTS).flat_map(move |second| [1, 3, 9].map(|it| (first, second, it))));
    for (first, second, third) in turns {
        let storage = Storage::default();
        let mut former = storage.writer();
        old.back_up(&mut former, START_MS).unwrap();
        let mut leader = storage.writer();
        new.back_up(&mut leader, START_MS + 1).unwrap();

        let ((sender, result), again) = (mpsc::channel(), old.clone());
        let (pruning, pruned) = mpsc::channel();
        let mut writing = Stepped::start(&storage, former, move |writer| {
            sender.send(again.back_up(writer, START_MS + 2)).unwrap();
        });
        let mut collecting = Stepped::start(&storage, leader, move |writer| {
            pruning.send(writer.prune(START_MS + 1, Duration::ZERO)).unwrap();
        });
        writing.run(first);
        collecting.run(second);
        writing.run(third);
        assert!(collecting.run(REQUESTS) && writing.run(REQUESTS));

        pruned.recv().unwrap().unwrap();
        match result.recv().unwrap() {
            Ok(_) => committed += 1,
            Err(Error::Conflict(_)) => refused += 1,
            Err(error) => panic!("{error}"),
        }
        for entry in storage.archive().list(None).unwrap() {
            let read = read(&storage.archive(), &entry, &[if entry.time_ms == START_MS + 1 { &new } else { &old }]);
            assert_eq!(read, Ok(()), "after {first}, {second} and {third} requests");
        }
    }
    assert!(committed > 0 && refused > 0, "{committed} {refused}");
}
