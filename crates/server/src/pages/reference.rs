//! The reference, from the OpenAPI document.

use std::fmt::Write;

use serde_json::Value;

use super::{
    curl, escape, field, markdown,
    types::{self, type_of},
};

const SCRIPT: &str = include_str!("reference.js");
const METHODS: [&str; 5] = ["get", "post", "put", "patch", "delete"];

/// One call of the document.
struct Operation<'a> {
    path: &'a str,
    method: &'static str,
    operation: &'a Value,
}

/// The body of the page.
pub(super) fn body(document: &Value) -> String {
    let mut out = String::with_capacity(256 * 1024);
    let calls = calls(document);
    let tags = document["tags"].as_array().map_or(&[][..], Vec::as_slice);
    out.push_str("<nav><p><a href=\"/\">Willow</a> · <a href=\"/docs/errors\">Errors</a> · ");
    out.push_str("<a href=\"/v1/openapi.json\">OpenAPI</a></p>");
    // It needs a script, so a script creates it.
    out.push_str("<p class=\"search\" hidden><input type=\"search\" placeholder=\"Search\" aria-label=\"Search\">");
    out.push_str("<span class=\"facts\" role=\"status\"></span></p>");
    for tag in tags {
        navigation(&mut out, field(tag, "name"), &calls);
    }
    out.push_str("<p><a href=\"#schemas\">Schemas</a></p></nav><main><h1>Willow REST API</h1>");
    out.push_str(&markdown(field(&document["info"], "description")));
    for tag in tags {
        let name = field(tag, "name");
        let _written = write!(out, "<h2 id=\"tag-{name}\">{name}</h2>{}", markdown(field(tag, "description")));
        calls.iter().filter(|call| call.has_tag(name)).for_each(|call| call.write(&mut out, document));
    }
    types::schemas(&mut out, document);
    let _written = write!(out, "</main><script>{SCRIPT}</script>");
    out
}

fn calls(document: &Value) -> Vec<Operation<'_>> {
    let paths = document["paths"].as_object().into_iter().flatten();
    let calls = paths.flat_map(|(path, item)| {
        METHODS.into_iter().filter_map(move |method| {
            let operation = item.get(method)?;
            Some(Operation { path, method, operation })
        })
    });
    calls.collect()
}

fn navigation(out: &mut String, tag: &str, calls: &[Operation<'_>]) {
    let _written = write!(out, "<a href=\"#tag-{tag}\"><b>{tag}</b></a><ul>");
    for call in calls.iter().filter(|call| call.has_tag(tag)) {
        let (id, summary) = (field(call.operation, "operationId"), escape(field(call.operation, "summary")));
        let _written = write!(out, "<li><a href=\"#{id}\">{summary}</a></li>");
    }
    out.push_str("</ul>");
}

impl Operation<'_> {
    fn has_tag(&self, tag: &str) -> bool {
        self.operation["tags"].as_array().is_some_and(|tags| tags.iter().any(|one| one == tag))
    }

    fn write(&self, out: &mut String, document: &Value) {
        let Self { path, method, operation } = self;
        let (id, summary) = (field(operation, "operationId"), escape(field(operation, "summary")));
        let _written = write!(
            out,
            "<section id=\"{id}\"><h3>{summary}</h3><p><code><span class=\"method\">{method}</span> {}</code></p>{}",
            escape(path),
            markdown(field(operation, "description")),
        );
        self.parameters(out);
        let body = &operation["requestBody"]["content"]["application/json"]["schema"];
        if !body.is_null() {
            let optional = if operation["requestBody"]["required"] == true { "" } else { " (may be absent)" };
            let _written = write!(out, "<h4>Body{optional}</h4><p>{}</p>", type_of(body));
        }
        let command = curl::command(document, path, method, operation);
        let _written = write!(out, "<h4>Example</h4><pre>{}</pre>", escape(&command));
        self.responses(out);
        out.push_str("</section>");
    }

    fn parameters(&self, out: &mut String) {
        let Some(parameters) = self.operation["parameters"].as_array() else { return };
        out.push_str("<h4>Parameters</h4><table>");
        for parameter in parameters {
            let _written = write!(
                out,
                "<tr><td><code>{}</code></td><td>{}</td><td>{}</td><td>{}</td></tr>",
                escape(field(parameter, "name")),
                field(parameter, "in"),
                type_of(&parameter["schema"]),
                markdown(field(parameter, "description")),
            );
        }
        out.push_str("</table>");
    }

    fn responses(&self, out: &mut String) {
        let Some(responses) = self.operation["responses"].as_object() else { return };
        out.push_str("<h4>Answers</h4><table>");
        for (status, response) in responses {
            let schema = &response["content"]["application/json"]["schema"];
            let shape = if schema.is_null() { String::new() } else { type_of(schema) };
            let description = markdown(field(response, "description"));
            let _written = write!(out, "<tr><td>{status}</td><td>{description}{shape}</td></tr>");
        }
        out.push_str("</table>");
    }
}
