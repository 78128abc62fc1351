//! Benchmarks of the work that a change of the shared settings causes on a node's data thread.

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_acl::{Policy, Users};
use shoal_config::Config;
use shoal_settings::document::{
    Document, EditError, EditHost, EditReply, Libraries, LibraryEdit, Remarks,
};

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
        _: &[&[u8]],
        _: &mut Libraries,
    ) -> Result<EditReply, EditError> {
        Err(EditError::new("ERR This node cannot run Lua"))
    }
}

fn document(criterion: &mut Criterion) {
    let mut node = Node(Config::new());
    // The larger document is close to the limit.
    for count in [10, 7000] {
        let mut users = Users::new(Policy::default());
        for index in 0..count {
            let rules: [&[u8]; 4] = [b"on", b">secret", b"~cache:*", b"+@read"];
            let created = users.set(format!("user{index}").as_bytes(), &rules);
            created.expect("valid rules");
        }
        let document = Document::export(&users, &node.0, Libraries::new());
        let bytes = document.expect("within the limit").encode();
        let decode = || Document::decode(black_box(&bytes)).expect("a document");
        let mut group = criterion.benchmark_group(format!("{count} users"));
        group.bench_function("decode, SETUSER and encode", |bencher| {
            bencher.iter(|| {
                let edited = decode().edit("acl|setuser", &[b"user1", b">new"], &mut node);
                edited.expect("a valid edit").0.encode()
            });
        });
        group.bench_function("decode and read the users", |bencher| {
            bencher.iter(|| decode().users(Policy::default(), &mut Remarks::default()));
        });
        group.finish();
    }
}

criterion_group!(benches, document);
criterion_main!(benches);
