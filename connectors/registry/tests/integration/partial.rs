//! Partial restores into real databases that are cut off at each of their steps: the target is old or new, and it is
//! known which. What becomes of transactions and sequences while others use the database is in their own files.

mod cut_off;
mod fates;
mod harness;
mod planning;
mod sequences;
