//! The option FPHA of JSON.SET: arrays of numbers are rounded to a shorter kind of float.

use crate::packed::{self, ARRAY, OBJECT};
use crate::value::{Json, Number};
use crate::{Error, Packed};

/// A binary format of floats, as IEEE 754 defines such formats.
#[derive(Clone, Copy, Debug)]
pub struct Precision {
    name: &'static str,
    fraction_bits: i32,
    exponent_max: i32,
}

const ALL: [Precision; 4] = [
    Precision { name: "FP16", fraction_bits: 10, exponent_max: 15 },
    Precision { name: "BF16", fraction_bits: 7, exponent_max: 127 },
    Precision { name: "FP32", fraction_bits: 23, exponent_max: 127 },
    Precision { name: "FP64", fraction_bits: 52, exponent_max: 1023 },
];

impl Precision {
    pub fn named(name: &[u8]) -> Option<Precision> {
        ALL.into_iter().find(|it| it.name.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Rounds all arrays that have a float, and only numbers.
    pub fn round_arrays(self, value: &Packed) -> Result<Packed, Error> {
        let mut bytes = Vec::new();
        self.put(&mut bytes, value.value())?;
        Ok(Packed(bytes))
    }

    fn put(self, out: &mut Vec<u8>, value: Json<'_>) -> Result<(), Error> {
        match value {
            Json::Array(array) => {
                let is_vector = array.iter().all(|it| matches!(it, Json::Number(_)))
                    && array.iter().any(|it| matches!(it, Json::Number(Number::Float(_))));
                let start = packed::begin(out, ARRAY);
                for element in array.iter() {
                    match element {
                        Json::Number(number) if is_vector => {
                            packed::put_number(out, Number::Float(self.round(number.as_float())?));
                        }
                        _ => self.put(out, element)?,
                    }
                }
                packed::end(out, start);
            }
            Json::Object(object) => {
                let start = packed::begin(out, OBJECT);
                for (name, member) in object.iter() {
                    packed::put_string(out, name);
                    self.put(out, member)?;
                }
                packed::end(out, start);
            }
            scalar => packed::put(out, scalar),
        }
        Ok(())
    }

    fn round(self, float: f64) -> Result<f64, Error> {
        if self.fraction_bits == f64::MANTISSA_DIGITS as i32 - 1 {
            return Ok(float);
        }
        let exponent = |float: f64| (float.to_bits() >> 52 & 0x7ff) as i32 - 1023;
        let unit = 2_f64.powi(exponent(float).max(1 - self.exponent_max) - self.fraction_bits);
        let rounded = (float / unit).round_ties_even() * unit;
        (exponent(rounded) <= self.exponent_max)
            .then_some(rounded)
            .ok_or(Error::OutOfRange(self.name))
    }
}
