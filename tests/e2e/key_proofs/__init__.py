"""The parts of `scripts/faults/key-proofs`."""
