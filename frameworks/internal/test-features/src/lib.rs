//! Has no code: this package only selects features of other crates. See `Cargo.toml`.
