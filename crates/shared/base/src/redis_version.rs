//! The release of Redis that Pollux presents to clients. Client libraries choose their commands by this number.

use std::fmt;

/// The major number in the high byte, the minor number in the low byte.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct RedisVersion(u16);

impl RedisVersion {
    /// Of instances without the parameter `redis-version`, of the Sentinel port, and in RDB files.
    pub const BASELINE: RedisVersion = RedisVersion::new(7, 2);
    /// Of new instances, and of `pollux server`.
    pub const DEFAULT: RedisVersion = RedisVersion::new(7, 4);

    #[inline]
    pub const fn new(major: u8, minor: u8) -> RedisVersion {
        RedisVersion(u16::from_be_bytes([major, minor]))
    }

    /// Reads `7.4` or `7.4.1`.
    pub fn parse(text: &str) -> Option<RedisVersion> {
        let mut numbers = text.split('.').map(|number| number.parse().ok());
        Some(RedisVersion::new(numbers.next()??, numbers.next()??))
    }

    /// Whether this version is older than the baseline, and so lacks some commands.
    #[inline]
    pub fn is_legacy(self) -> bool {
        self.0 < RedisVersion::BASELINE.0
    }

    /// `7.4`, the form of the parameter.
    pub fn release(self) -> String {
        let [major, minor] = self.0.to_be_bytes();
        format!("{major}.{minor}")
    }

    /// `redis.REDIS_VERSION_NUM` of scripts.
    pub fn number(self) -> u32 {
        u32::from(self.0) << 8
    }
}

/// `7.4.0`, the form of INFO and HELLO.
impl fmt::Display for RedisVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Clients test for the patch releases that added commands, such as PFADD in 2.8.9 and TOUCH in 3.2.1.
        let patch = match self.0.to_be_bytes() {
            [2, 8] => 24,
            [3, 0] => 7,
            [3, 2] => 13,
            [6, 0] => 20,
            _ => 0,
        };
        write!(f, "{}.{patch}", self.release())
    }
}
