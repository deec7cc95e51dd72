//! Buckets in which an object cannot be replaced.
//!
//! ```text
//!   instance.json                                   the first content
//!   instance.json.revisions/00000000000000000002    later content: the highest number counts
//! ```
//!
//! Only the few files that change get revisions, and only after the bucket has refused to replace them. Users of a [`Store`] never see
//! a revision: they list, read and remove the file by its own name.

use super::{Found, Store, StoreError};

const FOLDER: &str = ".revisions";
/// How the names of the files end whose content changes.
const CHANGING: [&str; 3] = ["/instance.json", "/shard.json", ".check.json"];

fn revision(name: &str, number: u64) -> String {
    format!("{name}{FOLDER}/{number:020}")
}

/// The file that a revision belongs to, and its number.
fn split(name: &str) -> Option<(&str, u64)> {
    let (folder, number) = name.rsplit_once('/')?;
    Some((folder.strip_suffix(FOLDER)?, number.parse().ok()?))
}

/// A listing in which the newest revision of each file stands for the file.
pub(super) fn fold(found: Vec<Found>) -> Vec<Found> {
    let (mut revisions, mut files): (Vec<Found>, Vec<Found>) =
        found.into_iter().partition(|found| split(&found.name).is_some());
    revisions.sort_by(|one, other| one.name.cmp(&other.name));
    for found in revisions {
        let name = split(&found.name).map_or("", |(name, _)| name).to_owned();
        files.retain(|file| file.name != name);
        files.push(Found { name, ..found });
    }
    files
}

impl Store {
    fn may_have_revisions(&self, name: &str) -> bool {
        self.is_bucket() && CHANGING.iter().any(|end| name.ends_with(end))
    }

    /// The numbers of the revisions of a file, the oldest first.
    fn revision_numbers(&self, name: &str) -> Result<Vec<u64>, StoreError> {
        if !self.may_have_revisions(name) {
            return Ok(Vec::new());
        }
        let found = self.list_objects(&format!("{name}{FOLDER}"))?;
        let mut numbers: Vec<u64> =
            found.iter().filter_map(|found| Some(split(&found.name)?.1)).collect();
        numbers.sort_unstable();
        Ok(numbers)
    }

    /// The objects that hold a file. The last one has its present content.
    pub(super) fn objects_of(&self, name: &str) -> Result<Vec<String>, StoreError> {
        let revisions = self.revision_numbers(name)?.into_iter().map(|it| revision(name, it));
        Ok(std::iter::once(name.to_owned()).chain(revisions).collect())
    }

    /// Stores a small file, in the place of the one that has the name.
    pub fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let numbers = self.revision_numbers(name)?;
        if numbers.is_empty() {
            match self.put_object(name, bytes) {
                Err(error)
                    if error.is_refusal()
                        && self.may_have_revisions(name)
                        && self.has(name) == Ok(true) => {}
                done => return done,
            }
        }
        let next = numbers.last().map_or(1, |newest| newest.saturating_add(1));
        self.put_object(&revision(name, next), bytes)?;
        // The rest is still locked, and goes with a later revision.
        let _ = numbers.iter().try_for_each(|old| self.remove_object(&revision(name, *old)));
        Ok(())
    }

    fn put_object(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let written = self.write_object(name, bytes);
        // A request whose answer was lost is sent again, and is then refused because it has arrived the first time.
        let is_refused = self.is_bucket() && written.as_ref().is_err_and(StoreError::is_refusal);
        if is_refused && self.get_object(name).is_ok_and(|there| there == bytes) {
            return Ok(());
        }
        written
    }
}
