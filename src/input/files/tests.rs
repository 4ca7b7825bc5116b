use super::*;
use crate::events::container::testing::{gzip, lz4, noise, tar, zstd};

fn members(file: &[u8]) -> Result<Vec<(Option<String>, String)>, String> {
    let mut members = Vec::new();
    let outcome = for_each_member(Cursor::new(file.to_vec()), &mut |name, text| {
        members.push((name.map(str::to_owned), io::read_to_string(text)?));
        Ok(())
    });
    outcome.map(|()| members).map_err(|error| error.to_string())
}

#[test]
fn each_file_of_an_archive_is_unwrapped() {
    let long = "n".repeat(300);
    let inner = zstd(&tar(&[("c", &lz4(b"3"))]));
    let file = gzip(&tar(&[
        ("./logs/", b""),
        ("logs/._a", b"\0\x05\x16\x07\0\x02\0\0Mac OS X"),
        ("logs/a", b"1"),
        (&long, &gzip(&gzip(b"2"))),
        ("old.tar.zst", &inner),
    ]));
    let expected = [("logs/a", "1"), (&long, "2"), ("old.tar.zst/c", "3")];
    let expected = expected.map(|(name, text)| (Some(name.to_owned()), text.to_owned()));
    assert_eq!(members(&file).unwrap(), expected);
    assert_eq!(
        members(&[file.clone(), vec![0; 9_000]].concat()).unwrap(),
        expected,
        "BSD tar pads its output"
    );
    let mut count = 0;
    let mut read_nothing = |_: Option<&str>, _: &mut dyn BufRead| {
        count += 1;
        Ok(())
    };
    for_each_member(Cursor::new(file.clone()), &mut read_nothing).unwrap();
    assert_eq!(count, 3);
    assert!(decompress(Cursor::new(file)).err().unwrap().to_string().contains("--stream"));
}

#[test]
fn a_file_that_is_cut_short_is_refused() {
    let text = "a line\n".repeat(100);
    let archive = tar(&[("a", text.as_bytes()), ("b", text.as_bytes())]);
    for (wrap, name) in [(gzip as fn(&[u8]) -> Vec<u8>, "gzip"), (zstd, "zstd"), (lz4, "lz4")] {
        for file in [wrap(text.as_bytes()), wrap(&archive)] {
            for end in 4..file.len() {
                let error = members(&file[..end]).unwrap_err();
                assert!(error.ends_with(&format!("the {name} data is truncated")), "{end}: {error}");
            }
        }
    }
    for end in (512..=archive.len() - 1024).step_by(64) {
        let error = members(&gzip(&archive[..end])).unwrap_err();
        assert!(error.ends_with("the tar archive is truncated"), "{end}: {error}");
    }
}

#[test]
fn binary_data_and_endless_wrapping_are_refused() {
    assert!(members(&gzip(b"ElfFile\0\n\n")).unwrap_err().contains("looks like a Windows event log"));
    let error = members(&tar(&[("a\x1b", &noise(1, 5_000))])).unwrap_err();
    assert!(error.starts_with(r#""a\u{1b}" in the archive: the file looks like binary data"#), "{error}");
    let deepest = (0..DEPTH_MAX).fold(b"x".to_vec(), |bytes, _| gzip(&bytes));
    assert_eq!(members(&deepest).unwrap(), [(None, "x".to_owned())]);
    assert!(members(&tar(&[("a", &deepest)])).unwrap_err().contains("more than 6 times"));
}

#[test]
fn leading_nuls_are_passed_on() {
    let text = "\0".repeat(3 * BUFFER_BYTES + 5) + "a\n";
    assert!(members(text.as_bytes()).unwrap() == [(None, text)]);
}

#[test]
fn nothing_is_read_beyond_a_first_line() {
    struct Pause;
    impl Read for Pause {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            panic!("a pipe would block here");
        }
    }
    for first in [b"P\n".to_vec(), b"{\"a\":1}".to_vec(), gzip(b"a\n")] {
        let mut is_visited = false;
        let mut visit = |_: Option<&str>, text: &mut dyn BufRead| {
            is_visited = !text.fill_buf()?.is_empty();
            Ok(())
        };
        for_each_member(Cursor::new(first).chain(Pause), &mut visit).unwrap();
        assert!(is_visited);
    }
}
