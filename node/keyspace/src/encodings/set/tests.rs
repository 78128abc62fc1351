//! Tests that compare set operations with a `BTreeSet`, and tests of encoding conversions.

use std::collections::BTreeSet;

use proptest::prelude::*;
use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;

use super::*;
use crate::encodings::context::BEFORE_ANY_EXPIRY;

/// Returns limits that are low enough for the tests to exceed.
fn options(encodings_of_7_0: bool) -> Options {
    Options {
        set_max_intset_entries: 6,
        set_max_listpack_entries: 8,
        set_max_listpack_value: 10,
        encodings_of_7_0,
        ..Options::default()
    }
}

fn encoding(set: &Set) -> &'static str {
    match set {
        Set::Ints(_) => "ints",
        Set::Pack(_) => "pack",
        Set::Table(_) => "table",
    }
}

fn members(set: &Set) -> BTreeSet<Vec<u8>> {
    let listed: Vec<_> = set.as_ref().iter().map(|member| member.to_vec()).collect();
    assert_eq!(listed.len(), set.len());
    listed.into_iter().collect()
}

fn member() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        (0..20_i64).prop_map(|n| n.to_string().into_bytes()),
        any::<i64>().prop_map(|n| n.to_string().into_bytes()),
        "[a-c]{1,2}".prop_map(String::into_bytes),
        "[0-9x]{9,12}".prop_map(String::into_bytes),
    ]
}

proptest! {
    #[test]
    fn set_contents_match_btreeset_after_random_adds_and_removals(
        of_7_0 in any::<bool>(),
        steps in proptest::collection::vec((0..3_u8, member()), 0..40),
    ) {
        let (hasher, options) = (KeyHasher::new(1), options(of_7_0));
        let context = EditContext { hasher: &hasher, options: &options, now: BEFORE_ANY_EXPIRY };
        let (mut set, mut model) = (Set::default(), BTreeSet::new());
        for (op, member) in steps {
            let element = Element::Str(&member);
            if op > 0 {
                prop_assert_eq!(set.add(element, context), model.insert(member.clone()));
            } else {
                prop_assert_eq!(set.remove(element, &hasher), model.remove(&member));
            }
            prop_assert_eq!(set.as_ref().contains(element, &hasher), model.contains(&member));
            prop_assert_eq!(members(&set), model.clone());
            prop_assert!(!of_7_0 || encoding(&set) != "pack");
        }
    }

    #[test]
    fn pop_removes_exactly_the_returned_members(seed in any::<u64>(), of_7_0 in any::<bool>(),
        all in proptest::collection::btree_set(member(), 1..60), share in 0..100_usize) {
        let (hasher, options) = (KeyHasher::new(1), options(of_7_0));
        let context = EditContext { hasher: &hasher, options: &options, now: BEFORE_ANY_EXPIRY };
        let mut set = Set::default();
        for member in &all {
            set.add(Element::Str(member), context);
        }
        let count = all.len() * share / 100;
        let (mut rng, mut popped) = (Pcg64Mcg::seed_from_u64(seed), BTreeSet::new());
        set.pop_some(count, &mut rng, context, |member| {
            assert!(popped.insert(member.to_vec()));
        });
        prop_assert_eq!(popped.len(), count);
        let left = members(&set);
        prop_assert_eq!(&(&left | &popped), &all);
        prop_assert_eq!(left.len(), all.len() - count);
        let one = set.pop(&mut rng, |member| member.to_vec()).unwrap();
        prop_assert_eq!(&left - &BTreeSet::from([one]), members(&set));
    }

    #[test]
    fn union_difference_and_intersection_match_btreeset_results(
        sets in proptest::collection::vec(proptest::collection::btree_set(member(), 0..14), 1..5),
    ) {
        let (hasher, options) = (KeyHasher::new(1), options(false));
        let context = EditContext { hasher: &hasher, options: &options, now: BEFORE_ANY_EXPIRY };
        let made: Vec<Set> = sets.iter().map(|members| {
            let mut set = Set::default();
            for member in members {
                set.add(Element::Str(member), context);
            }
            set
        }).collect();
        let views: Vec<_> = made.iter().map(|set| (set.len() > 0).then_some(set.as_ref())).collect();
        let all = sets.iter().skip(1);
        let rest = all.clone().fold(BTreeSet::new(), |sum, set| &sum | set);
        prop_assert_eq!(members(&union(&views, context).into_set(context.hasher)), &rest | &sets[0]);
        prop_assert_eq!(members(&difference(&views, context).into_set(context.hasher)), &sets[0] - &rest);
        let common = all.fold(sets[0].clone(), |common, set| &common & set);
        let found = smallest_first(views.into_iter()).map_or_else(Set::default, |sets| intersection(&sets, context));
        prop_assert_eq!(members(&found), common);
    }
}

