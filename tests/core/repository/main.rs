//! Checks of the repository itself: the layers of the source, the build, the mutations, and the pages of the manual.

mod build;
mod commands;
mod documented;
mod duties;
mod layers;
mod library;
mod mutations;
mod pages;
