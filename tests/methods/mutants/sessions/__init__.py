"""Mutants of sessions: their expiry, and the order of their writes."""
