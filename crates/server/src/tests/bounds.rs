//! Every bound in the document is the one that holds: the server takes the last value within it, and refuses the next.

use http::Method;
use serde_json::{Value, json};
use willow_api::{ErrorCode, Problem};

use super::harness::Harness;
use crate::openapi;

/// What is out of bounds is refused at once; a call that waits has been accepted.
const WAITS: std::time::Duration = std::time::Duration::from_millis(300);

/// Fields that are not probed: a larger `limit` of a query is taken as the largest, and taints are looked at only after
/// their channel was found. The only valid `total` of a group is its number of members, which also bounds `first_index`. The least
/// `step_ms` depends on `since_ms`. Only a taint that is set can be removed.
const NOT_PROBED: [&str; 7] = ["limit", "taints", "remove", "remove_taints", "total", "first_index", "step_ms"];

/// A field of a request, by its JSON pointer, and a value for it.
type Change = (String, Value);

/// Values at the bounds of a field, and beyond them.
#[derive(Default)]
struct Probes {
    within: Vec<Change>,
    beyond: Vec<Change>,
}

struct Document(Value);

impl Document {
    /// The schema itself, without references and without `null` as another choice.
    fn resolve<'a>(&'a self, schema: &'a Value) -> &'a Value {
        if let Some(path) = schema["$ref"].as_str() {
            return self.resolve(self.0.pointer(path.strip_prefix('#').unwrap()).unwrap());
        }
        let choices = schema["anyOf"].as_array().filter(|choices| choices.len() == 2);
        let choice = choices.and_then(|choices| choices.iter().find(|choice| choice.get("$ref").is_some()));
        choice.map_or(schema, |choice| self.resolve(choice))
    }

    fn example(&self, schema: &Value) -> Value {
        let schema = self.resolve(schema);
        schema.get("example").or_else(|| schema["examples"].get(0)).cloned().unwrap_or_else(|| json!("x"))
    }

    /// Probes of the fields of an object, and of the objects in it.
    fn probe(&self, at: &str, schema: &Value, body: &Value, probes: &mut Probes) {
        for (name, schema) in schema["properties"].as_object().into_iter().flatten() {
            if NOT_PROBED.contains(&name.as_str()) {
                continue;
            }
            let at = format!("{at}/{name}");
            let schema = self.resolve(schema);
            let mut add = |within: Option<Value>, beyond: Option<Value>| {
                probes.within.extend(within.map(|value| (at.clone(), value)));
                probes.beyond.extend(beyond.map(|value| (at.clone(), value)));
            };
            let bound = |keyword: &str| schema[keyword].as_u64();
            let text = |length: u64| json!("A".repeat(usize::try_from(length).unwrap()));
            if let Some(least) = bound("minLength") {
                add(Some(text(least)), Some(text(least - 1)));
            }
            if let Some(most) = bound("maxLength") {
                add(Some(text(most)), Some(text(most + 1)));
            }
            let list = |length: u64| {
                let one = body.pointer(&format!("{at}/0")).cloned().unwrap_or_else(|| self.example(&schema["items"]));
                json!(vec![one; usize::try_from(length).unwrap()])
            };
            if let Some(least) = bound("minItems") {
                add(Some(list(least)), Some(list(least - 1)));
            }
            if let Some(most) = bound("maxItems") {
                add(Some(list(most)), Some(list(most + 1)));
            }
            if let Some(least) = schema["minimum"].as_i64() {
                add(Some(json!(least)), Some(json!(least - 1)));
            }
            if let Some(most) = bound("maximum") {
                add(Some(json!(most)), most.checked_add(1).map(|beyond| json!(beyond)));
            }
            // Filters of a query have filters in them, without end.
            if schema["properties"].is_object() && at.matches('/').count() < 3 {
                self.probe(&at, schema, body, probes);
            }
        }
    }
}

/// The body with one field changed. Objects around it are created. The longest delay of a backoff must not be shorter
/// than the first, so these two change together. A burst needs a window.
fn with(body: &Value, (at, value): &Change) -> Value {
    let mut body = body.clone();
    if at == "/burst" {
        body["per_ms"] = json!(1000);
    }
    for at in [at.replace("initial_ms", "max_ms"), at.replace("max_ms", "initial_ms")] {
        let mut place = &mut body;
        for name in at.split('/').skip(1) {
            place = &mut place[name];
        }
        *place = value.clone();
    }
    body
}

/// The problem, if the server refused the request.
async fn send(server: &Harness, method: &Method, path: &str, body: &Value) -> Result<(), Problem> {
    let reply = server.call(method.clone(), path, body).await;
    if reply.status.is_success() { Ok(()) } else { Err(serde_json::from_slice(&reply.bytes).unwrap()) }
}

#[tokio::test]
async fn every_bound_of_the_document_holds() {
    let mut server = Harness::start().await;
    for name in ["root", "other"] {
        let admin = json!({"name": name, "grants": [{"allow": ["admin"]}]});
        server.token = server.post("/v1/access/identities", &admin).await.ok(201)["token"].as_str().unwrap().to_owned();
    }
    // The merge in the example of a map goes there.
    server.post("/v1/queues", &json!({"name": "tasks"})).await.ok(201);
    let document = Document(openapi::generate::document());
    let mut wrong = Vec::new();
    for (path, item) in document.0["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            if schema.is_null() {
                continue;
            }
            let method: Method = method.to_uppercase().parse().unwrap();
            let path = path
                .replace("{queue}", "builds")
                .replace("{rule}", "r")
                .replace("{override}", "o")
                .replace("{identity}", "root")
                .replace("{group}", "1");
            let path = path
                .split('/')
                .map(|part| if part.starts_with('{') { "0190163d-8694-739b-aea5-966c26f8ad91" } else { part });
            let path = path.collect::<Vec<_>>().join("/");
            let mut body = document.example(schema);
            // Each request is another one.
            body.as_object_mut().unwrap().remove("request_id");
            let mut probes = Probes::default();
            document.probe("", document.resolve(schema), &body, &mut probes);
            server.post("/v1/queues", &json!({"name": "builds"})).await;
            for change in &probes.within {
                // The change before may have left settings that do not fit this one.
                server.put("/v1/queues/builds", &json!({})).await;
                let body = with(&body, change);
                let sent = tokio::time::timeout(WAITS, send(&server, &method, &path, &body)).await;
                if let Ok(Err(problem)) = sent
                    && problem.code == ErrorCode::OutOfBounds
                {
                    wrong.push(format!("{method} {path} {}: refused within its bound: {problem}", change.0));
                }
            }
            for change in &probes.beyond {
                match send(&server, &method, &path, &with(&body, change)).await {
                    Ok(()) => wrong.push(format!(
                        "{method} {path} {}: taken beyond its bound: {:.80}",
                        change.0,
                        change.1.to_string()
                    )),
                    Err(problem) if problem.status == 400 => {}
                    Err(problem) => wrong.push(format!("{method} {path} {}: {}", change.0, problem)),
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{:#?}", wrong);
}
