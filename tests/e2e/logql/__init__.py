"""The parts of `scripts/compare-logcli`."""
