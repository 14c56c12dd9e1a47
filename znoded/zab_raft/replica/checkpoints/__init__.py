"""Checkpoints, the log that is kept before them, and their transfer as snapshots."""
