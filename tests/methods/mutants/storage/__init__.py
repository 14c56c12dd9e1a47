"""Mutants of storage: the log, the checkpoint and their repair."""
