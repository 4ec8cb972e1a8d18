//! TODO

mod old;
