//! A model test that interleaves random commands with an export.

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use super::workload::{FAMILIES, Family, GENERIC, command, fill};
use super::{DATABASES, ENCODINGS, Migration};

/// The hash tags of the exported slots. The slot of tag `c` is not exported.
const EXPORTED: [&str; 2] = ["a", "b"];
/// Number of elements of a large value.
const SIZE: u32 = 600;

/// One run, which uses a random subset of the commands so that rare ones occur in sequence.
struct Run {
    migration: Migration,
    rng: Pcg64Mcg,
    family: &'static Family,
    templates: Vec<&'static str>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let family = &FAMILIES[(seed / 2) as usize % FAMILIES.len()];
        let foreign = &FAMILIES[rng.next_u32() as usize % FAMILIES.len()];
        let mut templates = family.patched.repeat(3);
        for template in [family.others, GENERIC, &foreign.patched[..2]].concat() {
            if rng.next_u32() % 4 == 0 {
                templates.push(template);
            }
        }
        Self {
            migration: Migration::new(seed),
            rng,
            family,
            templates,
        }
    }

    fn below(&mut self, count: u32) -> u32 {
        self.rng.next_u32() % count
    }

    /// Selects database 0 most of the time, so that commands often hit the same keys.
    fn select_db(&mut self) {
        self.migration.source.db = (self.below(12) as usize).saturating_sub(12 - DATABASES);
    }

    fn populate(&mut self) {
        for _ in 0..8 {
            self.select_db();
            let key = key_of(self.family, &mut self.rng);
            let size = [3, SIZE, SIZE][self.below(3) as usize];
            fill(&mut self.migration, self.family.name, &key, size);
        }
        for n in 0..40 {
            self.select_db();
            let family = FAMILIES[n % FAMILIES.len()].name;
            let key = format!("{{{}}}other{n}", ["a", "b", "c"][self.below(3) as usize]);
            fill(&mut self.migration, family, &key, 4);
            if self.below(3) == 0 {
                self.migration.run(&format!("PEXPIRE {key} {}", 1 + n * 20));
            }
        }
        // Sorting by a pattern reads keys that are named after the elements.
        self.migration
            .run("MSET {b}stringelement0 0 {b}stringelement1 1");
    }

    fn write(&mut self) {
        self.select_db();
        self.migration.now += i64::from(self.below(3));
        let family = self.family;
        match self.below(200) {
            0..4 => self.migration.expire(),
            4 => {
                let (from, to) = (key_of(family, &mut self.rng), key_of(family, &mut self.rng));
                let reply = self.migration.run(&format!("DUMP {from}"));
                let start = reply.iter().position(|byte| *byte == b'\n').unwrap() + 1;
                let payload = reply.get(start..reply.len() - 2).unwrap_or_default();
                self.migration
                    .run_args(&[b"RESTORE", to.as_bytes(), b"900", payload, b"REPLACE"]);
            }
            _ => {
                let template = self.templates[self.rng.next_u32() as usize % self.templates.len()];
                let command = command(template, SIZE, &mut self.rng, |token, rng| match token {
                    "K" => key_of(family, rng),
                    _ => format!("{{a}}other{}", rng.next_u32() % 40),
                });
                self.migration.run(&command);
            }
        }
    }

    /// Exports under writes until the exporter has no work, and compares the nodes.
    fn export(&mut self) {
        let writes_max = [2, 6, 16][self.below(3) as usize];
        for step in 0.. {
            // Locked keys are written too, so the writes must stop for the export to end.
            for _ in (0..self.below(writes_max)).filter(|_| step < 400) {
                self.write();
                if self.below(2) == 0 {
                    self.migration.flush();
                }
            }
            let budget = [1, 1, 1, 3000][self.below(4) as usize];
            self.migration.advance(budget);
            if !self.migration.exporter().has_work() {
                break;
            }
        }
        self.migration.assert_equal(&EXPORTED);
    }
}

fn key_of(family: &Family, rng: &mut Pcg64Mcg) -> String {
    let tag = ["a", "a", "a", "a", "b", "b", "c"][rng.next_u32() as usize % 7];
    format!("{{{tag}}}{}{}", family.name, rng.next_u32() % 2)
}

fn run_seed(seed: u64) {
    let mut run = Run::new(seed);
    run.populate();
    (0..30).for_each(|_| run.write());
    run.migration.start(&EXPORTED, ENCODINGS[seed as usize % 2]);
    run.export();
    (0..60).for_each(|_| run.write());
    run.export();
}

#[test]
fn export_under_random_writes_rebuilds_the_slots() {
    let seeds = std::env::var("SHOAL_SEEDS").ok();
    let count = seeds.and_then(|seeds| seeds.parse().ok()).unwrap_or(48);
    for seed in 0..count {
        let outcome = std::panic::catch_unwind(|| run_seed(seed));
        assert!(outcome.is_ok(), "seed {seed} failed");
    }
}
