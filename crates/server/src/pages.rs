//! The reference and the errors, for people. These pages are static HTML, and load nothing from other
//! servers.

use std::{collections::HashMap, fmt::Write, sync::LazyLock};

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use serde_json::Value;
use willow_api::ErrorCode;

use crate::openapi;

mod curl;
mod reference;
mod types;

const STYLE: &str = include_str!("pages/style.css");

/// A whole page around `body`, which is HTML. `root` leads from its address to `/`. A proxy can serve everything under a path, so
/// links are relative.
fn page(root: &str, title: &str, body: &str) -> String {
    let body = body.replace("href=\"/", &format!("href=\"{root}"));
    format!(
        "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\"><meta name=\"viewport\" \
         content=\"width=device-width, initial-scale=1\"><title>{title}</title><style>{STYLE}</style></head>\n\
         <body>{body}</body></html>\n",
        title = escape(title),
    )
}

/// Escapes text for HTML.
fn escape(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            other => out.push(other),
        }
    }
    out
}

/// Converts our own Markdown to HTML.
fn markdown(text: &str) -> String {
    let mut out = String::with_capacity(text.len() * 2);
    pulldown_cmark::html::push_html(&mut out, Parser::new_ext(text, Options::empty()));
    out
}

/// Converts the page of an error code to HTML. The server has only the other error pages, so a link to another page of the
/// manual becomes the path of that page.
fn error_markdown(text: &str) -> String {
    let mut in_manual = None;
    let events = Parser::new(text).filter_map(|event| match event {
        Event::Start(Tag::Link { link_type, dest_url, title, id }) => {
            if let Some(target) = dest_url.strip_prefix("../") {
                in_manual = Some(format!(" (docs/{target} in the repository)"));
                return None;
            }
            let dest_url = dest_url.trim_end_matches(".md").to_owned().into();
            Some(Event::Start(Tag::Link { link_type, dest_url, title, id }))
        }
        Event::End(TagEnd::Link) => Some(in_manual.take().map_or(event, |path| Event::Text(path.into()))),
        event => Some(event),
    });
    let mut out = String::with_capacity(text.len() * 2);
    pulldown_cmark::html::push_html(&mut out, events);
    out
}

/// `/docs`
pub(crate) fn reference() -> &'static str {
    static PAGE: LazyLock<String> = LazyLock::new(|| {
        let document = openapi::document();
        page("./", "Willow REST API", &reference::body(&document))
    });
    &PAGE
}

/// `/docs/errors`
pub(crate) fn error_index() -> &'static str {
    static PAGE: LazyLock<String> = LazyLock::new(|| {
        let mut rows = String::new();
        for code in ErrorCode::ALL {
            let (path, status, title) = (code.path(), code.status(), escape(code.title()));
            let retry = if code.is_retryable() { "yes" } else { "" };
            // Writing to a string cannot fail.
            let _written = writeln!(
                rows,
                "<tr><td><a href=\"{path}\"><code>{code}</code></a></td><td>{status}</td><td>{retry}</td><td>{title}</td></tr>",
            );
        }
        let body = format!(
            "<main><p><a href=\"/docs\">Reference</a></p><h1>Error codes</h1><p>Errors are \
             <code>application/problem+json</code> (RFC 9457); match on <code>code</code>, which is stable.</p>\
             <table><tr><th>Code</th><th>Status</th><th>Retry</th><th>Meaning</th></tr>{rows}</table></main>",
        );
        page("../", "Willow error codes", &body)
    });
    &PAGE
}

/// `/docs/errors/{code}`
pub(crate) fn error(code: &str) -> Option<&'static str> {
    static PAGES: LazyLock<HashMap<&'static str, String>> =
        LazyLock::new(|| ErrorCode::ALL.iter().map(|code| (code.as_str(), error_html(*code))).collect());
    PAGES.get(code).map(String::as_str)
}

fn error_html(code: ErrorCode) -> String {
    let retry = if code.is_retryable() { "A retry may help" } else { "A retry alone does not help" };
    let body = format!(
        "<main><p><a href=\"/docs/errors\">All error codes</a></p><p class=\"facts\">HTTP {} · {retry}</p>{}</main>",
        code.status(),
        error_markdown(code.page()),
    );
    page("../../", code.as_str(), &body)
}

/// The example of a schema.
fn example_of(schema: &Value) -> Option<&Value> {
    schema.get("example").or_else(|| schema["examples"].get(0))
}

/// A text field of the document. Empty if it does not exist.
fn field<'a>(value: &'a Value, name: &str) -> &'a str {
    value[name].as_str().unwrap_or_default()
}
