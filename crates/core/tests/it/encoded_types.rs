//! Types whose values are in logs, snapshots and messages between nodes. Fields and variants are found by their place, so what is
//! there must stay where it is: see `willow_encoding`.
//!
//! `encoded_types.txt` lists them. After you have added a type, a field or a variant, `REWRITE=1 cargo test -p willow-core --test it
//! encoded_types::` notes it there.
#![expect(clippy::disallowed_methods, reason = "source files and the list are read and written")]

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use quote::ToTokens;
use syn::{Attribute, Fields, Item, Meta, punctuated::Punctuated, token::Comma};

/// Where these types are defined.
const SOURCES: [&str; 6] =
    ["model/src", "query/src", "core/src", "node/src/net/wire.rs", "node/src/record.rs", "node/src/runtime/clock.rs"];

/// The parts of each type, in their order: fields or variants.
type Types = BTreeMap<String, Vec<String>>;

fn source_files(path: &Path, files: &mut Vec<PathBuf>) {
    if path.is_dir() {
        let entries = fs::read_dir(path).expect("the folder can be read");
        entries.for_each(|entry| source_files(&entry.expect("it has a name").path(), files));
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        files.push(path.to_owned());
    }
}

fn is_encoded(attributes: &[Attribute]) -> bool {
    let derives = attributes.iter().filter(|attribute| attribute.path().is_ident("derive"));
    let derived = derives.flat_map(|attribute| {
        attribute.parse_args_with(Punctuated::<Meta, Comma>::parse_terminated).expect("a list of traits")
    });
    derived.filter(|derived| derived.path().is_ident("Serialize") || derived.path().is_ident("Deserialize")).count()
        == 2
}

/// The name that the encoding sees: `#[serde(rename = "…")]` replaces that of a field or a struct.
fn name_of(ident: Option<&syn::Ident>, attributes: &[Attribute]) -> String {
    let mut name = ident.map(ToString::to_string).unwrap_or_default();
    for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("serde")) {
        let renamed = attribute.parse_nested_meta(|meta| {
            if meta.path.is_ident("rename") {
                name = meta.value()?.parse::<syn::LitStr>()?.value();
            } else if meta.input.peek(syn::Token![=]) {
                meta.value()?.parse::<syn::Expr>()?;
            }
            Ok(())
        });
        renamed.expect("an attribute of serde");
    }
    name
}

/// A `Cow` is encoded like what it has.
fn type_of(field: &syn::Field) -> String {
    let text = field.ty.to_token_stream().to_string();
    text.strip_prefix("Cow < 'a , ").and_then(|rest| rest.strip_suffix(" >")).unwrap_or(&text).to_owned()
}

fn parts_of(fields: &Fields) -> Vec<String> {
    let part = |field: &syn::Field| match name_of(field.ident.as_ref(), &field.attrs) {
        name if name.is_empty() => type_of(field),
        name => format!("{name}: {}", type_of(field)),
    };
    let is_skipped =
        |field: &&syn::Field| field.attrs.iter().any(|it| it.meta.to_token_stream().to_string() == "serde (skip)");
    fields.iter().filter(|field| !is_skipped(field)).map(part).collect()
}

/// The variants that a registry generates. Its first entry names the service, and each other one begins with an operation.
fn registered(registry: &syn::Macro) -> Vec<String> {
    let tokens: Vec<String> = registry.tokens.clone().into_iter().map(|token| token.to_string()).collect();
    let entries = tokens.split(|token| token == ";").skip(1);
    let names = entries.filter_map(|entry| entry.iter().find(|token| token.starts_with(char::is_alphabetic)));
    names.map(|name| format!("{name}({name})")).collect()
}

fn types_in(file: &Path, name: &str, types: &mut Types) {
    let source = fs::read_to_string(file).expect("a source file");
    for item in syn::parse_file(&source).expect("it compiles").items {
        let (ident, parts) = match item {
            Item::Struct(item) if is_encoded(&item.attrs) => {
                (name_of(Some(&item.ident), &item.attrs), parts_of(&item.fields))
            }
            Item::Enum(item) if is_encoded(&item.attrs) => {
                let variant = |variant: &syn::Variant| match &variant.fields {
                    Fields::Unit => variant.ident.to_string(),
                    fields => format!("{}({})", variant.ident, parts_of(fields).join(", ")),
                };
                (format!("enum {}", item.ident), item.variants.iter().map(variant).collect())
            }
            Item::Macro(item) if item.mac.path.is_ident("operations") => {
                ("enum Command".to_owned(), registered(&item.mac))
            }
            _ => continue,
        };
        types.insert(format!("{name} {ident}"), parts);
    }
}

