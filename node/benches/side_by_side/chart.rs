//! Draws the CPU ratios of the command benchmarks as an SVG bar chart.

use std::fmt;

/// The x coordinate of the first panel. The command names are to its left.
const LEFT: f64 = 140.0;
/// The y coordinate of the first row of bars. The titles are above it.
const TOP: f64 = 84.0;
const ROW_HEIGHT: f64 = 22.0;
/// The length of a bar whose ratio is 1.
const UNIT: f64 = 170.0;
/// The space to the right of a panel's longest bar, which holds the bar's value.
const GAP: f64 = 44.0;

/// A chart with one panel per pipeline depth and one bar per command.
pub(crate) struct Chart<'a> {
    /// The names of the servers that Shoal was compared with.
    pub(crate) peers: Vec<String>,
    pub(crate) pipelines: &'a [usize],
    /// Each command's name, and its ratio to the fastest peer at each pipeline depth.
    pub(crate) rows: &'a [(&'static str, Vec<f64>)],
}

impl fmt::Display for Chart<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ratios = self.rows.iter().flat_map(|(_, ratios)| ratios);
        let panel_width = UNIT * ratios.copied().fold(1.0, f64::max) + GAP;
        let width = LEFT + panel_width * self.pipelines.len() as f64;
        let bottom = TOP + ROW_HEIGHT * self.rows.len() as f64;
        let height = bottom + 28.0;
        // A peer that was given by path is labeled with that path.
        let peers = self.peers.join(" and ");
        let peers = peers.replace('&', "&amp;").replace('<', "&lt;");
        writeln!(
            f,
            r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width:.0}" height="{height}" font-family="sans-serif" font-size="13" fill="#1f2328">
<rect width="100%" height="100%" fill="#fff"/>
<text x="16" y="26" font-size="16" font-weight="bold">Shoal's CPU time per command (lower is better)</text>
<text x="16" y="46">Relative to the fastest of {peers}</text>"##
        )?;
        let row_top = |row: usize| TOP + ROW_HEIGHT * row as f64;
        for (row, (name, _)) in self.rows.iter().enumerate() {
            let (x, y) = (LEFT - 8.0, row_top(row) + 15.0);
            writeln!(
                f,
                r#"<text x="{x}" y="{y}" text-anchor="end">{name}</text>"#
            )?;
        }
        for (panel, pipeline) in self.pipelines.iter().enumerate() {
            let left = LEFT + panel_width * panel as f64;
            let (peer_x, title_y, axis_y) = (left + UNIT, TOP - 8.0, bottom + 16.0);
            let title = match pipeline {
                1 => "No pipeline".to_owned(),
                depth => format!("Pipeline of {depth}"),
            };
            writeln!(
                f,
                r#"<text x="{left:.1}" y="{title_y}" font-weight="bold">{title}</text>
<text x="{peer_x:.1}" y="{axis_y}" text-anchor="end">fastest peer = 1</text>"#
            )?;
            for (row, (_, ratios)) in self.rows.iter().enumerate() {
                let (ratio, y) = (ratios[panel], row_top(row) + 2.0);
                let length = UNIT * ratio;
                let (value_x, value_y) = (left + length.max(UNIT) + 5.0, y + 13.0);
                writeln!(
                    f,
                    r##"<rect x="{left:.1}" y="{y}" width="{UNIT}" height="17" fill="#e6e8eb"/><rect x="{left:.1}" y="{y}" width="{length:.1}" height="17" fill="#1f6feb"/><text x="{value_x:.1}" y="{value_y}">{ratio:.2}</text>"##
                )?;
            }
        }
        writeln!(f, "</svg>")
    }
}
