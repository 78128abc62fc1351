//! Interleaved measurements of Shoal and its peers, and the Markdown tables that report them.

use std::error::Error;

use super::median;
use super::program::Program;

/// The width of a table's first column, in characters.
const LABEL_WIDTH: usize = 52;
/// The width of each other column, in characters.
const VALUE_WIDTH: usize = 16;

/// The values of one metric for Shoal and each of its peers.
pub(crate) struct Comparison {
    /// The median value of each program, in the order of [`Program::all`].
    medians: Vec<f64>,
    /// Shoal's value divided by each peer's value. Each ratio is the median of the ratios within
    /// single runs, so a drift in machine speed between runs cancels out.
    ratios: Vec<f64>,
}

impl Comparison {
    /// Calls `measure` for each of `subjects` in turn, and repeats that `runs` times.
    ///
    /// `subjects` are in the order of [`Program::all`]. `measure` returns one value per metric, and
    /// this function returns one comparison per metric.
    pub(crate) fn measure<S>(
        subjects: &mut [S],
        runs: usize,
        mut measure: impl FnMut(&mut S) -> Result<Vec<f64>, Box<dyn Error>>,
    ) -> Result<Vec<Self>, Box<dyn Error>> {
        // Indexed by metric, subject and run.
        let mut samples: Vec<Vec<Vec<f64>>> = Vec::new();
        let count = subjects.len();
        for _ in 0..runs {
            for (index, subject) in subjects.iter_mut().enumerate() {
                let values = measure(subject)?;
                samples.resize(values.len(), vec![Vec::new(); count]);
                for (metric, value) in samples.iter_mut().zip(values) {
                    metric[index].push(value);
                }
            }
        }
        Ok(samples.iter().map(|metric| Self::new(metric)).collect())
    }

    /// Summarizes one list of samples per program, with Shoal's list first.
    fn new(samples: &[Vec<f64>]) -> Self {
        let ratio = |peer: &Vec<f64>| median(samples[0].iter().zip(peer).map(|(a, b)| a / b));
        Self {
            medians: (samples.iter().map(|runs| median(runs.iter().copied()))).collect(),
            ratios: samples[1..].iter().map(ratio).collect(),
        }
    }

    /// Divides each program's value by its value in `base`.
    pub(crate) fn relative_to(&self, base: &Self) -> Self {
        let pairs = self.medians.iter().zip(&base.medians);
        Self::new(&pairs.map(|(a, b)| vec![a / b]).collect::<Vec<_>>())
    }

    /// Returns the median value of the subject at `index`.
    pub(crate) fn median(&self, index: usize) -> f64 {
        self.medians[index]
    }

    /// Returns Shoal's ratio to the peer that has the lowest value.
    pub(crate) fn ratio_to_best(&self) -> f64 {
        self.ratios.iter().copied().fold(f64::NAN, f64::max)
    }

    /// Formats the two header lines of a table whose first column is named `label`.
    pub(crate) fn header(label: &str) -> String {
        let programs: Vec<String> = Program::all().map(Program::label).collect();
        Self::header_of(label, &programs)
    }

    /// Like [`Self::header`], for subjects other than [`Program::all`].
    pub(crate) fn header_of(label: &str, subjects: &[String]) -> String {
        let ratios = subjects.iter().skip(1).map(|name| format!("vs. {name}"));
        let names: Vec<String> = subjects.iter().cloned().chain(ratios).collect();
        let rules = names.iter().map(|_| "---:".to_owned());
        format!("{}\n{}", line(label, names.clone()), line("---", rules))
    }

    /// Formats a table row with each program's median, followed by the ratios.
    pub(crate) fn row(&self, label: &str) -> String {
        let values = self.medians.iter().chain(&self.ratios);
        line(label, values.map(|value| format!("{value:.3}")))
    }
}

fn line(label: &str, cells: impl IntoIterator<Item = String>) -> String {
    let cells = cells.into_iter();
    let cells: String = cells
        .map(|cell| format!(" {cell:>VALUE_WIDTH$} |"))
        .collect();
    format!("| {label:<LABEL_WIDTH$} |{cells}")
}
