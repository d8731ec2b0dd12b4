use std::io::{Cursor, Write as _};

use zip::{CompressionMethod, ZipWriter, write::SimpleFileOptions};

use super::*;

fn shown(table: &Table) -> String {
    let cell = |cell: &Cell| match cell {
        Cell::Empty => "·".to_owned(),
        Cell::Typed(text) => text.clone(),
        Cell::Text(text) => format!("{text:?}"),
    };
    let row = |row: &Row| {
        let cells: Vec<String> = row.cells.iter().map(cell).collect();
        format!("{}: {}", row.line, cells.join(" "))
    };
    let rows: Vec<String> = std::iter::once(table.columns.join(" ")).chain(table.rows.iter().map(row)).collect();
    rows.join("\n")
}

fn read_text(text: &str) -> Result<String, String> {
    read(text.as_bytes(), &Hints::default()).map(|table| shown(&table))
}

#[test]
fn a_table_is_the_same_however_it_was_saved() {
    let rows = [["suite", "branch"], ["unit", "main"], ["end to end", "größe"]];
    let with = |separator: &str, end: &str| rows.map(|row| row.join(separator)).join(end) + end;
    let wanted = "suite branch\n2: unit main\n3: end to end größe";
    for separator in [",", ";", "\t", "|"] {
        for end in ["\n", "\r\n"] {
            let text = with(separator, end);
            assert_eq!(read_text(&text).as_deref(), Ok(wanted), "{text:?}");
            assert_eq!(read_text(&format!("\u{feff}{text}")).as_deref(), Ok(wanted), "{text:?}");
            let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(shown(&read(&utf16, &Hints::default()).unwrap()), wanted);
            let (latin, _, _) = encoding_rs::WINDOWS_1252.encode(&text);
            assert_eq!(shown(&read(&latin, &Hints::default()).unwrap()), wanted);
        }
    }
    let quoted = "\"suite\",\"branch\"\n\"unit\",\"main\"\n\"end to end\",\"größe\"";
    assert_eq!(read_text(quoted).as_deref(), Ok(wanted));
    assert_eq!(
        read_text(&format!("sep=;\r\n{}", with(";", "\r\n"))).unwrap(),
        wanted.replace("3:", "4:").replace("2:", "3:")
    );
}

#[test]
fn a_file_in_two_encodings_is_refused() {
    let error = read(
        "name\nMüller\n".as_bytes().iter().chain(b"J\xf6rg\n").copied().collect::<Vec<_>>().as_slice(),
        &Hints::default(),
    );
    assert_eq!(error.unwrap_err(), "line 3 is not UTF-8, but others are; save the file as UTF-8");
}

#[test]
fn titles_and_gaps_do_not_matter() {
    let text = "Builds of December;;\n\n;;\nsuite;price;\nunit;1,50;\n;;\nlint;;\n";
    assert_eq!(read_text(text).as_deref(), Ok("suite price\n5: unit 1,50\n7: lint ·"));
    let only = "branch\nmain\n\nv1.10\n";
    assert_eq!(read_text(only).as_deref(), Ok("branch\n2: main\n4: v1.10"));
    let hints = Hints { header: Some(2), ..Hints::default() };
    assert_eq!(shown(&read(b"a,b\nc,d\n1,2", &hints).unwrap()), "c d\n3: 1 2");
}

#[test]
fn skipped_lines_are_named() {
    let table = read(b"Plan\n\napp,region,size\nshop,eu,1\napp,region,size\nblog,us,2\n", &Hints::default()).unwrap();
    assert_eq!(table.skipped, [1, 5]);
}

