//! CSV as people and programs save it.

use proptest::prelude::*;

use super::{super::columns::Columns, *};

fn columns() -> Mapping {
    Mapping::Records(Columns { key: "key".into(), value: None, whole_row: false })
}

fn read(pieces: &[&[u8]]) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let (mut csv, mut draft) = (Csv::new(columns(), Dialect::default()), Draft::new());
    for piece in pieces {
        csv.push(piece, &mut draft)?;
    }
    csv.finish(&mut draft)?;
    Ok(draft.operations().map(|(_, key, value)| (key.to_vec(), value.to_vec())).collect())
}

fn pairs(pairs: &[(&str, &str)]) -> Vec<(Vec<u8>, Vec<u8>)> {
    pairs.iter().map(|(key, value)| (key.as_bytes().to_vec(), value.as_bytes().to_vec())).collect()
}

#[test]
fn files_are_read_as_people_save_them() {
    let plain = pairs(&[("a", "1"), ("b", "2")]);
    for text in [
        "key,value\na,1\nb,2\n",
        "key,value\r\na,1\r\nb,2",
        "\u{feff}key;value\r\na;1\r\n\r\nb;2\r\n;\r\n",
        "sep=;\r\nkey;value\r\na;1\r\nb;2\r\n",
        "key,value\ra,1\rb,2\r",
        "key,value\na,1\n  \nb,2\n",
        "Key\tValue\na\t1\nb\t2\n",
        "id,value,key\n7,1,a\n8,2,b\n",
        "\"key\",\"value\"\n\"a\",\"1\"\n\"b\",\"2\"",
    ] {
        assert_eq!(read(&[text.as_bytes()]).unwrap(), plain, "{text:?}");
        let marked = format!("\u{feff}{}", text.trim_start_matches('\u{feff}'));
        let utf16: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&[&utf16]).unwrap(), plain, "{text:?} in UTF-16");
    }
    let quoted = "key,value\na,\"x,\"\"y\"\"\r\nz\"\nb,\"\"\nc, d \n";
    assert_eq!(read(&[quoted.as_bytes()]).unwrap(), pairs(&[("a", "x,\"y\"\r\nz"), ("b", ""), ("c", " d ")]));
}

#[test]
fn what_could_be_misread_is_refused_with_its_line() {
    for (text, says) in [
        ("", "line 1: missing header"),
        ("name,amount\na,1", "line 1: column \"key\" not found"),
        ("Report of March\n\nkey,value\na,1", "line 1: column \"key\" not found"),
        ("key,value\n\"a\nb\",1\nc,2,3", "line 4: found 3 fields for 2 columns"),
        ("key,value\na,1\nb", "line 3: found 1 field for"),
        ("key,value\na,1\nb,\"2\nc,3\n", "line 3: a quote is opened in this row and never closed"),
        ("key,value\na,\"1\"x\n", "line 2: unexpected text after a closing quote"),
        ("key,value\r\na,1\r\nb", "line 3: found 1 field for"),
        ("key,value\n,1\n", "line 2: the key must not be empty"),
    ] {
        let error = read(&[text.as_bytes()]).unwrap_err();
        assert!(error.message().starts_with(says), "{text:?}: {error}");
    }
    assert!(
        read(&[b"key,value\ncaf\xe9,1"]).unwrap_err().message().contains("line 2: byte 4: invalid UTF-8")
    );
}

/// The events and the warnings.
fn events(mut csv: Csv, text: impl AsRef<[u8]>) -> Result<(Vec<String>, String)> {
    let mut draft = Draft::new();
    csv.push(text.as_ref(), &mut draft)?;
    let warnings = csv.finish(&mut draft)?.warnings.concat();
    Ok((draft.operations().map(|(_, _, value)| String::from_utf8_lossy(value).into()).collect(), warnings))
}

