"""What scripts/measure/run measures and publishes, and what scripts/measure/check checks."""
