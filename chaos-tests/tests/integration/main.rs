//! Simulations, fault sweeps, real-process tests and source tree checks, in one binary so that they are linked once.

mod check_script;
mod mutants;
mod processes;
mod reach;
mod simulation;
mod sweeps;
mod tidy;
