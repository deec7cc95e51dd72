//! The log through its public door: directories, appenders, cursors.
#![allow(clippy::unwrap_used, reason = "the rig is test code outside of test functions")]

mod buffer;
mod consumers;
mod crash;
mod damage;
mod faults;
mod index;
mod life;
mod rig;
mod ring;
