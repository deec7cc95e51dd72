//! How far the clocks of regions may differ, and which clock is wrong if they differ by more.

/// How far the clocks of two regions may differ (ms).
pub const SKEW_MS_MAX: u64 = 15 * 60_000;

/// Whether this region's clock is the wrong one, so that it must not begin writes.
///
/// `leads_ms` has, for each region that answers, how far this clock is ahead of that region's.
/// The majority is right. In a tie the clock that is ahead is wrong, because its writes would hide later ones.
pub fn is_clock_off(leads_ms: &[i64]) -> bool {
    let beyond = || leads_ms.iter().filter(|lead| lead.unsigned_abs() > SKEW_MS_MAX);
    let against = beyond().count();
    let agreeing = leads_ms.len() - against + 1;
    against > agreeing || (against == agreeing && beyond().any(|lead| *lead > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_majority_of_clocks_is_right() {
        const HOUR: i64 = 3_600_000;
        let cases: [(&[i64], bool); 8] = [
            (&[], false),
            (&[600_000, -600_000], false),
            (&[HOUR], true),
            (&[-HOUR], false),
            (&[HOUR, HOUR], true),
            (&[-HOUR, -HOUR], true),
            (&[HOUR, 0], false),
            (&[-HOUR, 0], false),
        ];
        for (leads, is_off) in cases {
            assert_eq!(is_clock_off(leads), is_off, "{leads:?}");
        }
    }
}
