//! Tables of text for the command line and the load generator.

use comfy_table::{CellAlignment, ColumnConstraint, Table, Width, presets};

/// A longer cell is printed whole, and widens only its own row.
const CELL_CHARS_MAX: usize = 60;

/// The alignment of a column, and its least width.
#[derive(Clone, Copy, Debug)]
pub enum Column {
    Left(u16),
    Right(u16),
}

/// A line for each row, with two spaces between columns. The last of `columns` also describes all further ones. The caller
/// escapes users' text.
#[must_use]
pub fn aligned(columns: &[Column], rows: &[Vec<String>]) -> Vec<String> {
    // A NUL stands in for each cell that the library would wrap, or whose own trailing spaces would be trimmed.
    let is_kept_out = |cell: &&String| {
        cell.chars().count() > CELL_CHARS_MAX || cell.ends_with(' ') || cell.contains(['\0', '\n'])
    };
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.add_rows(
        rows.iter().map(|row| row.iter().map(|cell| if is_kept_out(&cell) { "\0" } else { cell.as_str() })),
    );
    for (column, kind) in
        table.column_iter_mut().zip(columns.iter().chain(columns.last().into_iter().cycle()))
    {
        let (Column::Left(width) | Column::Right(width)) = *kind;
        column.set_padding((0, 2)).set_constraint(ColumnConstraint::LowerBoundary(Width::Fixed(width + 2)));
        column.set_cell_alignment(if let Column::Left(_) = kind {
            CellAlignment::Left
        } else {
            CellAlignment::Right
        });
    }
    let complete = |(line, row): (String, &Vec<String>)| {
        let mut cells = row.iter().filter(is_kept_out).map(String::as_str);
        line.trim_end_matches(' ')
            .split('\0')
            .flat_map(|part| [part, cells.next().unwrap_or("")])
            .collect::<String>()
    };
    table.lines().zip(rows).map(complete).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_characters_align_and_long_cells_stay_whole() {
        let long = "x ".repeat(40_000);
        let rows = [["1", "登录", "a"], ["22", "é", "b "], ["3", &long, "c"]]
            .map(|row| row.map(String::from).to_vec());
        let expected = ["  1  登录  a", " 22  é     b ", &format!("  3  {long}     c")];
        assert_eq!(aligned(&[Column::Right(3), Column::Left(0)], &rows), expected);
    }
}