#[test]
fn a_first_row_that_may_be_an_event_is_not_lost_silently() {
    let csv = || Csv::new(Mapping::Events, Dialect::default());
    let dated = "ann,2026-01-01\nbob,2026-01-02 09:00\n";
    assert!(events(csv(), dated).unwrap_err().message().contains("a time in column 2. Use --no-header"));
    let (all, warnings) = events(csv().with_first_row(FirstRow::Header), dated).unwrap();
    assert_eq!((all.len(), warnings.as_str()), (1, ""));
    for text in ["17,ann\n18,bob\n", "ann,login\n,\nbob,logout", "ann,login\n"] {
        assert!(events(csv(), text).unwrap().1.contains("--no-header"), "{text}");
    }
    assert_eq!(events(csv(), "time,user\n2026-01-01,ann\n").unwrap().1, "");
    let (all, warnings) = events(csv().with_first_row(FirstRow::Event), "sep=;\nann;\nann;\n").unwrap();
    assert_eq!(all, [r#"{"column_1":"ann","column_2":""}"#; 2]);
    assert_eq!(warnings, "");
}

fn title_of(text: &str, first_row: FirstRow) -> Result<Option<String>> {
    let (mut csv, mut draft) =
        (Csv::new(Mapping::Events, Dialect::default()).with_first_row(first_row), Draft::new());
    csv.push(text.as_bytes(), &mut draft)?;
    Ok(csv.finish(&mut draft)?.title)
}

#[test]
fn a_title_of_any_shape_is_refused_with_advice_that_leaves_the_table() {
    let titles = [
        "Audit export;March;\n",
        "Audit export;March\n",
        "Audit export;March;2026\n",
        "Audit export;March;internal\n",
        ";Audit export;\n",
        "Export;März;intern\n;;\n",
        "Audit export;March;\nPeriod;2026-03;\n\nBy;Ann;\n;;\n",
        "Audit export;2026-03-31;\nSince;2026-03-01;\n",
        "Audit export;March;;\n",
    ];
    let tables = [
        "time;user;action\n2026-03-01 09:00;ann;login\n2026-03-02 09:00;bob;logout\n",
        "Zeit;Wer;Was\n01.03.2026 09:00;ann;kam\n",
    ];
    for (title, table) in titles.iter().flat_map(|title| tables.map(|table| (title, table))) {
        for (separator, line_end) in [(";", "\n"), (",", "\r\n"), ("\t", "\r"), ("|", "\n")] {
            let text = format!("{title}{table}").replace(';', separator).replace('\n', line_end);
            match title_of(&text, FirstRow::PresumedHeader) {
                Err(error) => {
                    let advice = ["title", "remove", "above the"];
                    assert!(advice.iter().all(|part| error.message().contains(part)), "{text:?}: {error}");
                }
                Ok(refusal) => {
                    let advice = format!("remove the lines above line {},", title.lines().count() + 1);
                    assert!(refusal.is_some_and(|refusal| refusal.contains(&advice)), "{text:?}");
                    assert_eq!(title_of(&text, FirstRow::Header), Ok(None));
                }
            }
        }
        assert_eq!(title_of(table, FirstRow::PresumedHeader), Ok(None));
    }
}

#[test]
fn an_ordinary_header_is_no_title() {
    for text in [
        ",who,what\n0,ann,came\n1,bob,left\n",
        "who;what;\nann;came;\nbob;17;\n",
        "name,status,\nann,fine,late\nbob,away,17\n",
        "Country,2025,2026\nPeru,1,2\nChad,3,4\n",
        "Last seen,who\nnever,ann\n2026-03-01,bob\n",
        "who,sum\r\r\nann,free\r\r\nbob,17\r\r\n",
        "who,what\nann,came\n\nbob,left\neve,stayed\n",
        "column,kind\nname,text\nid,number\n",
        "when,heat\nUTC,°C\n2026-03-01,20\n",
        "Level,Source\nError,Disk,bad block\nWarning,Net,slow\n",
    ] {
        assert_eq!(title_of(text, FirstRow::PresumedHeader), Ok(None), "{text:?}");
    }
}

#[test]
fn a_short_file_is_decoded_as_declared() {
    let csv = Csv::new(Mapping::Events, Dialect::default()).in_encoding(Some(base::wire::text::UTF_16LE));
    let text: Vec<u8> = "Время,Кто\r\n12:00,Анна\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(events(csv, text).unwrap().0, [r#"{"Время":"12:00","Кто":"Анна"}"#]);
}

#[test]
fn the_unnamed_last_column_of_event_viewer_is_kept() {
    let text = "\u{feff}Level,Source\r\nError,Disk,\"bad block,\r\nagain\"\r\n";
    let (all, warnings) = events(Csv::new(Mapping::Events, Dialect::default()), text).unwrap();
    assert_eq!(all, [r#"{"Level":"Error","Source":"Disk","column_3":"bad block,\r\nagain"}"#]);
    assert!(warnings.contains("column_3"));
    // One row with an unquoted comma would put its fields under the wrong names.
    for text in ["name,level\nDoe, Ann,1\nBob,2\n", "name,level\nBob,2\nDoe, Ann,1\n"] {
        assert!(events(Csv::new(Mapping::Events, Dialect::default()), text).is_err(), "{text}");
    }
}

#[test]
fn lines_that_describe_the_file_and_padding_are_no_data() {
    for text in [
        "#TYPE System.Diagnostics.EventLogEntry\r\n\"id\",\"sum\"\r\n\"#1\",\"2,5\"\r\n",
        "#Software: Mail Server\n#Version: 15\n#Fields: id,sum\n#1,\"2,5\"\n#Date: 2026-03-05\n#Fields: id,sum\n",
        "id,sum\n#Software: Mail Server\n#Fields: id,sum\n#1,\"2,5\"\n",
        "# exported in March\n# by hand\nid,sum\n#1,\"2,5\"\n",
        "id, \"sum\"\n#1 , \"2,5\"\n",
    ] {
        assert_eq!(
            events(Csv::new(Mapping::Events, Dialect::default()), text).unwrap().0,
            [r##"{"id":"#1","sum":"2,5"}"##],
            "{text}"
        );
    }
    for (text, event) in [("#,id\n1, 2\n", r##"{"#":"1","id":" 2"}"##), ("#\n1\n", r##"{"#":"1"}"##)] {
        assert_eq!(events(Csv::new(Mapping::Events, Dialect::default()), text).unwrap().0, [event]);
    }
}

proptest! {
    #[test]
    fn rows_are_the_same_however_the_text_is_cut(
        rows in prop::collection::vec(("[a-z\",;\n\r ]{1,6}", "[a-z\",;\n\r ]{0,6}"), 0..8),
        cuts in prop::collection::vec(any::<prop::sample::Index>(), 0..6),
    ) {
        let quoted = |text: &str| format!("\"{}\"", text.replace('"', "\"\""));
        let mut text = "key,value\n".to_owned();
        for (key, value) in &rows {
            text += &format!("{},{}\n", quoted(key), quoted(value));
        }
        let mut cuts: Vec<usize> = cuts.iter().map(|cut| cut.index(text.len())).chain([0, text.len()]).collect();
        cuts.sort_unstable();
        let pieces: Vec<&[u8]> = cuts.windows(2).map(|cut| &text.as_bytes()[cut[0]..cut[1]]).collect();
        let expected: Vec<_> = rows.iter().map(|(key, value)| (key.clone().into_bytes(), value.clone().into_bytes())).collect();
        prop_assert_eq!(read(&pieces).unwrap(), expected);
    }

    #[test]
    fn any_text_is_read_or_refused(text in prop::collection::vec(any::<u8>(), 0..60)) {
        let _ = read(&[b"key,value\n", &text]).is_ok();
    }
}

#[test]
fn rows_that_stray_quotes_or_spaces_would_spoil_name_the_flags_that_read_them() {
    let read = |text: &str, dialect| {
        let (mut csv, mut draft) = (Csv::new(Mapping::Events, dialect), Draft::new());
        csv.push(text.as_bytes(), &mut draft)?;
        Ok::<_, Error>((csv.finish(&mut draft)?.doubt.map(|doubt| doubt.flags.join(" ")), draft.len()))
    };
    let (usual, in_doubt) = (Dialect::default(), |flags: &str, rows| Ok((Some(flags.to_owned()), rows)));
    let stray = "id\tname\n1\t\"cut off\n2\tplain\n3\t27\"\n";
    assert_eq!(read(stray, usual), in_doubt("--no-quotes", 1));
    assert_eq!(read(stray, Dialect { ignores_quotes: true, ..usual }), Ok((None, 3)));
    assert!(read("id\tname\n1\t\"cut off\n2\tb\n", usual).unwrap_err().message().ends_with("--no-quotes"));
    // As Excel quotes a line break.
    assert_eq!(read("id\tname\n1\t\"two\nlines\"\n", usual), Ok((None, 1)));

    let iis = "#Software: IIS\n#Fields: date time s-ip \n2026-03-05 15:04:05 ::1 \n";
    assert_eq!(read(iis, usual), in_doubt("--separator space", 1));
    let by = |separator| Csv::new(Mapping::Events, Dialect { separator: Some(separator), ..usual });
    let row = [r#"{"date":"2026-03-05","time":"15:04:05","s-ip":"::1"}"#];
    assert_eq!(events(by(b' '), iis).unwrap().0, row);
    let cloudfront = "#Version: 1.0\n#Fields: date time s-ip\n2026-03-05\t15:04:05\t::1\n";
    assert!(read(cloudfront, usual).unwrap_err().message().ends_with("--separator tab"));
    assert_eq!(events(by(b'\t'), cloudfront).unwrap().0, row);
    assert_eq!(read("SEP=;\nid;name\n1;a\n", usual), Ok((None, 1)));
}
