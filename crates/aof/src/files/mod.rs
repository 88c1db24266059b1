//! The files on the disk: the directory, the open incremental file, and the files beside them. Every function may block.

pub(crate) mod cut_files;
pub(crate) mod directory;
pub(crate) mod doubt_file;
pub(crate) mod increment;
pub(crate) mod location;
pub(crate) mod scrub;
