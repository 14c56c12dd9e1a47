"""The types of metrics."""
