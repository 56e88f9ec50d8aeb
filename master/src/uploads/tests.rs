//! Simulations of uploads.
