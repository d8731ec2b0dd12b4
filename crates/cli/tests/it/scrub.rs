//! After an erasure or the deletion of a space, no file of any node has the data.
//!
//! Willow compresses nothing on disk that a search would miss: segments of records have their texts in dictionaries. The test makes
//! sure of this by finding each marker before the erasure.

use std::{path::Path, process::Command};

use willow_harness::Cluster;

use crate::import::PROGRAM;

const PRELUDE: &str = r#"
exec 2>&1
is() { test "$1" = "$2" || { echo "expected '$2', but got '$1'"; exit 1; }; }
field() { awk -v name="$1" '$1 == name { print $2 }'; }
large() { seq 200 | sed "s/.*/$1/" | tr -d '\n'; }
work() { willow item work q --until-empty "$@" > /dev/null 2>&1; }
"#;

/// Gives both tenants records in shared segments, results, logs, dead letters, waiting items and schedules.
const FILL: &str = r#"
willow queue create q --max-attempts 1 > /dev/null
for tenant in ERASED-tenant kept; do
    seq "$RECORDS" | sed 's/.*/{"key_values": {"tenant": "'$tenant'", "n": &, "note": "'$tenant'-record"}}/'
done | willow item enqueue-batch q > /dev/null
work --batch 250 -- true
for tenant in ERASED-tenant kept; do
    willow item enqueue q tenant=$tenant kind=done > /dev/null
    work --keep-logs all -- echo "$(large $tenant-result)"
    willow item enqueue q tenant=$tenant kind=dead --data "\"$(large $tenant-dead)\"" > /dev/null
    work -- sh -c "echo $tenant-traceback >&2; false"
done
for tenant in ERASED-tenant kept; do
    willow item enqueue q tenant=$tenant kind=small --data "\"$tenant-small\"" > /dev/null
    willow item enqueue q tenant=$tenant kind=large --data "\"$(large $tenant-large)\"" > /dev/null
    willow schedule set q tenant=$tenant --cron '0 0 1 1 *' --data "\"$tenant-schedule\"" > /dev/null
done
"#;

const IS_WHOLE: &str = r#"
is "$(willow item find q --count --state done 2> /dev/null | field jobs)" $((RECORDS + 1))
willow item logs q tenant=kept kind=done | grep -q kept-result
willow item get q tenant=kept kind=dead -o json | grep -qF "$(large kept-dead)"
is "$(willow item work q --until-empty -- cat 2> /dev/null | tr -d '\n')" "\"kept-small\"\"$(large kept-large)\""
"#;

/// The spaces, each with the number of finished items of each tenant. Those of `default` fill a segment.
const SPACES: [(&str, u32); 2] = [("default", 1100), ("shop", 5)];

#[track_caller]
fn run(cluster: &Cluster, (space, records): (&str, u32), script: &str) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let programs = Path::new(PROGRAM).parent().expect("a folder").display();
    let output = Command::new("sh")
        .args(["-ec", &format!("{PRELUDE}{script}")])
        .current_dir(folder.path())
        .env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap_or_default()))
        .envs([("WILLOW_SERVER", cluster.urls()), ("WILLOW_SPACE", space.to_owned()), ("RECORDS", records.to_string())])
        .output()
        .expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{space}: {script}\n{text}");
    text
}

/// The files with this text in a folder of the data directories.
fn search(cluster: &mut Cluster, folder: &str, text: &str) -> String {
    let folders: Vec<_> = (0..cluster.len()).map(|node| cluster.node(node).dir().join("data").join(folder)).collect();
    let found = Command::new("grep").env("LC_ALL", "C").args(["-rlaF", text]).args(folders).output().expect("it runs");
    String::from_utf8_lossy(&found.stdout).into_owned()
}

#[test]
fn erased_data_is_in_no_file_of_any_node_and_the_rest_is_whole() {
    let mut cluster = Cluster::start(PROGRAM).expect("a cluster");
    let default = SPACES[0];
    run(&cluster, default, "willow space create shop --partition-by tenant --partitions 2; willow space create gone");
    for space in SPACES {
        run(&cluster, space, FILL);
    }
    let deleted = r#"willow queue create q; willow item enqueue q a=ERASED-space --data "\"$(large ERASED-space)\"""#;
    run(&cluster, ("gone", 0), deleted);
    // A backup needs snapshots, and these need the payloads on disk.
    run(&cluster, default, "willow cluster backup --file backup");
    for (folder, kinds) in [
        ("log", &["tenant-small", "space"][..]),
        ("snapshots", &["tenant-small", "tenant-schedule", "space"]),
        ("payloads", &["tenant-record", "tenant-result", "tenant-dead", "tenant-large", "space"]),
    ] {
        for kind in kinds {
            assert_ne!(search(&mut cluster, folder, &format!("ERASED-{kind}")), "", "{kind} is not in {folder}");
        }
    }

    cluster.node(2).kill().expect("it ends");
    let lazy = "willow space erase default --where tenant=ERASED-tenant; willow space delete gone; willow cluster scrub --status";
    let status = run(&cluster, default, lazy);
    assert!(status.contains("starts in") && status.contains("the node to answer"), "{status}");
    cluster.node(2).restart().expect("it starts");
    let progress = run(&cluster, default, "willow space erase shop --where tenant=ERASED-tenant --now");
    assert_eq!(search(&mut cluster, "", "ERASED-"), "", "{progress}");

    for space in SPACES {
        run(&cluster, space, IS_WHOLE);
    }
    assert!(run(&cluster, default, "willow cluster scrub").contains("all nodes have finished scrub"));
}
