//! Reads an input as a script, in which each step is a letter followed by its operands.
//!
//! An operand is one byte, and a digit denotes its value. A target skips the bytes that start no
//! step, so every input is valid and the corpus is readable text. A new step needs an unused
//! letter, so that the existing scripts keep their meaning.

/// The number of steps after which a script ends, which bounds the run time of an input.
const STEPS_MAX: usize = 200;

pub struct Script<'a>(std::slice::Iter<'a, u8>);

impl<'a> Script<'a> {
    /// Calls `step` with each letter of `input`. `step` reads the operands, and returns `false` if
    /// the letter starts no step.
    pub fn run(input: &'a [u8], mut step: impl FnMut(u8, &mut Self) -> bool) {
        let (mut script, mut steps) = (Self(input.iter()), 0);
        while steps < STEPS_MAX
            && let Some(letter) = script.0.next()
        {
            steps += usize::from(step(*letter, &mut script));
        }
    }

    /// Reads an operand from 0 to 255. A missing operand is 0.
    pub fn byte(&mut self) -> u8 {
        self.0.next().map_or(0, |byte| byte.wrapping_sub(b'0'))
    }

    /// Reads an operand from 0 to 9.
    pub fn digit(&mut self) -> usize {
        usize::from(self.byte() % 10)
    }

    /// Reads a digit that selects one of `count` things.
    pub fn index(&mut self, count: usize) -> usize {
        self.digit() % count
    }
}
