"""The parts of `scripts/alerts`."""
