//! Edits a manifest as AOF rewrites do, and compares its text. Also checks file names and errors.

use shoal_aof::{BaseFormat, Manifest, ManifestErrorKind, Names};

use super::draw::Draw;

/// The name and the sequence number of a file.
type File = (String, i64);

pub fn check(draw: &mut Draw) {
    let (names, mut manifest) = (Names::new("dir", "a"), Manifest::default());
    let (mut base, mut history, mut increments) = (None::<File>, Vec::new(), Vec::new());
    let (mut base_seq, mut increment_seq) = (0, 0);
    if draw.flag() {
        assert_eq!(manifest.adopt(&names).name, "a");
        (base, base_seq) = (Some(("a".into(), 1)), 1);
    }
    for _ in 0..10 {
        let before = manifest.clone();
        match draw.below(6) {
            0 => {
                let (format, suffix) =
                    draw.pick(&[(BaseFormat::Rdb, "rdb"), (BaseFormat::Commands, "aof")]);
                manifest.replace_base(&names, format);
                base_seq += 1;
                history.splice(
                    ..0,
                    base.replace((format!("a.{base_seq}.base.{suffix}"), base_seq)),
                );
            }
            1 => {
                let keeps_last = draw.flag();
                manifest.retire_increments(keeps_last);
                let retired = increments.len().saturating_sub(keeps_last.into());
                history.splice(..0, increments.drain(..retired));
            }
            2 => {
                let taken = manifest.take_history().into_iter();
                assert!(taken.map(|it| (it.name, it.seq)).eq(history.drain(..)));
            }
            3 => {
                let (first, second) = (1 + draw.below(5) as i64, 1 + draw.below(5) as i64);
                let other = format!("file b seq {first} type b\nfile i seq {second} type i\n");
                manifest.reserve_seqs_of(&other.parse().unwrap());
                (base_seq, increment_seq) = (base_seq.max(first), increment_seq.max(second));
            }
            _ => {
                manifest.add_increment(&names);
                increment_seq += 1;
                increments.push((format!("a.{increment_seq}.incr.aof"), increment_seq));
            }
        }
        let mut text = String::new();
        for (files, kind) in [(base.as_slice(), 'b'), (&history, 'h'), (&increments, 'i')] {
            text.extend(
                files
                    .iter()
                    .map(|(name, seq)| format!("file {name} seq {seq} type {kind}\n")),
            );
        }
        assert_eq!(manifest.to_string(), text);
        assert_eq!(manifest == before, text == before.to_string());
        assert_eq!(manifest.is_empty(), base.is_none() && increments.is_empty());
    }

    let found = [
        names.path("f"),
        names.manifest(),
        names.temporary_manifest(),
        names.temporary_increment(),
    ];
    assert_eq!(
        found,
        ["dir/f", "a.manifest", "temp-a.manifest", "temp-a.incr"]
    );
    assert_eq!((names.directory(), names.file()), ("dir", "a"));

    let (line, kind) = draw.pick(&[
        ("file a seq 9 type i", ManifestErrorKind::LineTooLong),
        (" file a seq 9\n", ManifestErrorKind::Format),
        ("file a/b seq 9 type i\n", ManifestErrorKind::Path),
        ("file a seq 9 type b\n", ManifestErrorKind::DuplicateBase),
        ("file a seq -1 type i\n", ManifestErrorKind::NotMonotonic),
        ("file a seq 9 type x\n", ManifestErrorKind::UnknownType),
    ]);
    let error = format!("# note\nfile b seq 1 type b\n{line}")
        .parse::<Manifest>()
        .unwrap_err();
    let text = line.ends_with('\n').then(|| line.trim());
    assert_eq!(
        (error.kind, error.line, error.text.as_deref()),
        (kind, 3, text)
    );
    assert_eq!(
        Manifest::parse(b"").unwrap_err().kind,
        ManifestErrorKind::Empty
    );
}
