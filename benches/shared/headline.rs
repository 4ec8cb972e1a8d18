//! The few figures of a run from which `benches/draw` makes the table and the picture of `benches/README.md`.

use std::path::PathBuf;

use serde_json::{Value, json};

/// The unit of a figure. Only of a rate is more better.
#[derive(Debug, Clone, Copy)]
pub enum Unit {
    PerSecond,
    Milliseconds,
    Mebibytes,
    Times,
}

/// The figures, in the order of the table.
pub struct Headline {
    file: Option<PathBuf>,
    title: String,
    hardware: String,
    rows: Vec<Value>,
}

impl Headline {
    /// No figures yet. Without a file, they are not written.
    pub fn new(file: Option<PathBuf>, title: String, hardware: String) -> Self {
        // Checked now, since a run takes minutes.
        let folder = file.as_ref().and_then(|file| file.parent()).filter(|folder| !folder.is_empty());
        if let Some(folder) = folder.filter(|folder| !folder.is_dir()) {
            eprintln!("--figures: there is no directory {}", folder.display());
            std::process::exit(2);
        }
        Self { file, title, hardware, rows: Vec::new() }
    }

    /// Adds a figure of ours alone.
    pub fn add(&mut self, what: &str, unit: Unit, ours: f64) {
        self.compare(what, unit, ours, []);
    }

    /// Adds a figure of ours, with those of other systems by their names.
    pub fn compare<'a>(
        &mut self,
        what: &str,
        unit: Unit,
        ours: f64,
        others: impl IntoIterator<Item = (&'a str, f64)>,
    ) {
        let unit = match unit {
            Unit::PerSecond => "a second",
            Unit::Milliseconds => "ms",
            Unit::Mebibytes => "MiB",
            Unit::Times => "times",
        };
        let rounded = |value: f64| (value * 1_000.0).round() / 1_000.0;
        let others: Value = others.into_iter().map(|(name, value)| (name, rounded(value))).collect();
        self.rows.push(json!({"what": what, "unit": unit, "ours": rounded(ours), "others": others}));
    }

    /// Writes the file, with a line for each figure.
    pub fn write(&self) {
        let Some(file) = &self.file else { return };
        let rows: Vec<String> = self.rows.iter().map(|row| format!("  {row}")).collect();
        let (title, hardware, rows) = (json!(self.title), json!(self.hardware), rows.join(",\n"));
        let text = format!("{{\"title\": {title}, \"hardware\": {hardware}, \"rows\": [\n{rows}\n]}}\n");
        std::fs::write(file, text).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    }
}