#[test]
fn punctuation_in_a_list_with_one_column_is_no_separator() {
    for name in ["Smith, Jones and Partners", "Smith; Jones"] {
        let text = format!("customer\nAcme\n{name}\n{name} 2\nUmbrella\n");
        assert_eq!(read_text(&text), Ok(format!("customer\n2: Acme\n3: {name}\n4: {name} 2\n5: Umbrella")));
    }
    let at_the_end = "customer\nAcme&nbsp;\nUmbrella\n";
    assert_eq!(read_text(at_the_end).as_deref(), Ok("customer\n2: Acme&nbsp;\n3: Umbrella"));
    let unclear = "customer\nAcme\nA;B\nUmbrella\n";
    assert!(
        read_text(unclear).unwrap_err().contains("use --header 1 if this is a list with one column, or --header 3")
    );
    let with_header =
        |line| shown(&read(unclear.as_bytes(), &Hints { header: Some(line), ..Hints::default() }).unwrap());
    assert_eq!(with_header(1), "customer\n2: Acme\n3: A;B\n4: Umbrella");
    assert_eq!(with_header(3), "A B\n4: Umbrella ·");
    let long_title = "Plan\nDecember\nDraft\napp, region\nshop, eu\n";
    assert!(read_text(long_title).unwrap_err().contains("--header 4 if the lines above are a title"));
    let titled = "Plan\nDecember\napp, region\nshop, eu\n";
    assert_eq!(read_text(titled).as_deref(), Ok("app region\n4: shop eu"));
}

#[test]
fn data_in_the_place_of_the_header_are_noticed() {
    let doubt = |text: &str| read(text.as_bytes(), &Hints::default()).unwrap().doubt;
    for (text, value) in [
        ("shop,7\nblog,8\n", "7"),
        ("ann@example.com,Ann\nbob@example.com,Bob\n", "ann@example.com"),
        ("shop,2026-12-24\nblog,2026-12-25\n", "2026-12-24"),
        ("shop,eu\nblog,us\nwiki,eu\n", "eu"),
    ] {
        let wanted = format!("line 1: {value:?} looks like data, but the names of the columns belong here");
        assert!(doubt(text).is_some_and(|doubt| doubt.starts_with(&wanted)), "{text}");
    }
    assert_eq!(doubt("app,region\nshop,eu\n"), None);
}

/// As when files are written one behind the other.
#[test]
fn a_repeated_header_is_not_an_item() {
    let table = read(b"app,region\nshop,eu\nApp,Region\nblog,us\n", &Hints::default()).unwrap();
    assert_eq!(shown(&table), "app region\n2: shop eu\n4: blog us");
    assert!(table.read_as.ends_with("with the header in 2 lines"), "{}", table.read_as);
    let years = Hints { header: Some(1), ..Hints::default() };
    assert_eq!(shown(&read(b"app,2024\nshop,7\n", &years).unwrap()), "app 2024\n2: shop 7");
}

#[test]
fn separators_and_quotes_in_cells_stay_text() {
    let text = "size,note\n\"5\"\" pipe\",\"a, b\"\n7\" pipe,'=1+1\n";
    assert_eq!(read_text(text).as_deref(), Ok("size note\n2: 5\" pipe a, b\n3: 7\" pipe \"=1+1\""));
    let prices = "name;price;tax\n".to_owned() + &"a;1,5;0,2\n".repeat(20);
    assert!(read_text(&prices).unwrap().starts_with("name price tax\n2: a 1,5 0,2\n"));
}

#[test]
fn what_is_unclear_is_refused_with_the_line() {
    for (text, reason) in [
        ("", "the file is empty"),
        ("\n\n", "the file is empty"),
        ("a,a\n1,2", "line 1: two columns are called \"a\""),
        ("a,b\n1,#REF!", "line 2: a formula has the result #REF!"),
        ("a,b\n1,2\n1,2,3", "line 3: there is a value in column 3, which has no name"),
        ("a,b\n1,2\n1,2,3,4\n5,6\n", "line 3: there is a value in column 3, which has no name"),
        ("a,b\n1,\"2\n3,4\n5,6\n", "line 2: a cell starts with a quote that is not closed"),
        ("a,b\n1,\"5 inch\n2,a\n4,\"6 inch\n", "line 2: a cell starts with a quote and continues"),
        ("a,b\n", "there is nothing below the header in line 1"),
        ("<?xml version=\"1.0\"?>\n<office:document>\n", "this is XML or HTML"),
        ("a\nb\0c", "this is not text: line 2 has a NUL character"),
    ] {
        let error = read_text(text).unwrap_err();
        assert!(error.contains(reason), "{text:?}: {error}");
    }
}

fn layout_of(text: &str) -> Layout {
    read(text.as_bytes(), &Hints::default()).unwrap().layout
}

