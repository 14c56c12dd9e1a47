"""Elections and handovers, and what else only a leader decides."""
