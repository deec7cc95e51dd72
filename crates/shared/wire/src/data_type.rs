//! The data types that Redis has as modules.

/// Each type has one effect, [`Effect::Typed`](crate::effect::Effect::Typed), and is a value of type 7 in RDB.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DataType {
    Json,
    Bloom,
}

impl DataType {
    /// The reply of TYPE, and the name of the module in RDB.
    pub const fn name(self) -> &'static str {
        match self {
            DataType::Json => "ReJSON-RL",
            DataType::Bloom => "MBbloom--",
        }
    }
}
