//! The encodings of the file and of the register.

use shoal_settings::distribution::{Revision, Store, StoreError};

use crate::world::Edit::Add;
use crate::world::{Action, World};

/// A file with version 2 of the document, which is `a`, and a staged version 3, which is `ab`.
const FORMAT_1: &[u8] = include_bytes!("../data/format-1.settings");

fn staging() -> World {
    let mut world = World::settled(3);
    world.edit(0, Add('a'));
    world.apply(&Action::Begin(0, Add('b')));
    world.run_only(|step| !matches!(step, Action::Commit(_)));
    world
}

#[test]
fn file_of_format_1_loads_and_is_written_unchanged() {
    let store = staging().node(1).disk.clone();
    assert_eq!(Store::decode(FORMAT_1).as_ref(), Ok(&store));
    assert_eq!(store.encode(), FORMAT_1);
}

#[test]
fn truncated_or_changed_file_is_damaged() {
    for offset in 0..FORMAT_1.len() {
        let mut changed = FORMAT_1.to_vec();
        changed[offset] ^= 1;
        assert_eq!(Store::decode(&changed), Err(StoreError::Damaged));
        assert_eq!(Store::decode(&FORMAT_1[..offset]), Err(StoreError::Damaged));
    }
}

#[test]
fn register_holds_only_the_version_and_the_sha256() {
    let revision = staging().last().document.as_ref().unwrap().revision();
    let value = "2 ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb";
    assert_eq!(revision.to_register(), value);
    assert_eq!(Revision::from_register(value.as_bytes()), Some(revision));
    assert_eq!(Revision::from_register(&value.as_bytes()[..65]), None);
}
