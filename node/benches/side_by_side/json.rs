//! Compares the JSON commands with valkey-json, on documents of 1 KB and 1 MB.
//!
//! The peer is always Valkey, with the library that `SIDE_BY_SIDE_JSON_MODULE` names. Without that
//! variable, the section measures only Shoal.

use std::env;
use std::error::Error;
use std::path::Path;
use std::thread;

use shoal_testkit::{Connection, command};

use crate::Scale;
use crate::load::Random;
use crate::parts::comparison::Comparison;
use crate::parts::program::Program;
use crate::parts::server::Server;

/// The text of all documents of a dataset, in bytes.
const DATASET_BYTES: usize = 64_000_000;
/// The most bytes of documents that a pipeline and a run transfer.
const PIPELINE_BYTES: usize = 64_000;
const RUN_BYTES: usize = 8_000_000;

/// A kind of document that consists of numbered items.
struct Shape {
    name: &'static str,
    prefix: &'static str,
    suffix: &'static str,
    item: fn(usize) -> String,
    /// The path of a string in an item.
    path: fn(usize) -> String,
}

const SHAPES: [Shape; 2] = [
    Shape {
        name: "records",
        prefix: r#"{"version":1,"customers":["#,
        suffix: "]}",
        item: |n| {
            let address = format!(r#"{{"city":"Lisbon","zip":{}}}"#, 1000 + n % 9000);
            let start = format!(r#""id":{n},"name":"customer {n}","active":true,"score":{n}.25"#);
            format!(r#"{{{start},"tags":["new","mail"],"address":{address}}}"#)
        },
        path: |n| format!("$.customers[{n}].name"),
    },
    Shape {
        name: "one wide object",
        prefix: "{",
        suffix: "}",
        item: |n| format!(r#""field{n}":"value {n}""#),
        path: |n| format!("$.field{n}"),
    },
];

#[derive(Clone, Copy)]
enum Action {
    GetPath,
    SetPath,
    GetDocument,
    SetDocument,
}

const ACTIONS: [(&str, Action); 4] = [
    ("get a path", Action::GetPath),
    ("set a path", Action::SetPath),
    ("get the document", Action::GetDocument),
    ("set the document", Action::SetDocument),
];

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    if !crate::chosen("json", "JSON") {
        return Ok(());
    }
    let mut programs = vec![(Program::Shoal, Vec::new())];
    if let Ok(module) = env::var("SIDE_BY_SIDE_JSON_MODULE") {
        let path = Path::new(&module)
            .canonicalize()
            .map_err(|error| format!("cannot open SIDE_BY_SIDE_JSON_MODULE={module}: {error}"))?;
        let options = vec!["--loadmodule".to_owned(), path.display().to_string()];
        programs.push((Program::Valkey, options));
    } else {
        println!("\nTo compare with valkey-json, set SIDE_BY_SIDE_JSON_MODULE to its libjson.so.");
    }
    let labels = Vec::from_iter(programs.iter().map(|(program, _)| program.label()));
    let title = "JSON: CPU µs per command, resident bytes per document";
    println!("\n{}", Comparison::header_of(title, &labels));
    for shape in &SHAPES {
        for (size, bytes) in [("1 KB", 1000), ("1 MB", 1_000_000)] {
            let dataset = Dataset::new(shape, bytes, scale);
            let name = format!("{}, {size}", shape.name);
            compare_dataset(&dataset, &name, &programs, scale)?;
        }
    }
    Ok(())
}

fn compare_dataset(
    dataset: &Dataset<'_>,
    name: &str,
    programs: &[(Program, Vec<String>)],
    scale: Scale,
) -> Result<(), Box<dyn Error>> {
    let mut sides = Vec::new();
    for (program, options) in programs {
        let options = Vec::from_iter(options.iter().map(String::as_str));
        sides.push(Side::start(*program, &options, dataset, scale)?);
    }
    thread::sleep(scale.settle_time);
    let memory = Comparison::measure(&mut sides, 1, |side| {
        let grown = side
            .server
            .resident_bytes()?
            .saturating_sub(side.empty_bytes);
        Ok(vec![grown as f64 / dataset.keys as f64])
    })?;
    println!("{}", memory[0].row(&format!("{name}: memory")));
    for (label, action) in ACTIONS {
        let cpu = Comparison::measure(&mut sides, scale.runs, |side| {
            Ok(vec![side.cpu_per_command(dataset, action, scale)?])
        })?;
        println!("{}", cpu[0].row(&format!("{name}: {label}")));
    }
    Ok(())
}

/// Copies of one document at numbered keys.
struct Dataset<'a> {
    shape: &'a Shape,
    document: String,
    items: usize,
    keys: usize,
}

impl<'a> Dataset<'a> {
    fn new(shape: &'a Shape, bytes: usize, scale: Scale) -> Self {
        let (mut document, mut items) = (shape.prefix.to_owned(), 0);
        while document.len() < bytes {
            document += &(shape.item)(items);
            document.push(',');
            items += 1;
        }
        document.pop();
        document += shape.suffix;
        let keys = (DATASET_BYTES as f64 * scale.time) as usize / bytes;
        Self {
            shape,
            document,
            items,
            keys: keys.max(1),
        }
    }

    fn write(&self, action: Action, key: usize, random: usize, out: &mut Vec<u8>) -> usize {
        let (key, path) = (
            format!("json:{key}"),
            (self.shape.path)(random % self.items),
        );
        match action {
            Action::GetPath => command(out, &["JSON.GET", &key, &path]),
            Action::SetPath => {
                // The length varies, so that the value does not always fit its old place.
                let value = format!("\"changed {}\"", random >> (random % 24));
                command(out, &["JSON.SET", &key, &path, &value])
            }
            Action::GetDocument => command(out, &["JSON.GET", &key]),
            Action::SetDocument => command(out, &["JSON.SET", &key, "$", &self.document]),
        }
    }
}

/// A server that holds a dataset.
struct Side {
    server: Server,
    connection: Connection,
    empty_bytes: u64,
    random: Random,
}

impl Side {
    fn start(
        program: Program,
        options: &[&str],
        dataset: &Dataset<'_>,
        scale: Scale,
    ) -> Result<Self, Box<dyn Error>> {
        let server = Server::start(program, options)?;
        // Valkey returns about 16 MB to the system in the first seconds after it loads the module.
        thread::sleep(scale.settle_time);
        let (mut connection, empty_bytes) = (server.connect()?, server.resident_bytes()?);
        for key in 0..dataset.keys {
            let mut request = Vec::new();
            dataset.write(Action::SetDocument, key, 0, &mut request);
            connection.send(&request)?;
            connection.read_replies(1)?;
        }
        Ok(Self {
            server,
            connection,
            empty_bytes,
            random: Random::default(),
        })
    }

    /// Returns the server's CPU time per command, in microseconds.
    fn cpu_per_command(
        &mut self,
        dataset: &Dataset<'_>,
        action: Action,
        scale: Scale,
    ) -> Result<f64, Box<dyn Error>> {
        let bytes = match action {
            Action::GetPath | Action::SetPath => 1,
            Action::GetDocument | Action::SetDocument => dataset.document.len(),
        };
        let pipeline = (PIPELINE_BYTES / bytes).clamp(1, 64);
        let rounds = (RUN_BYTES / bytes)
            .min(scale.commands as usize / 3)
            .div_ceil(pipeline);
        let mut batch = Vec::new();
        let before = self.server.cpu_nanos()?;
        for _ in 0..rounds {
            batch.clear();
            for _ in 0..pipeline {
                let key = self.random.next() as usize % dataset.keys;
                dataset.write(action, key, self.random.next() as usize, &mut batch);
            }
            self.connection.send(&batch)?;
            self.connection.read_replies(pipeline)?;
        }
        let spent = self.server.cpu_nanos()? - before;
        Ok(spent as f64 / 1000.0 / (rounds * pipeline) as f64)
    }
}
