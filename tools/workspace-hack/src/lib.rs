//! Makes one build serve all tests. It has no code.
//!
//! Cargo enables only the features that the selected crates ask for, so `-p node` would build its libraries again with
//! fewer features. Every crate has this one as a dev-dependency, and so gets the features of the whole workspace.
//! `cargo xtask tidy` names a library that is missing here. The program that users build does not depend on this crate.
