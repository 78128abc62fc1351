//! Fuzzes the document of shared settings. Only canonical encodings decode. Edits keep a document
//! decodable, and add nothing that a node must skip.
//!
//! The input is an encoded document, or lines that each have a command's name and its arguments,
//! separated by tabs. In an argument, `\r` stands for a line feed.
#![no_main]

use libfuzzer_sys::fuzz_target;
use shoal_settings::document::{
    Document, EditError, EditHost, EditReply, Libraries, LibraryEdit, Remarks,
};
use shoal_settings::shoal_acl::{Policy, Users};
use shoal_settings::shoal_config::Config;

/// The edits that a decoded document gets.
const EDITS: &[u8] = b"acl|setuser\tapp\t>pw\ncluster|config-set\trequirepass\tpw\thz\t20";

fuzz_target!(|data: &[u8]| {
    let mut node = Node(Config::new());
    let (mut document, edits) = match Document::decode(data) {
        Ok(document) => {
            assert_eq!(document.encode(), data);
            (document, EDITS)
        }
        Err(_) => {
            let users = Users::new(Policy::default());
            let fresh = Document::export(&users, &node.0, Libraries::new());
            (fresh.expect("within the limit"), data)
        }
    };
    let mut before = count_unusable(&document);
    for line in edits.split(|byte| *byte == b'\n').take(32) {
        let unescape = |byte: &u8| if *byte == b'\r' { b'\n' } else { *byte };
        let line = Vec::from_iter(line.iter().map(unescape));
        let mut words = line.split(|byte| *byte == b'\t');
        let name = String::from_utf8_lossy(words.next().unwrap_or_default());
        if let Ok((edited, _)) = document.edit(&name, &Vec::from_iter(words), &mut node) {
            assert_eq!(Document::decode(&edited.encode()).as_ref(), Ok(&edited));
            let after = count_unusable(&edited);
            assert!(after <= before, "{}", line.escape_ascii());
            (document, before) = (edited, after);
        }
    }
});

/// Applies a document to a fresh node. Returns the number of entries that are skipped or fail.
fn count_unusable(document: &Document) -> usize {
    let mut remarks = Remarks::default();
    let users = document.users(Policy::default(), &mut remarks);
    assert!(users.get(b"shoal-node").is_none());
    let changes = document.apply_options(&mut Config::new(), &mut remarks);
    assert!(
        !changes
            .shared
            .iter()
            .any(|id| id.definition().is_sensitive())
    );
    // An option without an effect is applied, but also causes a warning.
    let applied = changes.updates.iter().filter(|it| it.warning.is_some());
    remarks.failures.len() + remarks.warnings.len() - applied.count()
}

/// A node that accepts any library, and names it after its first byte.
struct Node(Config);

impl EditHost for Node {
    fn config(&self) -> &Config {
        &self.0
    }

    fn policy(&self) -> Policy {
        Policy::default()
    }

    fn compile(
        &mut self,
        _: LibraryEdit,
        args: &[&[u8]],
        libraries: &mut Libraries,
    ) -> Result<EditReply, EditError> {
        let code = args.concat();
        libraries.insert(code.iter().take(1).copied().collect(), code);
        Ok(EditReply::Ok)
    }
}
