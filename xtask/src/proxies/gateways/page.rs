//! Reads configuration files from the guide. The first line of a code block names its file, and a `diff` block changes one.

use anyhow::Context as _;

use crate::proxies::settings::replace;

pub(super) const PAGE: &str = "docs/guides/gateways.md";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Variant {
    Plain,
    FailOpen,
    Tls,
    Usage,
}

/// The names and contents of the files in the section with this heading.
pub(super) fn files<'a>(page: &'a str, heading: &str, variant: Variant) -> anyhow::Result<Vec<(&'a str, String)>> {
    let diffs = match variant {
        Variant::Plain => Vec::new(),
        Variant::FailOpen => blocks(page, "When Willow is unavailable")?,
        Variant::Tls => blocks(page, "TLS")?,
        Variant::Usage => blocks(page, "Charge usage after the response")?,
    };
    let file = |(name, text): (&'a str, &str)| match diffs.iter().find(|(changed, _)| *changed == name) {
        Some((_, diff)) => Ok((name, patch(text, diff)?)),
        None => Ok((name, text.to_owned())),
    };
    blocks(page, heading)?.into_iter().map(file).collect()
}

/// A cell of the table of statuses.
pub(super) fn cell<'a>(page: &'a str, row: &str, column: &str) -> Option<&'a str> {
    let cells = |start: &str| Some(page.lines().find(|line| line.starts_with(start))?.split('|').map(str::trim));
    cells(&format!("| {row} |"))?.nth(cells("| | ")?.position(|heading| heading == column)?)
}

fn blocks<'a>(page: &'a str, heading: &str) -> anyhow::Result<Vec<(&'a str, &'a str)>> {
    let section = page.split("\n## ").find(|section| section.lines().next() == Some(heading));
    let section = section.with_context(|| format!("{PAGE} has no section \"{heading}\""))?;
    let named = |block: &'a str| block.split_once(' ')?.1.split_once('\n');
    Ok(section.split("```").skip(1).step_by(2).filter_map(named).collect())
}

/// Applies each hunk wherever it matches. A final `…` stands for the rest of the line.
fn patch(text: &str, diff: &str) -> anyhow::Result<String> {
    diff.split("@@\n").try_fold(text.to_owned(), |text, hunk| {
        let without = |sign: char| {
            let lines: Vec<_> = hunk.lines().filter(|line| !line.starts_with(sign)).map(|line| &line[1..]).collect();
            lines.join("\n").trim_end_matches('…').to_owned()
        };
        replace(&text, &[(&without('+'), without('-'))])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_gateway_has_every_variant() {
        let page = std::fs::read_to_string(crate::root().join(PAGE)).unwrap();
        for name in ["nginx", "Caddy", "Traefik", "Envoy"] {
            for variant in [Variant::FailOpen, Variant::Tls] {
                assert_ne!(files(&page, name, variant).unwrap(), files(&page, name, Variant::Plain).unwrap());
            }
            let reports_usage =
                files(&page, name, Variant::Usage).unwrap() != files(&page, name, Variant::Plain).unwrap();
            assert_eq!(reports_usage, ["nginx", "Envoy"].contains(&name));
            assert_eq!(cell(&page, "Willow is down, failing open", name), Some("forwarded"));
        }
    }
}
