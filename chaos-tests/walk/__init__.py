"""A seeded random walk over a real three-host cluster, checked against a small model. See ../README.md."""
