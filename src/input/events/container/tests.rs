use proptest::prelude::*;

use super::{
    tar::{Headers, Member},
    testing::{noise, utf16},
    *,
};

#[test]
fn a_magic_number_is_awaited_and_recognised() {
    for (kind, patterns) in MAGIC_NUMBERS {
        for pattern in *patterns {
            let bytes: Vec<u8> = pattern.iter().map(|byte| if *byte == b'~' { 1 } else { *byte }).collect();
            assert_eq!(recognise(&bytes, false), Some(*kind), "{bytes:?}");
            assert!((0..bytes.len()).all(|end| recognise(&bytes[..end], false).is_none()), "{bytes:?}");
        }
    }
}

#[test]
fn text_is_text_from_its_first_line_on() {
    let fix = "8=FIX.4.2\x019=65\x0135=A\x0149=S\x0156=C\x01\n".repeat(200);
    let probed =
        [&b"GET / 200 from a browser, 1234 bytes\n"[..], b"\x16\x03\x01\x02\0\x01\x04\x05\x06\x07\n"]
            .concat();
    let mut texts: Vec<Vec<u8>> = [
        &b"PK is down\n"[..],
        b"PAR1 is a datacenter\n",
        b"BZh9 began\n",
        b"%PDF-1.7 was uploaded\n",
        b"GIF89a was uploaded\n",
        b"MZ\n",
        b"Obj\x01name\x01size\n",
        b"SQLite format 3 is in use\n",
        b"LPKSHHRH is a journal's signature\n",
        b"ElfFile opened\n",
        b"\n\n\n\n\n",
        b"{\"a\":1}",
        b"\x1e{\"a\":1}\n",
        b"caf\xe9 \xfcber \xff\xd8\xff\n",
        b"\x1b[31mERROR\x1b[0m \x1b[1mx\x1b[0m\x07\n",
        fix.as_bytes(),
        &probed,
        &[&[0; 10_000][..], b"after copytruncate\n"].concat(),
        &[&b"before a crash\n"[..], &[0; 3_000], b"after\n"].concat(),
    ]
    .map(<[u8]>::to_vec)
    .into();
    for text in ["a b\nc é\n", "\u{feff}Вход\nВыход\n", "\nВХОД В СИСТЕМУ\n", "\u{feff}登录成功\n"]
    {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            texts.extend([utf16(text, order), utf16(&text.repeat(900), order)]);
        }
    }
    for text in texts {
        assert_eq!(recognise_strictly(&text, false), Some(Kind::Text), "{}", text.escape_ascii());
    }
}

#[test]
fn unknown_binary_data_is_found_only_strictly() {
    let login =
        [&[7, 0, 0, 0, 57, 48, 0, 0][..], b"pts/0", &[0; 31], b"ann", &[0; 29], b"10.0.0.1", &[0; 300]]
            .concat();
    let samples = (0..200).map(|seed| noise(seed, 300 + 40 * seed as usize));
    for data in samples.chain([login.repeat(20), [vec![0; 32_768], noise(0, 9_000)].concat()]) {
        assert_eq!(recognise_strictly(&data, true), Some(Kind::Binary("binary data")));
        assert_eq!(recognise(&data, true), Some(Kind::Text));
    }
}

#[test]
fn the_frames_of_producers_are_no_text_whatever_their_length() {
    // 0x227b is written as `{"`.
    for length in [0, 10, 0x227b, VALUE_BYTES_MAX as u32] {
        let head = |first: u32, second: u32| [first.to_le_bytes(), second.to_le_bytes()].concat();
        assert_eq!(recognise(&head(1, length), false), Some(Kind::Batch), "{length}");
        assert_eq!(recognise(&head(length, !length), false), Some(Kind::Spool), "{length}");
    }
}

