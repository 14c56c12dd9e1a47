"""Sessions: how they open and resume, who was heard when, and when they expire."""
