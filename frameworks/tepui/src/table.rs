//! Tables for terminals: one line for each row, coloured states.
//!
//! Users choose the names in them, so each cell is escaped to one line.

use std::borrow::Cow;

use comfy_table::{Cell, Color, ContentArrangement, Row, presets};

pub(crate) use crate::escaping::one_line as plain;
use crate::output;

/// Rows of cells.
pub(crate) struct Table(comfy_table::Table);

impl Table {
    /// Adds a row at the end.
    pub(crate) fn add_row(&mut self, row: impl Into<Row>) {
        let row: Row = row.into();
        let cells = row.cell_iter().map(|cell| match plain(&cell.content()) {
            Cow::Borrowed(_) => cell.clone(),
            Cow::Owned(text) => Cell::new(text),
        });
        self.0.add_row(cells.collect::<Vec<Cell>>());
    }

    /// Adds rows at the end.
    pub(crate) fn add_rows(&mut self, rows: impl IntoIterator<Item: Into<Row>>) {
        rows.into_iter().for_each(|row| self.add_row(row));
    }
}

/// Creates a table with these headings.
pub(crate) fn new(headings: &[&str]) -> Table {
    let mut table = comfy_table::Table::new();
    // Terminals wrap long lines. Wrapping here would split words that users copy.
    table.load_style(presets::NOTHING).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(headings.iter().copied());
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    Table(table)
}

/// Returns a table as text, without white space at the ends of lines.
pub(crate) fn text(table: &Table) -> String {
    let lines: Vec<String> = table.0.lines().map(|line| line.trim_end().to_owned()).collect();
    lines.join("\n")
}

/// Colour of a state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StatusColor {
    /// All is well.
    Good,
    /// Still changing.
    Waiting,
    /// Failed.
    Bad,
    /// Ended.
    Over,
}

/// Returns a cell for a state.
pub(crate) fn state(text: impl Into<String>, color: StatusColor) -> Cell {
    let cell = Cell::new(text.into());
    if !output::has_colours() {
        return cell;
    }
    match color {
        StatusColor::Good => cell.fg(Color::Green),
        StatusColor::Waiting => cell.fg(Color::Yellow),
        StatusColor::Bad => cell.fg(Color::Red),
        StatusColor::Over => cell.fg(Color::DarkGrey),
    }
}

/// Formats names and values, one pair for each line.
pub(crate) fn pairs(rows: &[(&str, String)]) -> String {
    let width = rows.iter().map(|(name, _)| name.chars().count()).max().unwrap_or(0);
    let lines: Vec<String> =
        rows.iter().map(|(name, value)| format!("{name:width$}  {}", plain(value))).collect();
    lines.join("\n")
}

/// Returns the output of a task with a mark before each line, so that it cannot be mistaken for lines of this program.
pub(crate) fn quoted(output: &str) -> String {
    let lines: Vec<String> = output.trim_end().lines().map(|line| format!("| {line}")).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_names_are_escaped() {
        let mut table = new(&["ID", "NAME"]);
        table.add_row(vec!["1", "a\nroot\u{1b}[2J"]);
        table.add_row(vec!["2", "\u{202e}b"]);
        let text = text(&table);
        assert_eq!(text.lines().count(), 3, "{text}");
        assert!(text.contains(r"a\nroot\u001b[2J") && text.contains(r"\u202eb"), "{text}");
        assert_eq!(pairs(&[("name", "a\r\nb".to_owned())]), r"name  a\r\nb");
        assert!(matches!(plain("Grüße, 日本"), Cow::Borrowed(_)));
    }
}
