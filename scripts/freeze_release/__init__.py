"""Records a release for the compatibility tests in cli/tests/cli/releases.rs."""