/// Builds a set as if by one `SADD` per member.
fn built(texts: &[&str], options: &Options) -> Set {
    let hasher = KeyHasher::new(1);
    let context = EditContext {
        hasher: &hasher,
        options,
        now: BEFORE_ANY_EXPIRY,
    };
    let mut set = Set::for_members(Element::Str(texts[0].as_bytes()), 1, options);
    for text in texts {
        set.prepare_for_insert(1, context);
        set.add(Element::Str(text.as_bytes()), context);
    }
    set
}

#[test]
fn set_changes_encoding_at_same_thresholds_as_redis() {
    let numbers = ["1", "2", "3", "4", "5", "6", "7"];
    let letters = ["a", "b", "c", "d", "e", "f", "g", "h", "i"];
    let mixed = ["1", "2", "3", "4", "5", "6", "x"];
    let long = "12345678901";
    for (texts, now, in_7_0) in [
        (&numbers[..6], "ints", "ints"),
        (&numbers[..], "table", "table"),
        (&letters[..1], "pack", "table"),
        (&letters[..8], "pack", "table"),
        (&letters[..9], "table", "table"),
        (&mixed[..], "pack", "table"),
        (&["1", "x", "2"], "pack", "table"),
        (&["1", "elevenchars"], "table", "table"),
        (&["a", "elevenchars"], "table", "table"),
        (&[long], "ints", "ints"),
        // An intset also becomes a hash table if one of its integers has more characters than
        // `set-max-listpack-value` allows.
        (&[long, "a"], "table", "table"),
        (&["-1234567890", "a"], "table", "table"),
    ] {
        assert_eq!(encoding(&built(texts, &options(false))), now, "{texts:?}");
        assert_eq!(encoding(&built(texts, &options(true))), in_7_0, "{texts:?}");
    }
}

#[test]
fn set_encoding_is_chosen_in_advance_from_the_number_of_members_being_added() {
    let (hasher, options) = (KeyHasher::new(1), options(false));
    let context = EditContext {
        hasher: &hasher,
        options: &options,
        now: BEFORE_ANY_EXPIRY,
    };
    let new = |first: &str, count| {
        encoding(&Set::for_members(
            Element::Str(first.as_bytes()),
            count,
            &options,
        ))
    };
    assert_eq!(
        (new("1", 6), new("1", 7), new("1", 9)),
        ("ints", "pack", "table")
    );
    assert_eq!((new("a", 8), new("a", 9)), ("pack", "table"));
    for (texts, count, after) in [
        (["1"], 6, "ints"),
        (["1"], 7, "table"),
        (["a"], 8, "pack"),
        (["a"], 9, "table"),
    ] {
        let mut set = built(&texts, &options);
        set.prepare_for_insert(count, context);
        assert_eq!(encoding(&set), after, "{texts:?} {count}");
    }
}

#[test]
fn sdiff_result_is_an_intset_or_a_listpack_depending_on_the_algorithm_used() {
    let options = options(false);
    let hasher = KeyHasher::new(1);
    let context = EditContext {
        hasher: &hasher,
        options: &options,
        now: BEFORE_ANY_EXPIRY,
    };
    let first = built(&["1", "2", "x"], &options);
    let x = built(&["x"], &options);
    fn view(set: &Set) -> Option<SetRef<'_>> {
        Some(set.as_ref())
    }
    let (first, x) = (&first, &x);
    // When one set is subtracted, `difference` starts with an empty result and adds the members
    // that remain. The string "x" is never added, so the result is an intset.
    assert_eq!(
        encoding(&difference(&[view(first), view(x)], context).into_set(context.hasher)),
        "ints"
    );
    // When many small sets are subtracted, `difference` instead copies the first set and removes
    // members from the copy. The copy initially contains the string "x", so it is not an intset.
    let many: Vec<_> = [view(first)]
        .into_iter()
        .chain((0..9).map(|_| view(x)))
        .collect();
    assert_eq!(
        encoding(&difference(&many, context).into_set(context.hasher)),
        "pack"
    );
}

#[test]
fn intersection_with_only_integer_members_is_encoded_as_intset() {
    let options = options(false);
    let hasher = KeyHasher::new(1);
    let context = EditContext {
        hasher: &hasher,
        options: &options,
        now: BEFORE_ANY_EXPIRY,
    };
    let (a, b) = (
        built(&["1", "2", "x"], &options),
        built(&["2", "1", "y"], &options),
    );
    let set = intersection(&[a.as_ref(), b.as_ref()], context);
    assert_eq!((encoding(&set), members(&set).len()), ("ints", 2));
}
