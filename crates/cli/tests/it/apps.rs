//! Declared state on the command line: `apply`, `export`, `app` and `worker`.

use crate::work::scripts::check;

#[test]
fn a_file_is_applied_and_an_operators_change_wins_until_it_is_reset() {
    let script = r#"
        cat > willow.yaml <<-END
app: platform
queues:
  - {name: mail, defaults: {lease: 1m}}
rules:
  - {name: per-tenant, key_values: {tenant: "*"}, limit: 100, per: 1m}
schedules:
  - {queue: mail, cron: "0 7 * * MON", item: {key_values: {kind: digest}}}
END
        willow apply willow.yaml --check || echo "exit code $?"
        fails willow queue get mail
        willow apply - < willow.yaml
        willow apply willow.yaml --check
        willow rule update per-tenant --limit 7
        willow schedule set mail kind=digest --cron '0 9 * * MON'
        willow apply willow.yaml
        fails willow apply willow.yaml --check
        willow rule list -o csv | grep ',7,.*,platform,100'
        willow schedule list mail | grep '0 9 .*platform  *0 7 '
        willow app reset platform
        willow rule list -o csv | grep ',100,.*,platform$'
        willow rule delete per-tenant
        sed 's/0 7/0 77/' willow.yaml | fails willow apply -
        willow app list | grep '^platform '
        willow app delete platform
        fails willow app get platform
        fails willow schedule get mail kind=digest
    "#;
    check(
        script,
        &[
            "app platform: 3 changes (dry run)\nexit code 8",
            "app platform: no changes",
            "until `willow app reset platform --rule per-tenant`",
            "until `willow app reset platform --queue mail`",
            "so it returns when",
            "standard input: line 7: schedules[0].cron: ",
        ],
    );
}

#[test]
fn a_pool_is_applied_and_deleted_by_itself() {
    let script = r#"
        for pool in mail 2; do
            echo "{app: shop, pool: $pool, rules: [{name: r$pool, key_values: {k: $pool}, limit: 1}]}" | willow apply - --format yaml
        done
        willow app list | grep '(2), .* (mail)'
        willow export --app shop | grep 'name: r2'
        fails willow app delete shop --pool video
        willow app delete shop --pool 2
        willow rule get rmail
        fails willow rule get r2
    "#;
    check(script, &["only the pool 2, and not mail", "the app \"shop\" has no pool \"video\""]);
}

#[test]
fn an_exported_job_keeps_the_defaults_of_its_producer() {
    let script = r#"
        echo '{"key_values": {"task": "t"}, "data": {}, "declared": {"fields": [], "defaults": "{\"dry_run\":true}"}}' > job.jsonl
        willow item import q job.jsonl
        for format in jsonl csv; do
            willow item list q --all --data --output $format > copy.$format
            willow queue create $format
            willow item import $format copy.$format
            willow item list $format --data --output jsonl | grep 'dry_run.*true'
        done
    "#;
    check(script, &[]);
}

#[test]
fn an_export_is_applied_without_a_change() {
    let script = r#"
        willow queue create plain
        willow queue update q --max-bytes 2GiB --on-failure-queue plain
        willow rule create quota 'tenant=*' --limit 5 --per month
        willow override create quota big tenant=acme --limit 50
        willow schedule set q kind=b --cron '@daily' --data '{"a": 1.0}' --if-overlapping skip
        willow schedule set q kind=a --cron '@daily' --data '{"a":1}' --on-failure-task alert
        echo '{"app": "shop", "tasks": [{"name": "send", "queue": "q", "limits": [{"limit": 2}]}]}' | willow apply -
        willow export
        for format in yaml toml json; do
            willow export --format $format | willow apply - --dry-run -o csv > changes
            fails grep -E '^(create|update|delete),' changes
            grep ^adopt changes
        done
        willow export --app shop | willow apply - --check
        willow item enqueue q task=send
        willow worker list | grep '^q  *send  *1 '
        willow why q task=send | grep 'no live worker'
        willow queue update q --no-on-failure | fails grep on_failure
    "#;
    let file = r#"
queues:
  - name: plain
  - name: q
    max_bytes: 2GiB
    defaults: {lease: 1h}
    on_failure: {queue: plain}
rules:
  - name: quota
    key_values: {tenant: "*"}
    limit: 5
    each: month
schedules:
"#;
    check(script, &[file, "data: {a: 1}", "if_overlapping: skip", "shares of rules: quota", "--app`): shop"]);
}

#[test]
fn a_failure_handler_survives_an_export_and_learns_what_has_failed() {
    let script = r#"
        willow queue create failures
        willow item enqueue q task=send --max-attempts 2 --backoff 0s --on-failure-task alert --on-failure-queue failures
        for format in csv jsonl; do
            willow item list q --all --data -o $format > items
            willow queue purge q
            willow item import q items --again
        done
        work -- sh -c 'echo "$WILLOW_ATTEMPT is last: $WILLOW_LAST_ATTEMPT"; exit 3'
        willow item work failures --until-empty -- sh -c \
            'echo "$WILLOW_KEY_task: $WILLOW_FAILURE_QUEUE/$WILLOW_FAILURE_TASK, $WILLOW_FAILURE_ATTEMPTS, $WILLOW_FAILURE_REASON"'
    "#;
    check(script, &["1 is last: false", "2 is last: true", "alert: q/send, 2, exit code 3"]);
}
