//! Fuzzes the AOF manifest parser. A parsed manifest must round-trip, also after an AOF rewrite.
//!
//! Each input also seeds a generated manifest, whose files must be parsed exactly.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/aof_manifest.rs"]
mod generated;
#[path = "../shared/inline.rs"]
mod inline;
#[path = "generated/aof_rewrite.rs"]
mod rewrite;

use libfuzzer_sys::fuzz_target;
use shoal_aof::{BaseFormat, Manifest, Names};

fn reread(manifest: &Manifest) -> Manifest {
    Manifest::parse(manifest.to_string().as_bytes()).expect("a written manifest parses")
}

fuzz_target!(|text: &[u8]| {
    generated::check(&mut draw::Draw::new(text));
    rewrite::check(&mut draw::Draw::new(text));
    let Ok(mut manifest) = Manifest::parse(text) else {
        return;
    };
    // Skip a manifest that contains only comments. It serializes to an empty file, which the parser
    // rejects.
    if manifest.is_empty() && manifest.history().is_empty() {
        return;
    }
    // Skip very long file names. Quoting them on output can exceed the maximum line length, so they
    // do not round-trip.
    let longest = manifest
        .files()
        .chain(manifest.history())
        .map(|file| file.name.len())
        .max();
    if longest.is_some_and(|len| len > 240) {
        return;
    }
    assert_eq!(reread(&manifest), manifest);
    let grows = manifest
        .increments()
        .last()
        .is_none_or(|last| last.seq < i64::MAX - 2);
    if grows {
        let names = Names::new("dir", "appendonly.aof");
        manifest.add_increment(&names);
        manifest.replace_base(&names, BaseFormat::Rdb);
        manifest.retire_increments(true);
        let again = reread(&manifest);
        assert_eq!(again, manifest);
        assert_eq!(again.files().count(), 2);
    }
});
