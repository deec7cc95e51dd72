//! Users of this node: the user of each session, and the aclfile. The crate `acl` checks what they may do.
//!
//! ```text
//!   Session { user: Arc<User>, is_unrestricted } --acl::check--> run | NOPERM, counted and noted in the log of denials
//! ```
//!
//! A session holds the user it is logged in as. When the rules of a user change, a new [`acl::User`] takes the place
//! of the old one in the node and in the sessions ([`crate::clients::frontend::Frontend::replace_user`]), so that a check needs no look-up,
//! and costs one flag for users without restrictions.
//!
//! Invariant: a client of the endpoint is one of the users in `Frontend::acl`, or about to be closed.

pub mod aclfile;
mod sessions;
