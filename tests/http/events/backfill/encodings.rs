//! Files and bodies that are not UTF-8.

use std::fs;

use super::{ADMIN, Importer};

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn only_a_declared_encoding_is_decoded() {
    let it = Importer::new();
    it.write("excel.csv", b"name;sum\r\nJ\xfcrgen;5 \x80\r\n");
    it.adds("excel.csv --encoding windows-1252", &[r#"{"name":"Jürgen","sum":"5 €"}"#]);
    it.write("logs/bare.log", utf16("wide é\n"));
    it.write("logs/plain.log", "plain é\n");
    assert!(it.run("logs", 2).contains("--encoding utf-16le"));
    it.adds("logs --encoding utf-16le", &["wide é", "plain é"]);
    it.write("utf32.log", b"\xff\xfe\0\0a\0\0\0\n\0\0\0");
    assert!(it.run("utf32.log", 2).contains("iconv -f UTF-32LE"));

    let post = |kind: &str, body: &[u8], status| {
        let headers = [("Authorization", &format!("Bearer {ADMIN}")[..]), ("Content-Type", kind)];
        it.node.call("POST", "/api/v1/events/s", &headers, body).is(status).body
    };
    assert!(String::from_utf8_lossy(&post("text/plain", &utf16("body\n"), 400)).contains("charset=utf-16le"));
    post("text/plain; charset=utf-16le", &utf16("body\n"), 200);
    post("text/plain;Charset=\"ISO-8859-1\"", b"caf\xe9", 200);
    post("text/plain; charset=us-ascii", "thé".as_bytes(), 200);
    assert_eq!(it.values()[3..], ["body", "café", "thé"]);
}

#[test]
fn a_file_goes_on_in_the_encoding_that_its_import_has_begun_with() {
    let it = Importer::new();
    it.write("a.log", b"caf\xe9\n");
    it.write("b.log", utf16("one\n"));
    it.adds("a.log --state state --encoding latin1", &["café"]);
    it.adds("b.log --state state --encoding utf-16le", &["one"]);
    it.write("c.log", b"cr\xe8me\n");
    it.adds("c.log --state state --encoding latin1", &["crème"]);
    it.write("c.log", b"cr\xe8me\nbr\xfbl\xe9e\n");
    it.adds("c.log --state state", &["brûlée"]);
    // Earlier releases have recognised UTF-16 by themselves, and noted nothing.
    let state = fs::read_to_string(it.path("state")).unwrap();
    assert!(state.contains(r#""encoding":"UTF-16LE","#));
    it.write("state", state.replace(r#""encoding":"UTF-16LE","#, ""));
    it.adds("a.log b.log --state state", &[]);
    it.write("a.log", b"caf\xe9\nth\xe9\n");
    it.write("b.log", utf16("one\ntwo\n"));
    assert!(
        it.adds("a.log b.log --state state --encoding koi8-r", &["thé", "two"]).contains("read as before")
    );
}
