mod assign;
pub mod commands;
