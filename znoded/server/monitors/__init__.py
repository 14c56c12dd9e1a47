"""Periodic checks of a front end: its leader, its memory, its tree and its readiness."""
