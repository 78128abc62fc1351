//! Applies random commands to a document and to a `serde_json` value.
//!
//! A second store is often reloaded from a payload, so its layout in memory differs. Both stores
//! must still give the same replies and payloads.

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64;
use serde_json::{Value, json};

use crate::harness::Client;

struct Random(Pcg64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0.next_u32() as usize % bound
    }

    /// Returns a string with the characters that matter to a scan.
    fn string(&mut self, len: usize) -> String {
        const CHARACTERS: [char; 12] = [
            'a', 'y', '_', '"', '\\', '\\', ',', ']', '{', ':', '\u{1}', 'é',
        ];
        (0..len).map(|_| CHARACTERS[self.below(12)]).collect()
    }

    fn name(&mut self) -> String {
        let len = self.below(4);
        self.string(len)
    }

    /// Returns a value whose size is often near that of a leaf.
    fn value(&mut self, depth: usize) -> Value {
        let len = [0, 2, 5, 60][self.below(if depth == 0 { 4 } else { 3 })];
        match self.below(if depth < 3 { 9 } else { 5 }) {
            0 => Value::Null,
            1 => json!(self.below(2) == 0),
            2 => json!(self.below(100_000) as i64 - 500),
            3 => json!(self.below(1000) as f64 / 8.0),
            4 => json!(self.string(len * len / 3)),
            5 | 6 => (0..len).map(|_| self.value(depth + 1)).collect(),
            _ => (0..len)
                .map(|_| (self.name(), self.value(depth + 1)))
                .collect(),
        }
    }

    /// Descends to a random value, and appends its path.
    fn pick<'v>(&mut self, value: &'v mut Value, path: &mut String) -> &'v mut Value {
        let len = value
            .as_array()
            .map(Vec::len)
            .or(value.as_object().map(|object| object.len()));
        if len.unwrap_or(0) == 0 || self.below(3) == 0 {
            return value;
        }
        let position = self.below(len.unwrap());
        let child = match value {
            Value::Object(object) => {
                let (name, child) = object.iter_mut().nth(position).unwrap();
                *path += &selector(name);
                child
            }
            array => {
                *path += &format!("[{position}]");
                &mut array[position]
            }
        };
        self.pick(child, path)
    }
}

fn selector(name: &str) -> String {
    format!("['{}']", name.replace('\\', r"\\"))
}

fn merge(target: &mut Value, patch: &Value) {
    let Value::Object(members) = patch else {
        return target.clone_from(patch);
    };
    if !target.is_object() {
        *target = json!({});
    }
    for (name, patch) in members {
        if patch.is_null() {
            target.as_object_mut().unwrap().remove(name);
        } else {
            merge(&mut target[name], patch);
        }
    }
}

/// Changes `target`, and returns the command's name, its path and its other arguments.
fn change(
    random: &mut Random,
    target: &mut Value,
    path: &str,
) -> (&'static str, String, Vec<String>) {
    let (value, choice) = (random.value(0), random.below(12));
    let (text, own) = (format!("{value:#}"), path.to_owned());
    match (target, choice) {
        (Value::Array(array), 0..3) => {
            array.push(value);
            ("ARRAPPEND", own, vec![text])
        }
        (Value::Array(array), 3..6) => {
            let at = random.below(array.len() + 1);
            array.splice(at..at, [value, json!(1)]);
            ("ARRINSERT", own, vec![at.to_string(), text, "1".into()])
        }
        (Value::Array(array), 6 | 7) if !array.is_empty() => {
            let at = random.below(array.len());
            array.remove(at);
            ("ARRPOP", own, vec![at.to_string()])
        }
        (Value::Array(array), 8) if array.len() > 3 => {
            *array = array[1..array.len() - 2].to_vec();
            ("ARRTRIM", own, vec!["1".into(), "-3".into()])
        }
        (Value::Array(array), 9) => {
            *array = array.iter().step_by(2).cloned().collect();
            ("DEL", own + "[1::2]", vec![])
        }
        (Value::Object(object), 0..4) => {
            let name = random.name();
            let path = own + &selector(&name);
            object.insert(name, value);
            ("SET", path, vec![text])
        }
        (Value::Object(object), 4..10) if object.len() > 1 => {
            let count = [1, 1, object.len() - 1][random.below(3)];
            let skipped = random.below(object.len() - count + 1);
            let names: Vec<_> = object.keys().skip(skipped).take(count).cloned().collect();
            object.retain(|name, _| !names.contains(name));
            let union: String = names.iter().map(|name| selector(name)).collect();
            ("DEL", own + &union.replace("']['", "','"), vec![])
        }
        (Value::String(string), 0..10) => {
            let len = [1, 700][random.below(2)];
            let suffix = random.string(len);
            *string += &suffix;
            ("STRAPPEND", own, vec![json!(suffix).to_string()])
        }
        (Value::Bool(boolean), 0..6) => {
            *boolean ^= true;
            ("TOGGLE", own, vec![])
        }
        (target, 0..6) if target.is_i64() => {
            *target = json!(target.as_i64().unwrap() - 999);
            ("NUMINCRBY", own, vec!["-999".into()])
        }
        (target, 10) => {
            merge(target, &value);
            ("MERGE", own, vec![text])
        }
        (target, _) => {
            *target = value;
            (["SET", "MSET"][choice % 2], own, vec![text])
        }
    }
}

