//! Rows of CSV that a spreadsheet shows, and never runs.

/// Tells a spreadsheet that the file is UTF-8.
pub const BYTE_ORDER_MARK: &str = "\u{feff}";

/// A row with its line break. A cell that could be taken for a formula gets an apostrophe before it.
pub fn row(cells: impl IntoIterator<Item = impl AsRef<str>>, delimiter: char) -> String {
    let mut row = String::new();
    for cell in cells {
        let cell = cell.as_ref();
        let is_number = cell
            .strip_prefix('-')
            .is_some_and(|digits| digits.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.')));
        let start = cell.trim_start_matches(|first: char| first.is_whitespace() || first.is_control());
        let is_formula = !is_number && start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        row.extend((!row.is_empty()).then_some(delimiter));
        row.extend([if is_formula { "\"'" } else { "\"" }, &cell.replace('"', "\"\""), "\""]);
    }
    row + "\n"
}

#[cfg(test)]
mod tests {
    #[test]
    fn formulas_become_text_and_numbers_stay() {
        assert_eq!(
            super::row(["", "\t=1", "-1+a", "-1.5", "a\"b"], ','),
            "\"\",\"'\t=1\",\"'-1+a\",\"-1.5\",\"a\"\"b\"\n"
        );
    }
}
