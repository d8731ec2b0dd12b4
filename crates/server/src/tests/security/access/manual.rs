//! Writes `docs/reference/permissions.md`.

use std::fmt::Write as _;

use willow_core::access::{Permission, Role};

use super::calls;

#[test]
fn the_table_of_permissions_is_that_of_the_code() {
    let mut text = "# Permissions\n\nThis page is made from the code. [Access control](../operating/access.md) explains identities and grants.\n\n\
        | permission | allows to | roles |\n|---|---|---|\n"
        .to_owned();
    for permission in Permission::ALL {
        let roles = Role::ALL.iter().filter(|role| role.permissions().contains(*permission));
        let roles: Vec<_> = roles.map(|role| role.as_str()).collect();
        let allows = permission.description().trim_end_matches('.');
        let allows = format!("{}{}", allows[..1].to_lowercase(), &allows[1..]);
        writeln!(text, "| `{}` | {allows} | {} |", permission.as_str(), roles.join(", ")).unwrap();
    }
    text += "\nEvery call of the API, and the permission that it needs. `any` means every identity, and `public` everybody:\n\n\
        | call | permission |\n|---|---|\n";
    for (path, method, permission) in calls() {
        writeln!(text, "| `{method} {path}` | `{permission}` |").unwrap();
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/permissions.md");
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(path, &text).unwrap();
    }
    let stored = std::fs::read_to_string(path).unwrap_or_default();
    assert!(
        stored == text,
        "docs/reference/permissions.md is out of date: run this test with REWRITE=1, and look at the diff"
    );
}
