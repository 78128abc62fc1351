//! Fuzzes loading, replacing, deleting and restoring function libraries. The registry must match a
//! simple model, a rejected operation must change nothing, and every function must be callable.
#![no_main]

mod stub_host;

use std::collections::{BTreeMap, BTreeSet};

use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shoal_resp::Version;
use shoal_script::{Libraries, Run};
use stub_host::StubHost;

#[derive(Arbitrary, Debug)]
enum Step<'a> {
    Load {
        library: Name,
        functions: Vec<Function>,
        replace: bool,
    },
    /// Loads arbitrary code after a valid `#!lua` header.
    LoadCode {
        library: Name,
        code: &'a [u8],
        replace: bool,
    },
    /// Loads arbitrary text, including the header.
    LoadText {
        text: &'a [u8],
        replace: bool,
    },
    Delete(Name),
    Flush,
    /// Adds several libraries atomically, as FUNCTION RESTORE does.
    Join {
        libraries: Vec<(Name, Vec<Function>)>,
        replace: bool,
    },
}

#[derive(Arbitrary, Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Name {
    A,
    B,
    C,
    Upper,
    Bad,
}

#[derive(Arbitrary, Clone, Copy, Debug)]
struct Function {
    name: Name,
    number: u8,
    named: bool,
    no_writes: bool,
    stale: bool,
}

impl Name {
    const fn text(self) -> &'static str {
        match self {
            Self::A => "a",
            Self::B => "b_1",
            Self::C => "c",
            Self::Upper => "A",
            Self::Bad => "a-b",
        }
    }
}

impl Function {
    fn source(self) -> String {
        let (name, number) = (self.name.text(), self.number);
        if !self.named {
            return format!("redis.register_function('{name}', function() return {number} end)\n");
        }
        let mut flags = Vec::new();
        if self.no_writes {
            flags.push("'no-writes'");
        }
        if self.stale {
            flags.push("'allow-stale'");
        }
        let flags = flags.join(", ");
        format!(
            "redis.register_function{{function_name = '{name}', flags = {{{flags}}}, description = '{number}', \
             callback = function() return {number} end}}\n"
        )
    }
}

fn source(library: Name, functions: &[Function]) -> String {
    let functions: String = functions.iter().map(|function| function.source()).collect();
    format!("#!lua name={}\n{functions}", library.text())
}

/// The value that each function returns, by library name and function name.
type Model = BTreeMap<String, BTreeMap<String, u8>>;

/// Returns the model of a library, or `None` if its names are invalid or it has no functions.
fn library(name: Name, functions: &[Function]) -> Option<BTreeMap<String, u8>> {
    let mut library = BTreeMap::new();
    for function in functions {
        let taken = library.insert(function.name.text().to_owned(), function.number);
        if taken.is_some() || function.name == Name::Bad {
            return None;
        }
    }
    (name != Name::Bad && !library.is_empty()).then_some(library)
}

/// Adds a library to the model, and returns whether it was added. A library is rejected if another
/// library has a function of the same name, or if the library's name exists and `replace` is not
/// set.
fn add(model: &mut Model, name: &str, library: BTreeMap<String, u8>, replace: bool) -> bool {
    let others = model.iter().filter(|(other, _)| *other != name);
    let taken: BTreeSet<String> = others
        .flat_map(|(_, library)| library.keys().map(|function| function.to_lowercase()))
        .collect();
    let free = library
        .keys()
        .all(|function| !taken.contains(&function.to_lowercase()));
    let allowed = free && (replace || !model.contains_key(name));
    if allowed {
        model.insert(name.to_owned(), library);
    }
    allowed
}

fuzz_target!(|steps: Vec<Step<'_>>| {
    let mut libraries = Libraries::new("7.2.4");
    libraries.limit_memory(64 << 20);
    let mut model = Model::new();
    for step in steps.iter().take(50) {
        perform(step, &mut libraries, &mut model);
        compare(&libraries, &model);
    }
    call_all(&libraries, &model);
});