#[test]
fn a_small_table_between_a_title_and_a_footer_is_ambiguous() {
    let text = "Plan\nDecember\nDraft\napp, region\nshop, eu\nEnd of the plan\n";
    assert!(layout_of(text).ambiguity.unwrap().contains("--header 4 if the lines above are a title"));
    let table = read(text.as_bytes(), &Hints { header: Some(4), ..Hints::default() }).unwrap();
    assert!(table.layout.ambiguity.is_none());
    assert!(table.layout.notes[0].starts_with("line 6 has only \"End of the plan\""), "{table:?}");

    let list = layout_of("customer\nAcme\nGlobex\nSmith, Jones and Partners\nMiller, Inc.\nUmbrella\n");
    assert_eq!(list.ambiguity, None);
    assert!(list.notes[0].starts_with("line 4 has a comma, but is read as one value"), "{list:?}");
}

#[test]
fn a_title_above_one_column_is_ambiguous() {
    for (title, line) in [
        ("Customers\n\n", 3),
        ("Sales report\nDecember 2026\n\n", 4),
        ("Customers of December\n", 2),
        ("# Exported: today\n# Source: shop\n", 3),
    ] {
        let ambiguity = layout_of(&format!("{title}customer\nAcme\nUmbrella\n")).ambiguity.unwrap_or_default();
        assert!(ambiguity.ends_with(&format!("--header {line} if that is \"customer\"")), "{title}: {ambiguity}");
    }
    for plain in ["Company name\nAcme\nUmbrella\n", "branch\nmain\n\nv1\nv2\n", "a\n\nb\n\nc\n", "a,b\n1,\n2,3\n"] {
        let layout = layout_of(plain);
        assert!(layout.ambiguity.is_none() && layout.notes.is_empty(), "{plain}: {layout:?}");
    }
}

#[test]
fn a_list_in_which_most_values_have_a_separator_is_ambiguous() {
    for list in [
        "customer\nSmith, Jones\nMiller, Inc.\nAcme, Ltd\n",
        "name\nAcme\nSmith, Jones\nMiller, Inc.\nDoe, Jane\nRoe, Jim\n",
        "url\nhttp://a/?x=1;y=2\nhttp://b/?x=1;y=3\nhttp://c/?x=1;y=4\n",
    ] {
        assert!(
            layout_of(list).ambiguity.unwrap().contains("--header 1 if it is the name of the only column"),
            "{list}"
        );
    }
    for table in ["Plan\nApp,Region\nshop,eu\n", "Plan\napp, region\nshop, eu\n", "Plan\n\nApp, Region\nshop, eu\n"] {
        assert_eq!(layout_of(table).ambiguity, None, "{table}");
    }
}

#[test]
fn text_after_a_closing_quote_is_rejected() {
    assert!(read_text("name\n\"Big\" Joe\nAcme\n").unwrap_err().starts_with("line 2: a cell starts with a quote"));
    assert_eq!(read_text("a,b\n\"x\" ,y\n").as_deref(), Ok("a b\n2: x y"));
}

#[test]
fn a_code_fence_is_skipped() {
    for (text, wanted) in [("app\nshop", "app\n3: shop"), ("app,region\nshop,eu", "app region\n3: shop eu")] {
        let table = read(format!("```csv\n{text}\n```\n").as_bytes(), &Hints::default()).unwrap();
        assert_eq!((shown(&table).as_str(), table.skipped), (wanted, vec![1, 4]));
    }
}

#[test]
fn an_ods_file_needs_only_its_content() {
    let row = |text| {
        let cell =
            format!(r#"<table:table-cell office:value-type="string"><text:p>{text}</text:p></table:table-cell>"#);
        format!("<table:table-row>{cell}</table:table-row>")
    };
    let sheet = format!(r#"<table:table table:name="Plan">{}{}</table:table>"#, row("app"), row("shop"));
    let content = format!("<office:document-content>{sheet}</office:document-content>");
    let entries = [("content.xml", content.as_str()), ("META-INF/manifest.xml", "<manifest:manifest/>")];
    for count in 1..=entries.len() {
        let mut file = ZipWriter::new(Cursor::new(Vec::new()));
        for (name, text) in &entries[..count] {
            file.start_file(*name, SimpleFileOptions::default().compression_method(CompressionMethod::Stored)).unwrap();
            file.write_all(text.as_bytes()).unwrap();
        }
        let table = read(file.finish().unwrap().get_ref(), &Hints::default()).unwrap();
        assert_eq!(shown(&table), "app\n2: \"shop\"");
    }
}
