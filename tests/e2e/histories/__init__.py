"""The parts of `scripts/excuses`."""
