//! The program as a whole: its processes, started and broken as people and machines do it.

#[cfg(test)]
mod cuts;
#[cfg(test)]
mod defrag;
#[cfg(test)]
mod e2e;
#[cfg(test)]
mod log;
#[cfg(test)]
mod production;
#[cfg(test)]
mod released;
#[cfg(test)]
mod server;
#[cfg(test)]
mod small_disk;

/// The program under test.
#[cfg(test)]
const POLLUX: &str = env!("CARGO_BIN_EXE_pollux");
