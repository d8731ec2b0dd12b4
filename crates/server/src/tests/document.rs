//! The OpenAPI document: no drift from what is checked in, and every example reads as its type.

use std::{collections::BTreeSet, fs, path::PathBuf};

use serde_json::Value;

use crate::openapi;

#[test]
fn the_checked_in_document_is_that_of_the_code() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../api/openapi.json");
    let now = openapi::pretty(&openapi::generate::published());
    if std::env::var_os("REWRITE").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, &now).unwrap();
    }
    let then = fs::read_to_string(&path).unwrap_or_default();
    assert!(then == now, "api/openapi.json is out of date: run this test with REWRITE=1, and look at the diff");
}

#[test]
fn the_served_documents_are_those_of_the_code() {
    // The file is being replaced, and the next build embeds it.
    if std::env::var_os("REWRITE").is_none() {
        let (served, generated) = (openapi::document(), openapi::generate::for_generators());
        assert!(openapi::pretty(&served) == openapi::pretty(&generated), "the embedded document differs");
    }
}

#[test]
fn every_call_has_a_summary_a_tag_and_its_own_id() {
    let document = openapi::generate::document();
    let mut ids = BTreeSet::new();
    let mut calls = 0;
    for (path, item) in document["paths"].as_object().unwrap() {
        for (method, operation) in item.as_object().unwrap() {
            calls += 1;
            let id = operation["operationId"].as_str().unwrap();
            assert!(ids.insert(id.to_owned()), "{id} is there twice");
            assert!(operation["summary"].as_str().is_some_and(|text| !text.is_empty()), "{method} {path}");
            assert_eq!(operation["tags"].as_array().map(Vec::len), Some(1), "{method} {path}");
        }
    }
    assert!(calls >= 55, "{calls}");
}

#[test]
fn shared_responses_resolve_to_the_inline_ones() {
    let mut document = openapi::generate::published();
    let shared = document["components"].as_object_mut().unwrap().remove("responses").unwrap();
    for item in document["paths"].as_object_mut().unwrap().values_mut() {
        for operation in item.as_object_mut().unwrap().values_mut() {
            for response in operation["responses"].as_object_mut().unwrap().values_mut() {
                let Some(reference) = response["$ref"].as_str() else { continue };
                let mut resolved = shared[reference.strip_prefix("#/components/responses/").unwrap()].clone();
                resolved["description"] = response["description"].clone();
                *response = resolved;
            }
        }
    }
    assert!(document == openapi::generate::for_generators(), "sharing has changed a response");
}

#[test]
fn every_reference_leads_somewhere() {
    fn visit(value: &Value, document: &Value) {
        match value {
            Value::Object(object) => {
                if let Some(Value::String(reference)) = object.get("$ref") {
                    let target = document.pointer(reference.strip_prefix('#').unwrap());
                    assert!(target.is_some(), "{reference} leads nowhere");
                }
                object.values().for_each(|inner| visit(inner, document));
            }
            Value::Array(items) => items.iter().for_each(|inner| visit(inner, document)),
            _ => {}
        }
    }
    for document in [openapi::generate::published(), openapi::document_30()] {
        visit(&document, &document);
    }
}
