//! Unmaps the pages of the program that only its start has needed.
//!
//! Relocations and the parsers of arguments and options leave several megabytes resident, which a
//! node with a small `maxmemory-rss` needs for its buffers. The pages stay in the kernel's page
//! cache, so one that is needed again costs no disk read.

#![allow(unsafe_code)]

use std::ops::Range;

use super::ProcessControl;
use crate::context::controls;

/// Does nothing on a system without `/proc`.
pub(crate) fn release_startup_pages() {
    if !controls(ProcessControl::ALLOCATOR) {
        return;
    }
    let smaps = std::fs::read_to_string("/proc/self/smaps").unwrap_or_default();
    let program = std::fs::read_link("/proc/self/exe").unwrap_or_default();
    for range in unmodified_ranges(&smaps, &program.to_string_lossy()) {
        let start = std::ptr::without_provenance_mut(range.start);
        // SAFETY: The program stays mapped, and the range is read-only and equal to its file. The
        // next access therefore finds the same bytes.
        unsafe { libc::madvise(start, range.len(), libc::MADV_DONTNEED) };
    }
}

/// Returns the read-only mappings of `program` in which neither the loader nor a debugger has
/// changed a page. An emulator such as QEMU reports no page as changed, but also none as resident.
fn unmodified_ranges(smaps: &str, program: &str) -> Vec<Range<usize>> {
    let (mut ranges, mut candidate) = (Vec::new(), None);
    for line in smaps.lines() {
        let mut words = line.split_whitespace();
        let (Some(name), Some(value)) = (words.next(), words.next()) else {
            continue;
        };
        if let Some(range) = parse_range(name) {
            let is_program = line.find('/').is_some_and(|at| &line[at..] == program);
            candidate = (is_program && !value.contains('w')).then_some(range);
        } else if matches!(
            (name, value == "0"),
            ("Anonymous:" | "Swap:", false) | ("Rss:", true)
        ) {
            candidate = None;
        } else if name == "VmFlags:" {
            ranges.extend(candidate.take());
        }
    }
    ranges
}

fn parse_range(text: &str) -> Option<Range<usize>> {
    let (start, end) = text.split_once('-')?;
    Some(usize::from_str_radix(start, 16).ok()?..usize::from_str_radix(end, 16).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unmodified_read_only_mappings_of_the_program_are_chosen() {
        let mappings = [
            ("10-20 r--p", "/my bin/shoal", 0, 0),
            ("20-30 r-xp", "/my bin/shoal", 0, 0),
            ("30-40 r--p", "/my bin/shoal", 4, 0),
            ("40-50 r--p", "/my bin/shoal", 0, 4),
            ("50-60 rw-p", "/my bin/shoal", 0, 0),
            ("60-70 r-xp", "/lib/libc.so.6", 0, 0),
            ("70-80 r-xp", "", 0, 0),
        ];
        let smaps = mappings.map(|(start, path, changed, swapped)| {
            format!("{start} 0 fe:00 7  {path}\nAnonymous: {changed} kB\nSwap: {swapped} kB\nVmFlags: rd\n")
        });
        let ranges = unmodified_ranges(&smaps.concat(), "/my bin/shoal");
        assert_eq!(ranges, [0x10..0x20, 0x20..0x30]);
    }

    #[test]
    fn mapping_without_page_counts_is_kept() {
        for (resident, chosen) in [(0, 0), (4, 1)] {
            let smaps = format!(
                "10-20 r--p 0 fe:00 7  /shoal\nRss: {resident} kB\nAnonymous: 0 kB\nVmFlags: rd\n"
            );
            assert_eq!(unmodified_ranges(&smaps, "/shoal").len(), chosen);
        }
    }
}