#[test]
fn random_commands_agree_with_the_model_in_any_layout() {
    for seed in 0..12 {
        let mut random = Random(Pcg64::seed_from_u64(seed));
        let mut model = json!([random.value(0), random.value(0)]);
        let [mut client, mut reloaded] = [(); 2].map(|()| Client::with(&model.to_string()));
        for step in 0..200 {
            let top = random.below(2);
            let mut path = format!("$[{top}]");
            let target = random.pick(&mut model[top], &mut path);
            let (name, changed, mut command) = change(&mut random, target, &path);
            command.splice(..0, [format!("JSON.{name}"), "k".to_owned(), changed]);
            let context = format!("seed {seed}, step {step}: {name} {path}");
            assert_eq!(client.call(&command), reloaded.call(&command), "{context}");

            let read = |text: String| serde_json::from_str::<Value>(&text).unwrap();
            assert_eq!(
                read(client.call(&["JSON.GET", "k", &path]))[0],
                *target,
                "{context}"
            );
            if let Some(string) = target.as_str() {
                let len = client.call(&["JSON.STRLEN", "k", &path]);
                assert_eq!(len, format!("<{}>", string.len()), "{context}");
            }
            if step % 10 == 0 {
                assert_eq!(read(client.document()), model, "{context}");
                let payload = client.dump();
                assert!(payload == reloaded.dump(), "{context}");
                assert_eq!(reloaded.restore(&payload), "OK", "{context}");
            }
        }
    }
}

#[test]
fn decimals_are_printed_in_their_shortest_form() {
    let mut random = Random(Pcg64::seed_from_u64(1));
    let mut client = Client::new();
    for _ in 0..20_000 {
        let mut digits = |max: usize| -> String {
            (0..=random.below(max))
                .map(|_| char::from(b"000123456789"[random.below(12)]))
                .collect()
        };
        let whole: u64 = digits(16).parse::<u64>().unwrap() % [1, u64::MAX][digits(2).len() - 1];
        let text = format!("{whole}.{}{}", "0".repeat(digits(7).len() - 1), digits(12));
        client.call(&["JSON.SET", "k", "$", &text]);
        let shortest = ryu::Buffer::new()
            .format(text.parse::<f64>().unwrap())
            .to_owned();
        assert_eq!(client.document(), shortest, "{text}");
    }
}

#[test]
fn memory_follows_the_text_when_a_container_grows_and_shrinks() {
    let mut client = Client::with(r#"{"object":{},"queue":[]}"#);
    let check = |client: &mut Client| {
        let memory: usize = client.line("JSON.DEBUG MEMORY k").parse().unwrap();
        let text = client.document().len();
        assert!(
            (text..3 * text + 1000).contains(&memory),
            "{memory} for {text}"
        );
    };
    for round in 0..4 {
        for n in 0..2000 {
            let value = "7".repeat(10 + round);
            client.line(&format!("JSON.SET k .object.member{n} {value}"));
            client.line(&format!("JSON.ARRAPPEND k .queue {value}"));
            if round > 0 {
                client.line("JSON.ARRPOP k .queue 0");
            }
        }
        check(&mut client);
    }
    for n in 0..1900 {
        assert_eq!(client.line(&format!("JSON.DEL k .object.member{n}")), "1");
    }
    client.line("JSON.ARRTRIM k .queue 0 99");
    check(&mut client);
}
