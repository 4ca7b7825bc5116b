//! A table of figures under their names, as text for a terminal and as markup for a page.

use std::fmt::Write;

use base::columns::{Column, aligned};

use super::escape::escape;

pub struct Grid {
    /// Has no line where it is empty.
    pub title: String,
    /// The first column has names, the others numbers.
    pub head: Vec<String>,
    pub rows: Vec<Vec<String>>,
}

impl Grid {
    /// Aligned lines, each behind this indent.
    pub fn text(&self, indent: &str) -> String {
        // A space more before each number sets the columns further apart.
        let spaced =
            |row: &Vec<String>| {
                Vec::from_iter(row.iter().enumerate().map(|(at, cell)| {
                    if at == 0 || cell.is_empty() { cell.clone() } else { format!(" {cell}") }
                }))
            };
        let rows = Vec::from_iter(std::iter::once(&self.head).chain(&self.rows).map(spaced));
        let title = (!self.title.is_empty()).then(|| format!("{indent}{}\n", self.title));
        let lines = aligned(&[Column::Left(0), Column::Right(0)], &rows);
        title.into_iter().chain(lines.iter().map(|line| format!("{indent}  {line}\n"))).collect()
    }

    /// A table with its title.
    pub fn html(&self, out: &mut String) {
        let class = |column: usize| if column == 0 { "" } else { " class=\"n\"" };
        let title = escape(&self.title);
        let _ = write!(out, "<div><h2>{title}</h2><div class=\"wide\"><table><thead><tr>");
        for (column, name) in self.head.iter().enumerate() {
            let _ = write!(out, "<th{}>{}", class(column), escape(name));
        }
        out.push_str("</tr></thead><tbody>\n");
        for row in &self.rows {
            out.push_str("<tr>");
            for (column, cell) in row.iter().enumerate() {
                let _ = write!(out, "<td{}>{}", class(column), escape(cell));
            }
            out.push_str("</tr>\n");
        }
        out.push_str("</tbody></table></div></div>\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_what_is_in_them() {
        let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect();
        let grid = Grid {
            title: "Rates".to_owned(),
            head: words(&["run", "µs", "p<99>"]),
            rows: vec![words(&["before", "1.25", "7"]), words(&["after it", "3", ""])],
        };
        let text = "    Rates
      run          µs   p<99>
      before     1.25       7
      after it      3
";
        assert_eq!(grid.text("    "), text);
        let mut html = String::new();
        grid.html(&mut html);
        assert!(html.contains("<th>run<th class=\"n\">µs<th class=\"n\">p&lt;99&gt;</tr>"), "{html}");
        assert!(html.contains("<tr><td>before<td class=\"n\">1.25<td class=\"n\">7</tr>"), "{html}");
    }
}
