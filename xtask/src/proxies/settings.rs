//! The proxy configurations: those on the page, and variants of them.

use anyhow::{Context, bail, ensure};
use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag, TagEnd};

use super::proxy::ProxyKind;

/// The page with the configurations.
pub(super) const PAGE: &str = "docs/operating/proxies.md";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Settings {
    /// What the page says.
    Page,
    /// As on the page, but with HTTP/2 between the proxy and Willow.
    Http2,
    /// As on the page, but the proxy retries failed calls, even those that change state.
    Repeats,
    /// As on the page for a path of a site.
    UnderPath,
    /// A minimal configuration. Everything else has the proxy's default.
    Bare,
}

impl Settings {
    pub(super) const ALL: [Self; 5] = [Self::Page, Self::Http2, Self::Repeats, Self::UnderPath, Self::Bare];

    pub(super) fn title(self) -> &'static str {
        match self {
            Self::Page => "as on the page",
            Self::Http2 => "with HTTP/2 to Willow, too",
            Self::Repeats => "if the proxy repeats calls, too",
            Self::UnderPath => "under a path of a site",
            Self::Bare => "with the proxy's defaults",
        }
    }

    /// Where Willow is in the site of the proxy.
    pub(super) fn path(self) -> &'static str {
        if self == Self::UnderPath { "/willow" } else { "" }
    }

    /// The configuration of a proxy, with the addresses and files of the page. `None` if the proxy has no such settings.
    pub(super) fn text(self, page: &str, kind: ProxyKind) -> anyhow::Result<Option<String>> {
        let changes: &[_] = match (self, kind) {
            (Self::Bare, _) => return Ok(Some(bare(kind).to_owned())),
            (Self::UnderPath, _) => return with_parts(&on_page(page, kind)).map(Some),
            (Self::Page, _) => &[],
            (Self::Http2, ProxyKind::HaProxy) => &[("default-server", "default-server proto h2")],
            (Self::Http2, ProxyKind::Caddy) => &[("transport http {", "transport http {\nversions h2c 2")],
            (Self::Repeats, ProxyKind::HaProxy) => {
                &[("option redispatch", "retry-on all-retryable-errors\noption redispatch")]
            }
            (Self::Repeats, ProxyKind::Nginx) => {
                &[("proxy_pass", "proxy_next_upstream error timeout http_502 http_503 non_idempotent;\nproxy_pass")]
            }
            (Self::Repeats, ProxyKind::Caddy) => &[("health_uri", "lb_retry_match method POST\nhealth_uri")],
            // Apache's module for HTTP/2 to servers is experimental.
            (Self::Http2, ProxyKind::Nginx | ProxyKind::Apache) | (Self::Repeats, ProxyKind::Apache) => {
                return Ok(None);
            }
        };
        let blocks = on_page(page, kind);
        let whole = blocks.first().with_context(|| format!("{PAGE} has no configuration for {}", kind.name()))?;
        replace(whole, changes).map(Some)
    }
}

/// The configuration of a proxy on the page, and the parts below it for a path of a site.
fn on_page(page: &str, kind: ProxyKind) -> Vec<String> {
    let mut blocks: Vec<String> = Vec::new();
    let mut is_inside = false;
    for event in Parser::new(page) {
        match event {
            Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(language))) if *language == *kind.language() => {
                is_inside = true;
                blocks.push(String::new());
            }
            Event::Text(text) if is_inside => blocks.iter_mut().last().into_iter().for_each(|block| *block += &text),
            Event::End(TagEnd::CodeBlock) => is_inside = false,
            _ => {}
        }
    }
    blocks
}

/// Replaces parts of a configuration, which is the first block. Each part starts and ends with lines of the whole.
fn with_parts(blocks: &[String]) -> anyhow::Result<String> {
    let [whole, parts @ ..] = blocks else { bail!("{PAGE} has no configuration") };
    ensure!(!parts.is_empty(), "{PAGE} has nothing for a path of a site beside:\n{whole}");
    let mut text = whole.clone();
    for part in parts.iter().map(|part| part.trim_end()) {
        let (first, last) = (part.lines().next().unwrap_or_default(), part.lines().last().unwrap_or_default());
        let start = text.find(first).with_context(|| format!("`{first}` is missing in:\n{text}"))?;
        let end = text.rfind(last).with_context(|| format!("`{last}` is missing in:\n{text}"))? + last.len();
        ensure!(start < end, "`{last}` comes before `{first}` in:\n{text}");
        text = [&text[..start], part, &text[end..]].concat();
    }
    Ok(text)
}

/// A configuration without any setting that the proxy can do without. The timeouts are there so that the test can make them
/// shorter. nginx and Apache have the same by default, and Debian's HAProxy has similar ones.
fn bare(kind: ProxyKind) -> &'static str {
    match kind {
        ProxyKind::HaProxy => {
            "
defaults
    mode http
    timeout connect 5s
    timeout client 60s
    timeout server 60s
listen willow
    bind :443 ssl crt /etc/ssl/willow/willow.pem alpn h2,http/1.1
    server node1 127.0.0.1:7070
"
        }
        ProxyKind::Nginx => {
            "
events {}
http {
    server {
        listen 443 ssl http2;
        ssl_certificate /etc/ssl/willow/fullchain.pem;
        ssl_certificate_key /etc/ssl/willow/privkey.pem;
        proxy_read_timeout 60s;
        location / {
            proxy_pass http://127.0.0.1:7070;
        }
    }
}
"
        }
        ProxyKind::Apache => {
            "
<VirtualHost *:443>
    ServerName willow.example
    SSLEngine on
    SSLCertificateFile /etc/ssl/willow/fullchain.pem
    SSLCertificateKeyFile /etc/ssl/willow/privkey.pem
    ProxyTimeout 60
    ProxyPass / http://127.0.0.1:7070/
</VirtualHost>
"
        }
        ProxyKind::Caddy => {
            "
willow.example {
    tls /etc/ssl/willow/fullchain.pem /etc/ssl/willow/privkey.pem
    reverse_proxy 127.0.0.1:7070
}
"
        }
    }
}

/// Replaces each of these texts. Fails if one is missing, because the page has changed then.
pub(super) fn replace<New: AsRef<str>>(text: &str, changes: &[(&str, New)]) -> anyhow::Result<String> {
    let mut changed = text.to_owned();
    for (old, new) in changes {
        ensure!(changed.contains(old), "`{old}` is missing in:\n{text}");
        changed = changed.replace(old, new.as_ref());
    }
    Ok(changed)
}
