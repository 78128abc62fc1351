//! Generates a list of files together with a manifest, and compares the parsed files.

use shoal_aof::{BaseFormat, FileInfo, FileKind, Manifest, Names};

use super::draw::Draw;
use super::inline::quote;

/// The maximum length of a line in bytes, with its newline.
const LINE_MAX: usize = 1024;

const DAMAGED: &[&str] = &[
    "\n",
    "file a seq 1 type h",
    "file a seq 1\n",
    "file a seq 1 type h x\n",
    "name a seq 1 type h\n",
    "file a number 1 type h\n",
    "file a seq 1 kind h\n",
    "file a seq 0 type h\n",
    "file a seq x type h\n",
    "file a seq 1 type x\n",
    "file a/b seq 1 type h\n",
    "file a\\b seq 1 type h\n",
    "file \"a seq 1 type h\n",
    "file a\0 seq 1 type h\n",
    "file a seq 1 type b\nfile b seq 2 type b\n",
];

pub fn check(draw: &mut Draw) {
    let mut numbers = draw.list(6, |draw| draw.number(i64::MAX as u64 - 1).max(1) as i64);
    numbers.sort_unstable();
    numbers.dedup();
    let mut files: Vec<FileInfo> = Vec::new();
    for &seq in &numbers[..=draw.below(numbers.len())] {
        let kind = match draw.pick(&[FileKind::Base, FileKind::Increment, FileKind::History]) {
            FileKind::Base if files.iter().any(|it| it.kind == FileKind::Base) => {
                FileKind::Increment
            }
            kind => kind,
        };
        let suffix = match kind {
            FileKind::Base => ".base.rdb",
            FileKind::Increment => ".incr.aof",
            FileKind::History => draw.pick(&[".base.rdb", ".base.aof", ".incr.aof"]),
        };
        let name = draw.text("abn1. \"'#\t\r\n\x07\x08\x7f", 40) + draw.pick(&["", "é"]) + suffix;
        files.push(FileInfo { name, seq, kind });
    }
    let mut text: Vec<_> = files.iter().flat_map(|file| line(draw, file)).collect();
    let mut manifest = Manifest::parse(&text).unwrap_or_else(|error| panic!("{error:?}"));
    let of_kind = |kind| Vec::from_iter(files.iter().filter(|file| file.kind == kind).cloned());
    let (base, increments) = (of_kind(FileKind::Base), of_kind(FileKind::Increment));
    assert_eq!(
        (manifest.base(), manifest.increments()),
        (base.first(), &increments[..])
    );
    assert_eq!(manifest.history(), of_kind(FileKind::History));
    assert!(manifest.files().eq(base.iter().chain(&increments)));
    assert_eq!(super::reread(&manifest), manifest);

    // A new file must not reuse the number of a listed file, even of a superseded one.
    let next = |is_increment| {
        let same = |file: &&FileInfo| file.name.ends_with(".incr.aof") == is_increment;
        files.iter().rfind(same).map_or(1, |file| file.seq + 1)
    };
    let names = Names::new("dir", "a");
    assert_eq!(
        manifest.add_increment(&names),
        format!("a.{}.incr.aof", next(true))
    );
    assert_eq!(
        manifest.replace_base(&names, BaseFormat::Rdb).name,
        format!("a.{}.base.rdb", next(false))
    );

    let damaged = match (draw.below(6), increments.last()) {
        (0, Some(last)) => format!("file a seq {} type i\n", last.seq - draw.pick(&[0, 1])),
        (1, _) => format!("{:LINE_MAX$}\n", "file a seq 1 type h"),
        _ => draw.pick(DAMAGED).into(),
    };
    text.extend(damaged.bytes());
    assert!(Manifest::parse(&text).is_err(), "{damaged:?}");
}

/// Returns the line for `file`, sometimes after a comment.
fn line(draw: &mut Draw, file: &FileInfo) -> Vec<u8> {
    let letter = match file.kind {
        FileKind::Base => "b",
        FileKind::Increment => "i",
        FileKind::History => "h",
    };
    let seq = format!("{}{}", draw.pick(&["", "", "+", "0"]), file.seq);
    let mut fields = vec![
        [draw.pick(&["file", "FILE"]), &file.name],
        [draw.pick(&["seq", "Seq"]), &seq],
        [draw.pick(&["type", "TYPE"]), letter],
    ];
    fields.extend(draw.maybe(|_| ["startoffset", "7"]));
    draw.shuffle(&mut fields);
    let tokens = fields
        .iter()
        .flatten()
        .map(|token| quote(draw, token.as_bytes()));
    let mut line = tokens.collect::<Vec<_>>().join(&b' ');
    if draw.one_in(8) {
        line.resize(LINE_MAX - 1, b' ');
    }
    let comment = draw.pick(&["", "", "# file a seq 1 type b\n"]);
    [comment.as_bytes(), &line, b"\n"].concat()
}
