//! The release of Redis that Pollux reports to clients. Client libraries choose their commands by this number.

use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RedisVersion {
    major: u8,
    minor: u8,
}

impl RedisVersion {
    /// Of instances without the parameter `redis-version`, of the Sentinel port, and in RDB files.
    pub const BASELINE: RedisVersion = RedisVersion { major: 7, minor: 2 };
    /// Of new instances, and of `pollux server`.
    pub const DEFAULT: RedisVersion = RedisVersion { major: 7, minor: 4 };

    /// Reads `7.4`.
    pub fn parse(text: &str) -> Option<RedisVersion> {
        let (major, minor) = text.split_once('.')?;
        Some(RedisVersion { major: major.parse().ok()?, minor: minor.parse().ok()? })
    }

    /// `7.4`, the form of the parameter.
    pub fn release(self) -> String {
        format!("{}.{}", self.major, self.minor)
    }

    /// `redis.REDIS_VERSION_NUM` of scripts.
    pub fn number(self) -> u32 {
        u32::from_be_bytes([0, self.major, self.minor, 0])
    }
}

/// `7.4.0`, the form of INFO and HELLO.
impl fmt::Display for RedisVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.0", self.major, self.minor)
    }
}
