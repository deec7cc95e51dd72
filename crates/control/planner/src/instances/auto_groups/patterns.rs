//! Fits another queue into the automatic groups. Groups must not overlap, and an instance has few patterns.

use base::{KeyGroup, KeyGroups};

/// The automatic groups with `queue` in one of them. `None`: the user's groups overlap the queue, or leave no room.
pub(super) fn with_queue(own: &KeyGroups, found: &KeyGroups, queue: KeyGroup) -> Option<KeyGroups> {
    let (mut groups, mut added) = (Vec::from_iter(found.iter().cloned()), queue);
    // Each pass but the first has fewer prefixes than the pass before.
    loop {
        if own.iter().any(|it| it.overlaps(&added)) {
            return None;
        }
        let absorbed = Vec::from_iter(groups.extract_if(.., |it| it.overlaps(&added)));
        groups.push(KeyGroup::of(absorbed.iter().chain([&added]).flat_map(KeyGroup::prefixes))?);
        let mut all = own.clone();
        if groups.iter().all(|it| all.add(it)) {
            all.retain(|it| !own.contains(it));
            return Some(all);
        }
        added = longest_common_prefix(&groups)?;
    }
}

/// A pattern for the two queues with the most similar names. `bull:m*` qualifies, but `bull:*` would have all queues.
fn longest_common_prefix(groups: &[KeyGroup]) -> Option<KeyGroup> {
    let mut prefixes = Vec::from_iter(groups.iter().flat_map(KeyGroup::prefixes));
    prefixes.sort_unstable();
    let common = prefixes.windows(2).filter_map(|pair| {
        let ((end, _), _) =
            pair[0].char_indices().zip(pair[1].chars()).find(|((_, a), b)| a != b)?;
        Some(&pair[0][..end]).filter(|it| it.contains(':') && !it.ends_with(':'))
    });
    KeyGroup::of(common.max_by_key(|it| it.len()))
}
