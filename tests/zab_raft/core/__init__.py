"""Tests of the pure Raft core: units, scenarios, properties and the simulator."""
