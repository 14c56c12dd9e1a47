"""The log alone decides the state: generated logs, replayed by processes that differ in everything else."""
