//! Compares what Willow offers today with what it has promised. `api/promises` has the promises.
//!
//! Both are text. A name stands at the beginning of a line, and the lines below it say what belongs to it:
//!
//! ```text
//! willow lock acquire
//!     needs 1: values      callers must give this
//!     takes --wait: value  callers may give this
//! type Lock
//!     gives id: Id         answers always have this
//!     may give owner: text answers sometimes have this
//! Client.lock
//!     has wait             anything else that is there
//! ```

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};

/// Fails if something that was promised is gone. The error names all of it. With `PROMISE=1`, it adds what is new to the page.
///
/// # Errors
/// If a promise is broken, or the page with the promises cannot be read.
pub fn check(page: &str, offered: &str) -> anyhow::Result<()> {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../api/promises").join(page);
    let promised = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let broken = broken(&promised, offered);
    ensure!(
        broken.is_empty(),
        "api/promises/{page} promises what is gone. Programs use it, so bring it back, and let it do what it did:\n{}",
        broken.join("\n")
    );
    if std::env::var_os("PROMISE").is_some() {
        std::fs::write(&path, joined(&promised, offered)).with_context(|| path.display().to_string())?;
    }
    Ok(())
}

/// The page with everything that it has, and everything that is offered.
fn joined(promised: &str, offered: &str) -> String {
    let (mut then, now) = (read(promised), read(offered));
    let mut lines: Vec<_> = promised.lines().take_while(|line| line.starts_with('#')).map(str::to_owned).collect();
    for name in offered.lines().filter(|line| now.contains_key(line)) {
        let mut parts = then.remove(name).unwrap_or_default();
        parts.extend(&now[name]);
        lines.push(name.to_owned());
        lines.extend(parts.iter().map(|part| format!("    {part}")));
    }
    lines.join("\n") + "\n"
}

/// One line for each promise that `offered` does not keep.
fn broken(promised: &str, offered: &str) -> Vec<String> {
    let (promised, offered) = (read(promised), read(offered));
    let mut faults = Vec::new();
    for (name, then) in promised {
        let Some(now) = offered.get(name) else {
            faults.push(format!("{name}: it is gone"));
            continue;
        };
        let gone = then.iter().filter(|part| !is_kept(part, now));
        faults.extend(gone.map(|part| format!("{name}: it no longer {part}")));
        // Who calls it as it was does not give this.
        let new = now.iter().filter(|part| part.starts_with("needs ") && !then.contains(*part));
        faults.extend(new.map(|part| format!("{name}: it now {part}")));
    }
    faults
}

/// A caller may leave out what was needed, and an answer may always have what it had sometimes.
fn is_kept(part: &str, now: &BTreeSet<&str>) -> bool {
    let instead = match part.split_once(' ') {
        Some(("needs", rest)) => format!("takes {rest}"),
        Some(("may", rest)) => rest.replacen("give ", "gives ", 1),
        _ => return now.contains(part),
    };
    now.contains(part) || now.contains(instead.as_str())
}

fn read(text: &str) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut offers: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    let mut name = "";
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix("    ") {
            Some(part) => drop(offers.entry(name).or_default().insert(part)),
            None => name = line,
        }
        offers.entry(name).or_default();
    }
    offers
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROMISED: &str =
        "# A comment\nlock\n    needs name\n    takes wait\n    gives id\n    may give owner\n    has x\n";

    #[test]
    fn more_than_was_promised_is_no_fault() {
        let offered =
            "lock\n    takes name\n    takes wait\n    takes new\n    gives id\n    gives owner\n    has x\nunlock\n";
        assert_eq!(broken(PROMISED, PROMISED), [""; 0]);
        assert_eq!(broken(PROMISED, offered), [""; 0]);
    }

    #[test]
    fn what_is_new_is_added_and_nothing_is_taken_away() {
        let offered = "lock\n    takes name\n    takes wait\n    gives id\n    may give owner\n    has x\nunlock\n";
        let parts = "    gives id\n    has x\n    may give owner\n    needs name\n    takes name\n    takes wait\n";
        assert_eq!(joined(PROMISED, offered), format!("# A comment\nlock\n{parts}unlock\n"));
    }

    #[test]
    fn each_broken_promise_is_named() {
        let offered = "lock\n    needs wait\n    needs new\n    may give id\n    may give owner\n";
        let faults = [
            "lock: it no longer gives id",
            "lock: it no longer has x",
            "lock: it no longer needs name",
            "lock: it no longer takes wait",
            "lock: it now needs new",
            "lock: it now needs wait",
        ];
        assert_eq!(broken(PROMISED, offered), faults);
        assert_eq!(broken(PROMISED, "unlock"), ["lock: it is gone"]);
    }
}
