"""Signed bundles whose retention records are drawn from a seed, for ``test_agreement.py``."""
