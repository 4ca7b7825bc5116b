"""The measurements of scripts/measure/run. The parameters of each function are its arguments and flags."""
