"""Tests of the pure Raft core: unit tests, scripted scenarios, property tests and a randomized simulator."""
