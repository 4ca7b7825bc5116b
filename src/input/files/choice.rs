//! Which files of a folder or a tar archive are read, and in which order.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use super::Pattern;
use crate::events::container::tar::Hidden;

/// Where a file stands among the rotations of its log. The oldest sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Age {
    /// `auth.log.2`
    Numbered(Reverse<u16>),
    /// `auth.log-20240131`
    Dated(String),
    Current,
}

/// The path of a file's log, and the file's age.
pub fn age_order(path: &Path) -> (String, Age) {
    let path = path.to_string_lossy();
    let name =
        [".gz", ".zst", ".zstd", ".lz4"].iter().find_map(|end| path.strip_suffix(end)).unwrap_or(&path);
    // Leading zeros count the parts of a split file, in order.
    if let Some((log, digits)) = name.rsplit_once('.')
        && let Ok(number @ ..1_000) = digits.parse::<u16>()
        && number.to_string() == digits
    {
        return (log.to_owned(), Age::Numbered(Reverse(number)));
    }
    let log = name.trim_end_matches(|last: char| last.is_ascii_digit() || ".-_".contains(last));
    match &name[log.len()..] {
        date if date.len() > 8 && date.starts_with(['.', '-', '_']) => {
            (log.to_owned(), Age::Dated(date.to_owned()))
        }
        _ => (name.to_owned(), Age::Current),
    }
}

/// Reads an archive as its folder would be read, and warns where that cannot be done.
pub struct Choice<'a> {
    pub excluded: &'a [Pattern],
    /// Takes the name of a file, and the warning.
    pub warn: &'a mut dyn FnMut(&str, &str),
}

/// The files of one archive so far, and the last rotation of each log.
#[derive(Default)]
pub(super) struct Seen(BTreeSet<String>, BTreeMap<String, Age>);

impl Choice<'_> {
    pub(super) fn takes(&mut self, path: &str, Seen(files, logs): &mut Seen) -> bool {
        if Pattern::any_covers(self.excluded, path) {
            return false;
        }
        if let Some(hidden) = Hidden::of(path) {
            if hidden == Hidden::ByName {
                (self.warn)(
                    path,
                    "skipped because it is hidden; to import it, unpack the archive and pass its path",
                );
            }
            return false;
        }
        let (log, age) = age_order(Path::new(path));
        if !files.insert(path.to_owned()) {
            (self.warn)(
                path,
                "the archive has several versions of this file, and all are read; unpack the archive to import only the last",
            );
        } else if logs.insert(log, age.clone()) > Some(age) {
            (self.warn)(
                path,
                "imported after a newer file of the same log; unpack the archive to import the oldest first",
            );
        }
        true
    }

    pub(super) fn note_links(&mut self, (count, last): &(u64, String)) {
        if *count > 0 {
            (self.warn)(
                last,
                &format!("a link in an archive has no content, so it is skipped ({count} in all)"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rotations_sort_oldest_first_and_parts_in_order() {
        let names = [
            "a.log.10.gz",
            "a.log.2",
            "a.log.1",
            "a.log",
            "b-20240130",
            "b-20240131.gz",
            "b",
            "c.001",
            "c.002",
        ];
        assert!(names.is_sorted_by_key(|name| age_order(Path::new(name))));
    }
}