#[test]
fn otlp_is_recognised_with_and_without_a_resource() {
    let field = |tag: u8, content: &[u8]| {
        let mut bytes = vec![tag];
        prost::encode_length_delimiter(content.len(), &mut bytes).unwrap();
        [&bytes, content].concat()
    };
    let attribute = [field(0x0a, b"service.name"), field(0x12, &field(0x0a, b"shop"))].concat();
    for resource in [field(0x0a, &field(0x0a, &attribute)), field(0x0a, b""), Vec::new()] {
        for bytes in [1, 200, 20_000] {
            let record = field(0x12, &field(0x2a, &field(0x0a, &vec![b'x'; bytes])));
            let request = field(0x0a, &[resource.clone(), field(0x12, &record)].concat());
            assert_eq!(recognise(&request, true), Some(Kind::Otlp));
        }
    }
}

#[test]
fn only_types_that_cannot_be_text_are_declared_binary() {
    for text in [
        "",
        "application/octet-stream",
        "application/x-www-form-urlencoded",
        "application/vnd.kafka.avro.v2+json",
        "application/logplex-1",
        "application/vnd.ms-excel",
        "image/svg+xml",
    ] {
        assert_eq!(declared(text), Kind::Text, "{text}");
    }
    for binary in
        ["application/msgpack", "application/cloudevents+avro", "application/x-7z-compressed", "image/png"]
    {
        assert!(matches!(declared(binary), Kind::Binary(_)), "{binary}");
    }
    assert_eq!(["application/x-protobuf", "application/x-gzip"].map(declared), [Kind::Otlp, Kind::Gzip]);
}

fn members(mut archive: &[u8]) -> types::error::Result<Vec<(String, Vec<u8>)>> {
    let (mut headers, mut members) = (Headers::default(), Vec::new());
    while let Some(Member { name, bytes }) = headers.next_member(&mut archive)? {
        let content = archive.split_off(..bytes as usize).ok_or_else(tar::cut_short)?;
        members.push((name, content.to_vec()));
    }
    headers.finish().map(|()| members)
}

#[test]
fn ustar_pax_and_v7_are_read() {
    let mut archive = ::tar::Builder::new(Vec::new());
    let header = |mut header: ::tar::Header, size| {
        header.set_size(size);
        header
    };
    let deep = format!("{}/a", "d".repeat(120));
    archive.append_data(&mut header(::tar::Header::new_old(), 1), "old", &b"0"[..]).unwrap();
    archive.append_data(&mut header(::tar::Header::new_ustar(), 1), &deep, &b"1"[..]).unwrap();
    archive
        .append_pax_extensions([("mtime", &b"1.5"[..]), ("path", "журнал".as_bytes()), ("size", b"2")])
        .unwrap();
    archive.append_data(&mut header(::tar::Header::new_ustar(), 0), "short", &b"22"[..]).unwrap();
    let mut link = header(::tar::Header::new_gnu(), 0);
    link.set_entry_type(::tar::EntryType::Symlink);
    archive.append_link(&mut link, "l".repeat(200), "t".repeat(200)).unwrap();
    archive.append_data(&mut header(::tar::Header::new_gnu(), 0), "empty", &b""[..]).unwrap();
    let archive = archive.into_inner().unwrap();
    let expected = [("old", "0"), (&deep, "1"), ("журнал", "22"), ("empty", "")];
    assert_eq!(recognise(&archive, false), Some(Kind::Tar));
    assert_eq!(members(&archive).unwrap(), expected.map(|(name, text)| (name.to_owned(), text.into())));
    assert_eq!(members(&archive.repeat(2)).unwrap().len(), 8);
    assert!(members(&[&archive[..], &[b'x'; 512]].concat()).unwrap_err().message().contains("corrupt"));
}

proptest! {
    #[test]
    fn a_damaged_extension_is_an_error_or_is_read(records in "([0-9]{1,2} (path|size|GNU.sparse.x|)=?[0-9a]{0,4}\n?){0,3}") {
        let mut header = ::tar::Header::new_ustar();
        header.set_entry_type(::tar::EntryType::XHeader);
        header.set_size(records.len() as u64);
        let mut archive = ::tar::Builder::new(Vec::new());
        archive.append_data(&mut header, "pax", records.as_bytes()).unwrap();
        match members(&archive.into_inner().unwrap()) {
            Ok(members) => prop_assert!(members.is_empty()),
            Err(error) => prop_assert_eq!(error.code(), types::error::Code::Malformed),
        }
    }
}
