//! Collects the figures of all rounds, and prints their medians as a Markdown table.

use std::fmt;

/// The ratio of our figure to that of the peer that we aim for.
#[derive(Clone, Copy)]
pub enum Target {
    AtLeast(f64),
    AtMost(f64),
    None,
}

/// The figures of all rounds.
#[derive(Default)]
pub struct Table {
    rows: Vec<Row>,
}

struct Row {
    figure: String,
    peer: String,
    target: Target,
    /// Our value and that of the peer, for each round.
    rounds: Vec<[f64; 2]>,
}

impl Table {
    /// Adds a round to a figure. `values`: ours, and that of `peer`.
    pub fn add(&mut self, figure: &str, peer: &str, target: Target, values: [f64; 2]) {
        match self.rows.iter_mut().find(|row| row.figure == figure) {
            Some(row) => row.rounds.push(values),
            None => self.rows.push(Row {
                figure: figure.to_owned(),
                peer: peer.to_owned(),
                target,
                rounds: vec![values],
            }),
        }
    }
}

impl Row {
    fn median(&self, side: usize) -> f64 {
        let mut values: Vec<f64> = self.rounds.iter().map(|round| round[side]).collect();
        values.sort_by(f64::total_cmp);
        values[(values.len() - 1) / 2].midpoint(values[values.len() / 2])
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| figure | tepui | peer | ratio | target |")?;
        write!(f, "| --- | --- | --- | --- | --- |")?;
        for row in &self.rows {
            let (ours, theirs) = (row.median(0), row.median(1));
            let ratio = ours / theirs;
            let verdict = |is_met| if is_met { "met" } else { "missed" };
            let target = match row.target {
                Target::AtLeast(least) => format!("at least {least}: {}", verdict(ratio >= least)),
                Target::AtMost(most) => format!("at most {most}: {}", verdict(ratio <= most)),
                Target::None => String::new(),
            };
            let Row { figure, peer, .. } = row;
            write!(f, "\n| {figure} | {ours:.0} | {theirs:.0} ({peer}) | {ratio:.2} | {target} |")?;
        }
        Ok(())
    }
}