fn perform(step: &Step<'_>, libraries: &mut Libraries, model: &mut Model) {
    match step {
        Step::Load {
            library: name,
            functions,
            replace,
        } => {
            let loaded = libraries.load(
                &mut StubHost(0),
                source(*name, functions).as_bytes(),
                *replace,
            );
            let wanted = library(*name, functions)
                .is_some_and(|library| add(model, name.text(), library, *replace));
            assert_eq!(loaded.is_ok(), wanted, "{step:?}: {loaded:?}");
        }
        Step::LoadCode {
            library,
            code,
            replace,
        } => {
            let head = format!("#!lua name={}\n", library.text());
            load_unknown(
                &[head.as_bytes(), code].concat(),
                *replace,
                libraries,
                model,
            );
        }
        Step::LoadText { text, replace } => load_unknown(text, *replace, libraries, model),
        Step::Delete(name) => {
            let deleted = libraries.delete(name.text().as_bytes());
            assert_eq!(deleted, model.remove(name.text()).is_some());
        }
        Step::Flush => {
            libraries.flush();
            model.clear();
        }
        Step::Join {
            libraries: others,
            replace,
        } => join(others, *replace, libraries, model),
    }
}

/// Loads arbitrary code as a library. If that succeeds, deletes the library again, because the
/// model cannot predict its functions.
fn load_unknown(text: &[u8], replace: bool, libraries: &mut Libraries, model: &mut Model) {
    if let Ok(name) = libraries.load(&mut StubHost(0), text, replace) {
        assert!(libraries.delete(&name), "a loaded library exists");
        model.remove(&String::from_utf8_lossy(&name).into_owned());
    }
}

fn join(
    others: &[(Name, Vec<Function>)],
    replace: bool,
    libraries: &mut Libraries,
    model: &mut Model,
) {
    let (mut staged, mut wanted) = (libraries.empty_with_same_state(), Model::new());
    for (name, functions) in others.iter().take(5) {
        if staged
            .load(&mut StubHost(0), source(*name, functions).as_bytes(), false)
            .is_ok()
        {
            let library = library(*name, functions).expect("only valid libraries are loaded");
            assert!(add(&mut wanted, name.text(), library, false));
        }
    }
    let mut joined = model.clone();
    if replace {
        joined.retain(|name, _| !wanted.contains_key(name));
    }
    let all = wanted
        .into_iter()
        .all(|(name, library)| add(&mut joined, &name, library, false));
    assert_eq!(libraries.join(&staged, replace).is_ok(), all);
    if all {
        *model = joined;
    }
}

fn compare(libraries: &Libraries, model: &Model) {
    let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
    let actual: BTreeMap<String, Vec<String>> = libraries
        .iter()
        .map(|library| {
            (
                text(&library.name),
                library.functions.keys().map(|name| text(name)).collect(),
            )
        })
        .collect();
    let wanted: BTreeMap<String, Vec<String>> = model
        .iter()
        .map(|(name, library)| (name.clone(), library.keys().cloned().collect()))
        .collect();
    assert_eq!(actual, wanted);
}

fn call_all(libraries: &Libraries, model: &Model) {
    for (name, number) in model.values().flatten() {
        // Lookup ignores case, so skip the reply check if two names differ only in case.
        let same = model
            .values()
            .flatten()
            .filter(|(other, _)| other.eq_ignore_ascii_case(name));
        let run = Run {
            keys: &[],
            argv: &[],
            version: Version::Resp2,
        };
        let started = libraries
            .start(name.as_bytes(), &run)
            .expect("the function exists");
        let mut execution = started.expect("there is memory");
        let finished = loop {
            if let Some(finished) = execution.resume(&mut StubHost(0)) {
                break finished;
            }
        };
        libraries.recycle(execution);
        if same.count() == 1 {
            assert_eq!(finished.reply, format!(":{number}\r\n").as_bytes());
        }
    }
}