fn types_of_today() -> Types {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the folder of all crates");
    let mut files = Vec::new();
    SOURCES.iter().for_each(|source| source_files(&crates.join(source), &mut files));
    let mut types = Types::new();
    for file in files {
        let path = file.strip_prefix(crates).expect("it is in there").with_extension("");
        let name = path.to_string_lossy().replace("/src/", "/");
        if !name.contains("tests") {
            types_in(&file, &name, &mut types);
        }
    }
    types
}

/// Each type is a line with its name, and one for each part.
fn read_list(text: &str) -> Types {
    let (mut types, mut name) = (Types::new(), "");
    for line in text.lines() {
        match line.strip_prefix("    ") {
            Some(part) => types.entry(name.to_owned()).or_default().push(part.to_owned()),
            None => {
                name = line;
                types.insert(name.to_owned(), Vec::new());
            }
        }
    }
    types
}

fn write_list(types: &Types) -> String {
    let part = |part: &String| format!("    {part}\n");
    types.iter().map(|(name, parts)| format!("{name}\n{}", parts.iter().map(part).collect::<String>())).collect()
}

/// Whether a part can still be read. The named fields of a variant can get more at their end, like those of a struct.
fn is_kept(part: &str, now: &str) -> bool {
    let more = || now.strip_prefix(part.strip_suffix(')')?)?.strip_suffix(')')?.strip_prefix(", ");
    part == now
        || part.contains(": ") && more().is_some_and(|more| more.split(", ").all(|field| field.starts_with('+')))
}

/// What has changed in a way that would make old data unreadable.
fn broken(listed: &Types, today: &Types) -> Vec<String> {
    let ident = |name: &str| name.rsplit(' ').next().map(str::to_owned);
    let mut broken = Vec::new();
    for (name, parts) in listed {
        // It may have moved to another file.
        let mut others = today.iter().filter(|(other, _)| ident(other) == ident(name)).map(|(_, parts)| parts);
        let Some(now) = today.get(name).or_else(|| others.find(|now| now.starts_with(parts))) else {
            broken.push(format!("{name} is gone"));
            continue;
        };
        if let Some(part) =
            parts.iter().enumerate().find(|(at, part)| !now.get(*at).is_some_and(|now| is_kept(part, now)))
        {
            broken.push(format!("{name}: `{}` has changed, or is not in its place any more", part.1));
        }
        let is_struct = !name.contains(" enum ");
        let old = now.iter().skip(parts.len()).find(|part| is_struct && !part.starts_with('+'));
        broken.extend(old.map(|part| format!("{name}: the new field `{part}` needs a version: `+4 name`")));
    }
    broken
}

#[test]
fn encoded_types_only_grow() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/encoded_types.txt");
    let today = types_of_today();
    assert!(today.len() > 200, "only {} types were found", today.len());
    let listed = read_list(&fs::read_to_string(&file).unwrap_or_default());
    let broken = broken(&listed, &today);
    assert!(broken.is_empty(), "earlier data could not be read:\n{}", broken.join("\n"));
    if std::env::var_os("REWRITE").is_some() {
        fs::write(&file, write_list(&today)).expect("it is written");
    } else {
        assert!(listed == today, "types have grown; REWRITE=1 notes them in {}", file.display());
    }
}

#[test]
fn changes_that_break_old_data_are_named() {
    let listed = read_list("core/a One\n    name: Text\n    size: u32\ncore/a enum Two\n    First\n    Second(u8)\n");
    let check = |today: &str| broken(&listed, &read_list(today)).len();
    let two = "core/a enum Two\n    First\n    Second(u8)\n    Third\n";
    assert_eq!(check(&format!("core/b One\n    name: Text\n    size: u32\n    +4 colour: u8\n{two}")), 0);
    assert_eq!(check(&format!("core/a One\n    size: u32\n    name: Text\n{two}")), 1, "moved");
    assert_eq!(check(&format!("core/a One\n    name: Text\n    size: u64\n{two}")), 1, "another type");
    assert_eq!(check(&format!("core/a One\n    name: Text\n    size: u32\n    colour: u8\n{two}")), 1, "no version");
    assert_eq!(check("core/a One\n    name: Text\n    size: u32\ncore/a enum Two\n    Second(u8)\n    First\n"), 1);
    assert_eq!(check(two), 1, "gone");
}

#[test]
fn variants_with_named_fields_can_grow() {
    assert!(is_kept("Ack(ms: u64)", "Ack(ms: u64, +5 output: Data, +6 by: Name)"));
    for (old, new) in [
        ("Ack(ms: u64)", "Ack(ms: u64, output: Data)"),
        ("Ack(ms: u64)", "Ack(+5 output: Data, ms: u64)"),
        ("Ack(u64)", "Ack(u64, +5 u8)"),
    ] {
        assert!(!is_kept(old, new), "{new}");
    }
}
