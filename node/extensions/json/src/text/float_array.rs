//! The float types in which Redis stores arrays of numbers (the `FPHA` option of `JSON.SET`).
//!
//! A document has no typed arrays. It holds the decimal numbers that Redis prints for them.

use shoal_keyspace::extension::Error;

use super::number::Number;
use super::scan;

#[derive(Clone, Copy, Debug)]
pub(crate) enum FloatType {
    F16,
    Bf16,
    F32,
    F64,
}

impl FloatType {
    pub(crate) fn from_name(name: &[u8]) -> Option<Self> {
        match &name.to_ascii_uppercase()[..] {
            b"FP16" => Some(Self::F16),
            b"BF16" => Some(Self::Bf16),
            b"FP32" => Some(Self::F32),
            b"FP64" => Some(Self::F64),
            _ => None,
        }
    }

    /// Returns canonical `text` with every array that has only numbers rounded to this type.
    pub(crate) fn round_arrays(self, text: &[u8]) -> Result<Vec<u8>, Error> {
        let is_numeric = |byte: &&u8| matches!(byte, b'0'..=b'9' | b'-' | b'.' | b'e' | b',');
        let mut out = Vec::with_capacity(text.len());
        let (mut at, mut copied) = (0, 0);
        while let Some(&byte) = text.get(at) {
            at = match byte {
                b'"' => scan::string_end(text, at),
                _ => at + 1,
            };
            if byte != b'[' {
                continue;
            }
            let end = at + text[at..].iter().take_while(is_numeric).count();
            if end == at || text[end] != b']' {
                continue;
            }
            out.extend_from_slice(&text[copied..at]);
            for number in text[at..end].split(|&byte| byte == b',') {
                let rounded = self.round(Number::from_text(number).to_f64());
                if !rounded.is_finite() {
                    let name = format!("{self:?}").to_uppercase();
                    return Err(Error::new(format!("value out of range for {name}")));
                }
                Number::Float(self.shorten(rounded)).write(&mut out);
                out.push(b',');
            }
            out.pop();
            (at, copied) = (end, end);
        }
        out.extend_from_slice(&text[copied..]);
        Ok(out)
    }

    /// Returns the number that Redis prints for `value`, a finite value of this type: the one with
    /// the fewest digits that rounds to `value`.
    pub(crate) fn shorten(self, value: f64) -> f64 {
        match self {
            Self::F64 => value,
            Self::F32 => (ryu::Buffer::new().format_finite(value as f32).parse()).unwrap_or(value),
            Self::F16 | Self::Bf16 if value.fract() == 0.0 => value,
            // The smallest BF16 value has 40 leading zeros.
            Self::F16 | Self::Bf16 => (1..48)
                .scan(1.0, |scale, places| {
                    *scale *= 10.0;
                    Some(((value * *scale).round(), places))
                })
                .filter(|&(digits, _)| digits != 0.0)
                .filter_map(|(digits, places)| format!("{digits}e-{places}").parse().ok())
                .find(|&decimal| self.round(decimal) == value)
                .unwrap_or(value),
        }
    }

    /// Returns the nearest value of this type, or infinity if `value` is out of range.
    fn round(self, value: f64) -> f64 {
        let (fraction_bits, max_exponent) = match self {
            Self::F16 => (10, 15),
            Self::Bf16 => (7, 127),
            Self::F32 => return f64::from(value as f32),
            Self::F64 => return value,
        };
        let exponent = (value.abs().to_bits() >> 52) as i32 - 1023;
        let unit = power_of_two(exponent.max(1 - max_exponent) - fraction_bits);
        let rounded = (value / unit).round_ties_even() * unit;
        if rounded.abs() < power_of_two(max_exponent + 1) {
            rounded
        } else {
            f64::INFINITY
        }
    }
}

/// Returns the value of an IEEE 754 half-precision float, or infinity if it is not finite.
pub(crate) fn f16_from_bits(bits: u16) -> f64 {
    let fraction = f64::from(bits & 0x3ff);
    let magnitude = match i32::from(bits >> 10 & 31) {
        0 => fraction * power_of_two(-24),
        31 => f64::INFINITY,
        exponent => (1024.0 + fraction) * power_of_two(exponent - 25),
    };
    if bits >> 15 == 0 {
        magnitude
    } else {
        -magnitude
    }
}

fn power_of_two(exponent: i32) -> f64 {
    f64::from_bits(((exponent + 1023) as u64) << 52)
}
