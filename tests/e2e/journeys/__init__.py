"""The parts of scripts/journey. docs/internals/testing.md says how to add to them."""
