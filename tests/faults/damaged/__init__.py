"""Damaged files: every reader ends soon, with its own error."""
