"""Faults and bad input on real files, processes and networks."""
