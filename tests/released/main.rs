//! What a release has promised: what its programs stored opens whole, and what was written against it still works.
//! `make` and `make-txns` say how the data was written.

mod library;
mod stored;
mod surface;
