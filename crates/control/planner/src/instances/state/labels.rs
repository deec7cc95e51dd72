//! Labels: names and values by which users find their instances.

use std::collections::BTreeMap;

use crate::state::{Instance, Rejected, State};

const COUNT_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 63;
const VALUE_CHARS_MAX: usize = 255;

impl Instance {
    /// The labels after these changes, or why the changes are refused. `None` removes a label.
    pub fn labels_after(
        &self,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<BTreeMap<String, String>, String> {
        let mut labels = self.labels.clone();
        for (name, value) in changes {
            let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._/-".contains(&byte);
            if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_legal) {
                return Err(format!(
                    "the name of a label has 1 to {NAME_BYTES_MAX} letters, digits and ._/-"
                ));
            }
            match value {
                Some(value)
                    if value.chars().count() > VALUE_CHARS_MAX
                        || value.contains(char::is_control) =>
                {
                    return Err(format!(
                        "label {name}: one line of at most {VALUE_CHARS_MAX} characters"
                    ));
                }
                Some(value) => labels.insert(name.clone(), value.clone()),
                None => labels.remove(name),
            };
        }
        if labels.len() > COUNT_MAX {
            return Err(format!("an instance has at most {COUNT_MAX} labels"));
        }
        Ok(labels)
    }
}

impl State {
    pub(crate) fn set_labels(
        &mut self,
        name: &str,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Result<Option<u64>, Rejected> {
        let labels = self.living(name)?.labels_after(changes).map_err(Rejected::Conflict)?;
        if let Some(instance) = self.instances.get_mut(name) {
            instance.labels = labels;
        }
        Ok(None)
    }
}
