//! Lists that people give to Strongroom or get from it as files. The command line and the portal share them.

pub mod computer_list;
pub mod csv;
pub mod key_list;
