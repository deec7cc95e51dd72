//! Who may speak with whom inside of a cluster: its own authority, the certificates that it signs, and the rules of TLS
//! that follow from them.
//!
//! ```text
//!   Authority --issue(name, public key)--> Issued --+
//!      (config servers)                             +--> Identity --file--> Credentials --> rustls configurations
//!   NewKey (made where it is used, never leaves) ---+     0600                 |  ^
//!                                                                              '--' a new file takes effect at once
//! ```
//!
//! Invariants
//! - A private key of a process is made on its host and stays there: the signer sees the public key only.
//! - A peer is accepted when an authority of this cluster vouches for its certificate, the certificate is valid now, and the
//!   [`Name`] in it is of this cluster and of a wanted role. Nothing is resumed, so each connection is looked at anew.
//! - New credentials concern connections that begin later; those that are open go on.

mod authority;
mod clients;
mod credentials;
mod identity;
mod name;
mod pin;
mod words;

pub use authority::{Authority, CLOCK_LATE, IssueError, Issued, NAME_LIFE, fingerprint};
pub use clients::{ClientAuthority, SERVER_LIFE, is_server_name, server_of_pem};
pub use credentials::{Credentials, Peers, rules_for_http};
pub use identity::{CertificateStatus, Identity, IdentityError, NewKey, Own};
pub use name::{Name, NameError, Role};
pub use pin::{PIN_DIGITS, install_provider, rules_for_joining, rules_for_looking};
pub use rustls::ClientConfig;
pub use words::{explain, why_failed, why_unanswered};
