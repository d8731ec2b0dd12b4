//! Partitioned spaces on the command line.

use std::process::{Command, Output};

use expect_test::expect;
use serde_json::{Value, json};
use willow_harness::Server;

/// A server, and commands whose space is `shop`.
struct Shop(Server);

impl Shop {
    fn start() -> Self {
        Self(Server::willow(env!("CARGO_BIN_EXE_willow")).expect("the server starts"))
    }

    fn output(&self, line: &str, code: i32) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_willow"));
        command.env("WILLOW_SERVER", self.0.url()).env("WILLOW_SPACE", "shop").args(line.split(' '));
        let output = command.output().expect("it runs");
        assert_eq!(output.status.code(), Some(code), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        output
    }

    fn run(&self, line: &str) -> String {
        String::from_utf8_lossy(&self.output(line, 0).stdout).into_owned()
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("--output json {line}"))).expect("JSON")
    }

    /// Checks the exit code, and a part of stderr.
    fn says(&self, line: &str, code: i32, part: &str) {
        let stderr = String::from_utf8_lossy(&self.output(line, code).stderr).into_owned();
        assert!(stderr.contains(part), "{line}: {stderr}");
    }
}

#[test]
fn bad_flags_create_no_space_and_a_repeat_succeeds() {
    let shop = Shop::start();
    shop.says("space create shop --partition-by tenant", 2, "--partitions");
    shop.says("space create shop --partitions 4", 2, "--partition-by");
    shop.says("space create shop --partition-by tenant --partitions 257", 2, "256");
    shop.says("space create shop --partition-by _willow_queue_name --partitions 4", 2, "cannot be partition keys");
    shop.says("space create shop --partition-by tenant=acme --partitions 4", 2, "without a value");
    assert!(!shop.run("space list").contains("shop"));
    shop.run("space create shop --partition-by tenant --partitions 4 --no-wait");
    let space = shop.json("space create shop --partition-by tenant --partitions 4");
    assert_eq!(json!([space["partition_by"], space["partitions"], space["scaling"]]), json!(["tenant", 4, null]));
    shop.says("space create shop --partition-by region --partitions 4", 3, "--partition-by tenant");
    expect![[r"
        name     number  group  state   data  partition_by  partitions
        default  0       1      active  0 B   -             -
        shop     1       1      active  0 B   tenant        4
    "]]
    .assert_eq(&shop.run("space list"));
}

#[test]
fn an_existing_space_keeps_its_work_while_it_grows() {
    let shop = Shop::start();
    shop.run("space create shop");
    shop.run("queue create orders");
    for tenant in 0..8 {
        shop.run(&format!("item enqueue orders tenant=t{tenant}"));
    }
    shop.says("space create shop --partition-by tenant --partitions 2", 3, "willow space partition shop --by tenant");
    shop.says("space partitions shop", 0, "not partitioned");
    shop.says("space partition shop --partitions 2", 2, "--by");
    shop.run("space partition shop --by tenant --partitions 2");
    assert_eq!(shop.json("--space default space partition shop --partitions 4")["partitions"], 4);
    shop.says("space partition shop --partitions 3", 3, "can only grow");
    // Lists and explanations do without the forecast.
    shop.says("item when orders tenant=t3", 3, "forecasts");
    assert_eq!(shop.run("item list orders").matches("tenant=t").count(), 8);
    shop.run("why orders tenant=t3");
    assert_eq!(shop.run("lock run tenant=t3 -- echo held"), "held\n");
}

#[test]
fn the_busiest_value_is_isolated_and_rejoins() {
    let shop = Shop::start();
    shop.run("space create shop --partition-by tenant --partitions 2");
    shop.run("queue create orders");
    for pairs in ["tenant=blog n=1", "tenant=acme n=2", "tenant=acme n=3"] {
        shop.run(&format!("item enqueue orders {pairs}"));
    }
    let busiest = || {
        let top = &shop.json("space top shop --limit 1")["values"][0];
        json!([top["key_values"]["tenant"], top["items"], top["isolated"]])
    };
    assert_eq!(busiest(), json!(["acme", 2, false]));
    shop.says("space isolate shop --where tenant=*", 2, "not a wildcard");
    // Tabs keep a query in one argument.
    shop.says("space isolate shop --where tenant=7\tor\ttenant=8", 2, "takes one value");
    shop.says("space isolate shop --where tenant\t=\t\"acme\"", 0, "tenant=acme has partition 3");
    let has_acme = |line: &str| shop.run(line).contains("tenant=acme");
    assert!(
        has_acme("space top shop")
            && has_acme("space partitions shop")
            && has_acme("space partitions shop --output csv")
    );
    shop.says("space rejoin shop --where tenant=acne", 0, "was not isolated");
    shop.says("space rejoin shop --where tenant=acme", 0, "tenant=acme is back in its hash partition");
    expect![[r"
        index  share  group  nodes  leader  availability  live
        1      50.0%  1      1      1       available     1/1
        2      50.0%  1      1      1       available     1/1
    "]]
    .assert_eq(&shop.run("space partitions shop"));
    assert_eq!(shop.run("item list orders").matches("tenant=acme").count(), 2);
}
