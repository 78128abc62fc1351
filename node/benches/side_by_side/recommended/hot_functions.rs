//! Writes the linker script that puts the functions of frequent wake-ups next to each other.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io, thread};

use shoal_testkit::{Connection, symbol_pattern, symbol_patterns};

use super::callgrind::Callgrind;
use super::pool::{VALUE, key};
use super::trio::Trio;
use crate::FULL;
use crate::program::Program;

const HEADER: &str = "\
/* The functions of a read, a write, a relayed request and the periodic work, in that order.
 * The benchmark side_by_side writes this file: see SIDE_BY_SIDE_HOT_FUNCTIONS.
 * A name that no longer exists has no effect. */
";
/// Long enough for the work that runs once per second to count as frequent.
const IDLE_TIME: Duration = Duration::from_secs(14);
/// The number of wake-ups in which a frequent function runs.
const WAKE_UPS_MIN: usize = 25;
/// The most instances of a generic function. A pattern matches all of them, also the cold ones.
const INSTANCES_MAX: usize = 8;

pub(crate) fn write(path: &Path) -> Result<(), Box<dyn Error>> {
    let instances = count_instances(&fs::read(Program::Shoal.command().get_program())?);
    let mut hot = Vec::new();
    for counts in record(&Callgrind::new()?)? {
        for (pattern, count) in counts {
            let is_specific = instances
                .get(&pattern)
                .is_some_and(|it| *it <= INSTANCES_MAX);
            if count >= WAKE_UPS_MIN && is_specific && !hot.contains(&pattern) {
                hot.push(pattern);
            }
        }
    }
    let lines = String::from_iter(hot.iter().map(|name| format!("*(.text.{name})\n")));
    let script = format!("SECTIONS {{ .text.wake_ups : {{\n{lines}}} }} INSERT BEFORE .text;\n");
    Ok(fs::write(path, HEADER.to_owned() + &script)?)
}

/// Returns the result of [`count_wake_ups`] for each kind of wake-up, the most frequent first.
fn record(callgrind: &Callgrind) -> Result<Vec<BTreeMap<String, usize>>, Box<dyn Error>> {
    let trio = Trio::shoal(&|program| callgrind.command(program, false), false, &[])?;
    let (key, direct, relayed) = (key(0), trio.proxies[0], trio.proxies[1]);
    let (get, set) = (["GET", &key], ["SET", &key, str::from_utf8(&VALUE)?]);
    Connection::open(direct)?.run_all(&[&set])?;
    callgrind.start(&trio.nodes[..2])?;
    let mut counts = Vec::new();
    for (port, request) in [(direct, &get[..]), (direct, &set), (relayed, &get)] {
        counts.push(count_wake_ups(&callgrind.repeat(
            port,
            request,
            FULL.wake_ups,
        )?)?);
    }
    let before = callgrind.profiles()?;
    thread::sleep(IDLE_TIME);
    counts.push(count_wake_ups(callgrind.profiles()?.difference(&before))?);
    Ok(counts)
}

/// Returns the number of `profiles` that have each pattern.
fn count_wake_ups<'a>(
    profiles: impl IntoIterator<Item = &'a PathBuf>,
) -> io::Result<BTreeMap<String, usize>> {
    let mut counts = BTreeMap::new();
    for profile in profiles {
        for pattern in patterns(&String::from_utf8_lossy(&fs::read(profile)?)) {
            *counts.entry(pattern).or_default() += 1;
        }
    }
    Ok(counts)
}

/// Returns the patterns for the functions of the program that a profile has run.
fn patterns(profile: &str) -> BTreeSet<String> {
    let (mut patterns, mut is_library) = (BTreeSet::new(), false);
    for line in profile.lines() {
        if let Some(object) = line.strip_prefix("ob=") {
            is_library = object.contains(".so");
        } else if let Some(function) = line.strip_prefix("fn=").filter(|_| !is_library) {
            // Valgrind appends the depth of a recursion.
            patterns.extend(function.split('\'').next().and_then(symbol_pattern));
        }
    }
    patterns
}

/// Counts the symbols of an executable by their pattern.
fn count_instances(executable: &[u8]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for pattern in symbol_patterns(executable) {
        *counts.entry(pattern).or_default() += 1;
    }
    counts
}
