//! Commands that a version of Pollux added are not proposed while a config server of an older version takes part: it could not read
//! them, and would follow no more.
//!
//! | level | release | knows the commands up to |
//! |---|---|---|
//! | 0 | 0.1.0 | [`LAST_OF_0`] |
//! | 2 | 0.2.0 | [`LAST_OF_2`] |
//! | 3 | this version | all |

use cluster::state::Command;

/// Of this version. Grows with each release that adds commands.
pub(crate) const LEVEL: u32 = 3;

/// Number of the last command that the first release knows: `EndDrill`.
const LAST_OF_0: u32 = 46;
/// Number of the last command that 0.2.0 knows: `ChangeOperation`.
const LAST_OF_2: u32 = 75;

/// The level that a server needs for the command. Messages of Raft name commands by their number, in the order of the enum.
pub(super) fn needed(command: &Command) -> u32 {
    let bytes = postcard::to_allocvec(command).expect("a command always has a binary form");
    of_number(postcard::take_from_bytes::<u32>(&bytes).map_or(0, |(number, _)| number))
}

fn of_number(number: u32) -> u32 {
    if number <= LAST_OF_0 {
        0
    } else if number <= LAST_OF_2 {
        2
    } else {
        LEVEL
    }
}

#[cfg(test)]
mod tests {
    use cluster::backups::model::BackupChange;

    use super::*;

    #[test]
    fn a_command_goes_to_those_that_know_it() {
        let number = |command: &Command| postcard::to_allocvec(command).expect("bytes")[0];
        let first_release = Command::EndDrill { id: 1, is_back: true };
        assert_eq!(u32::from(number(&first_release)), LAST_OF_0, "commands are added at the end");
        assert_eq!(needed(&first_release), 0);
        let purge = Command::ChangeBackups(BackupChange::Purge { number: 1 });
        assert_eq!(u32::from(number(&purge)), LAST_OF_2 - 1, "commands are added at the end");
        assert_eq!(needed(&purge), 2);
        assert_eq!([LAST_OF_2, LAST_OF_2 + 1].map(of_number), [2, LEVEL]);
    }
}
