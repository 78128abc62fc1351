//! A text table that adapts to the width of the terminal.

/// Rows of cells, of which the first has the headings. The first two columns are left-aligned, and
/// the others right-aligned.
pub(super) struct Table(pub(super) Vec<Vec<String>>);

impl Table {
    /// Removes the column with this heading, if there is one.
    pub(super) fn remove(&mut self, heading: &str) {
        let mut headings = self.0.first().into_iter().flatten();
        if let Some(column) = headings.position(|it| it == heading) {
            self.0.iter_mut().for_each(|row| drop(row.remove(column)));
        }
    }

    /// Returns the lines of the table. To keep them within `width` characters, narrows the gaps
    /// between the columns, and then removes `optional` columns in their order.
    pub(super) fn fit(mut self, width: usize, optional: &[&str]) -> Vec<String> {
        let fits = |lines: &[String]| lines.iter().all(|line| line.chars().count() <= width);
        let spacious = self.lines("  ");
        if fits(&spacious) {
            return spacious;
        }
        for heading in optional {
            if fits(&self.lines(" ")) {
                break;
            }
            self.remove(heading);
        }
        self.lines(" ")
    }

    fn lines(&self, gap: &str) -> Vec<String> {
        let width = |column: usize| {
            let cells = self.0.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let widths = Vec::from_iter((0..self.0.first().map_or(0, Vec::len)).map(width));
        let lines = self.0.iter().map(|row| {
            let cells = row.iter().zip(&widths).enumerate();
            let cells = cells.map(|(column, (text, width))| match column {
                0 | 1 => format!("{text:<width$}"),
                _ => format!("{text:>width$}"),
            });
            Vec::from_iter(cells).join(gap).trim_end().to_owned()
        });
        lines.collect()
    }
}
