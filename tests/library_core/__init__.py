"""Tests of what the public libraries share."""
